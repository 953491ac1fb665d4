"""The constraint `pattern`. It uses RE2, so no input makes a match exponential."""

from collections.abc import Callable

import re2  # type: ignore[import-untyped]

from ..base import limits
from .work_budget import spend


def pattern_test(pattern: str) -> Callable[[str], bool]:
    """Return a test of whether a String contains a match. One that is too long to search fails."""
    options = re2.Options()
    options.log_errors, options.never_capture = False, True
    regex = re2.compile(pattern.encode(errors="replace"), options)

    def matches(value: str) -> bool:
        subject = value.encode(errors="replace")
        steps = regex.programsize * len(subject)
        spend(4 + steps // 1024)
        return steps <= limits.REGEX_STEPS and regex.search(subject) is not None

    return matches

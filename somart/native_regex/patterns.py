"""Regular expressions in `[native]` handlers, which have Python's syntax and Unicode classes.

RE2 lacks their lookarounds and backreferences, and `re` cannot be interrupted. The `regex` package
matches as `re` does, within a time limit.
"""

import re
from collections.abc import Callable
from functools import lru_cache
from typing import Any

import regex  # type: ignore[import-untyped]

from ..core.base import limits
from ..core.errors import invalid_value, type_error

_GROUP = re.compile(r"\$(?:\$|\{(\w+)\}|(\w+))")
_REPEAT = re.compile(r"\{([0-9]{1,10})[,}]")


@lru_cache(maxsize=limits.REGEX_CACHED)
def _compiled(pattern: str) -> Any:
    if _unrolled_size(pattern) > limits.NATIVE_REGEX_SIZE:
        raise invalid_value("regex: the pattern is too large; use smaller repetition counts")
    try:
        return regex.compile(pattern, cache_pattern=False)
    except regex.error as error:
        raise type_error(f"regex: {error}") from error


def _unrolled_size(pattern: str) -> int:
    """Return a bound on the size of a pattern once the compiler has unrolled each `{n}`."""
    size = len(pattern)
    for repeat in _REPEAT.finditer(pattern):
        count, is_group = int(repeat[1]), pattern[: repeat.start()].rstrip().endswith(")")
        size = size * max(count, 1) if is_group else size + count
        if size > limits.NATIVE_REGEX_SIZE:
            break
    return size


def _bounded[T](search: Callable[[Any, float], T], subject: str, pattern: str) -> T:
    seconds = limits.NATIVE_REGEX_SECONDS * (1 + len(subject) / 1e6)
    try:
        return search(_compiled(pattern), seconds)
    except TimeoutError:
        raise invalid_value(
            f"regex: the search exceeded its time limit of {seconds:.0f} s; remove nested"
            " repetition from the pattern, or search outside a [native] handler"
        ) from None


def regex_count(s: str, pattern: str) -> int:
    """Count the non-overlapping matches of `pattern`."""
    return _bounded(lambda p, limit: sum(1 for _ in p.finditer(s, timeout=limit)), s, pattern)


def regex_match(s: str, pattern: str) -> int:
    """Return 1 if `pattern` matches anywhere, else 0."""
    return _bounded(lambda p, limit: int(p.search(s, timeout=limit) is not None), s, pattern)


def regex_replace(s: str, pattern: str, new: str) -> str:
    """Replace all matches. In `new`, `$1` and `${name}` refer to groups, and `$$` gives `$`."""

    def expand(found: re.Match[str]) -> str:
        def group(reference: re.Match[str]) -> str:
            name = reference[1] or reference[2]
            if name is None:
                return "$"
            known = found.re.groupindex
            if name in known or (name.isdigit() and int(name) <= found.re.groups):
                return found[int(name) if name.isdigit() else name] or ""
            return ""

        return _GROUP.sub(group, new)

    return _bounded(lambda p, limit: str(p.sub(expand, s, timeout=limit)), s, pattern)

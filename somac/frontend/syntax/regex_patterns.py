"""Keeps the braces of a regular expression from being interpolated.

regex_test(code, "[0-9]{3}")    →    regex_test(code, "[0-9]{{3}}")
"""

import re
from dataclasses import replace

from .. import nodes as n
from ..catalogue.builtins import BUILTINS

_COUNT = re.compile(r"[0-9]+(?:,[0-9]*)?")
_TAKES_BRACES = ("\\p", "\\P", "\\x")


def pattern_of(call: n.Call) -> n.Expr | None:
    """Return the pattern of a call of a `regex_…` builtin, or None for another call."""
    builtin = BUILTINS.get(call.name)
    if builtin is None or builtin.family != "regular expressions" or not call.args:
        return None
    return call.args[1 if len(call.args) >= builtin.min_args else 0]  # a pipe gives the subject


def with_literal_pattern(call: n.Call) -> n.Call:
    """Return a call of a `regex_…` builtin in whose pattern `{3}` and `\\p{Lu}` are plain text."""
    pattern = pattern_of(call)
    if not isinstance(pattern, n.Str):
        return call
    parts: list[str | n.Hole] = []
    for part in pattern.parts:
        before = parts[-1] if parts and isinstance(parts[-1], str) else ""
        is_syntax = isinstance(part, n.Hole) and (
            _COUNT.fullmatch(part.text) or before.endswith(_TAKES_BRACES)
        )
        kept = f"{{{part.text}}}" if isinstance(part, n.Hole) and is_syntax else part
        if before and isinstance(kept, str):
            parts[-1] = before + kept
        else:
            parts.append(kept)
    literal = replace(pattern, parts=tuple(parts))
    return replace(call, args=tuple(literal if arg is pattern else arg for arg in call.args))

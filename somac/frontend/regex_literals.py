"""Braces in a literal regular expression, which would otherwise be read as interpolations."""

from __future__ import annotations

import re
from dataclasses import replace

from . import nodes as n
from .builtins import BUILTINS

_COUNT = re.compile(r"[0-9]+(?:,[0-9]*)?")
_TAKES_BRACES = ("\\p", "\\P", "\\x")


def with_literal_pattern(call: n.Call) -> n.Call:
    """Return a call of a `regex_…` builtin in whose pattern `{3}` and `\\p{Lu}` are plain text."""
    builtin = BUILTINS.get(call.name)
    if builtin is None or builtin.family != "regular expressions":
        return call
    at = 1 if len(call.args) >= builtin.min_args else 0  # after a pipe, the subject is missing
    pattern = call.args[at] if call.args else None
    if not isinstance(pattern, n.Str):
        return call
    parts: list[str | n.Hole] = []
    for part in pattern.parts:
        before = parts[-1] if parts and isinstance(parts[-1], str) else ""
        is_syntax = isinstance(part, n.Hole) and (
            _COUNT.fullmatch(part.text) or before.endswith(_TAKES_BRACES)
        )
        found = f"{{{part.text}}}" if isinstance(part, n.Hole) and is_syntax else part
        if before and isinstance(found, str):
            parts[-1] = before + found
        else:
            parts.append(found)
    literal = replace(pattern, parts=tuple(parts))
    return replace(call, args=(*call.args[:at], literal, *call.args[at + 1 :]))

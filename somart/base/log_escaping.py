"""Text from outside, made fit for one line of a log."""

from __future__ import annotations

import re

_CONTROL = re.compile(r"[\x00-\x1f\x7f-\x9f\u2028\u2029]")
_SHOWN = 2000

SECRET = "passw|secret|token|api_?key"
SECRET_NAME = re.compile(SECRET, re.IGNORECASE)
"""What is named like this is neither logged nor shown."""

HIDDEN = "…"


def printable(text: str) -> str:
    """One line of plain text: control characters escaped, so that no client forges a line."""
    shown = text if len(text) <= _SHOWN else f"{text[:_SHOWN]}…"
    return _CONTROL.sub(lambda found: found.group().encode("unicode_escape").decode(), shown)

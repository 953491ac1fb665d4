"""Escaping of untrusted text for log lines."""

import re

from .lazy_pattern import lazy_pattern
from .pacing import paced_sub
from .secret_text import without_settings

_CONTROL = lazy_pattern(
    r"[\x00-\x1f\x7f-\x9f\u2028\u2029\u061c\u200e\u200f\u202a-\u202e\u2066-\u2069\ud800-\udfff]"
)
"""What can end a line, steer a terminal, reorder the text around it, or fail to be encoded."""
_SHOWN = 2000

HIDDEN = "…"


def printable(text: str) -> str:
    """Truncate `text` and escape its control characters, so that clients cannot forge log lines."""
    text = without_settings(text)
    return escape_controls(text if len(text) <= _SHOWN else f"{text[:_SHOWN]}…")


def escape_controls(text: str, may_pause: bool = False) -> str:
    """Return a line of any length with Python's escapes in place of its control characters."""
    if text.isprintable():
        return text
    return paced_sub(_CONTROL, _escaped, text) if may_pause else _CONTROL.sub(_escaped, text)


def escape_controls_in_json(text: str) -> str:
    """Do the same for JSON, whose encoder leaves the characters above U+001F as they are."""
    return text if text.isprintable() else _CONTROL.sub(_in_json, text)


def _escaped(control: re.Match[str]) -> str:
    return control[0].encode("unicode_escape").decode()


def _in_json(control: re.Match[str]) -> str:
    return f"\\u{ord(control[0]):04x}"

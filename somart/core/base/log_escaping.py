"""Escaping of untrusted text for log lines."""

from .lazy_pattern import lazy_pattern
from .secret_text import without_settings

_CONTROL = lazy_pattern(r"[\x00-\x1f\x7f-\x9f\u2028\u2029]")
_SHOWN = 2000

HIDDEN = "…"


def printable(text: str) -> str:
    """Truncate `text` and escape its control characters, so that clients cannot forge log lines."""
    text = without_settings(text)
    shown = text if len(text) <= _SHOWN else f"{text[:_SHOWN]}…"
    return _CONTROL.sub(lambda found: found.group().encode("unicode_escape").decode(), shown)

"""The ids of nodes that start without `--node-id`."""

import re
import secrets

_DIGITS = "0123456789abcdefghijklmnopqrstuvwxyz"
_GENERATED = re.compile(r"n[0-9a-z]{8,9}-[0-9a-f]{4}")


def generated_id(now_ms: int) -> str:
    """Return a new id. Such ids sort by creation time, so that the founder leads."""
    return f"n{_base36(now_ms)}-{secrets.token_hex(2)}"


def is_generated(id: str) -> bool:
    """Return whether an id is generated, and therefore lost with the node's disk."""
    return _GENERATED.fullmatch(id) is not None


def _base36(number: int) -> str:
    text = ""
    while number:
        number, digit = divmod(number, 36)
        text = _DIGITS[digit] + text
    return text

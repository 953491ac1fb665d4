"""Which Maps are answers of the HTTP server: those that the program has made, never data.

`response`, `html`, `redirect` and `sse` yield Maps with a key like `_status`. A client can send the
same text as a key, and would decide how the next reader is answered. So the key itself tells them
apart: Python keeps one string for all constants of that text, and makes another one for each text
that it reads.
"""

from __future__ import annotations

from typing import Any

STATUS = "_status"
STREAM = "_sse"
SET_COOKIE = "set-cookie"
"""The header that may be repeated: its value is then a List."""


def has_marker(value: dict[str, Any], mark: str) -> bool:
    """Whether the program has put this mark (`STATUS` or `STREAM`) into a Map."""
    return mark in value and any(key is mark for key in value)


def as_data(value: dict[str, Any]) -> dict[str, Any]:
    """The Map as memory keeps it: what is read from there is data, before a restart as after it."""
    if STATUS not in value and STREAM not in value:
        return value
    return {
        _uninterned(key) if key in (STATUS, STREAM) else key: item for key, item in value.items()
    }


def _uninterned(key: str) -> str:
    """An equal string that is no constant."""
    return key.encode().decode()

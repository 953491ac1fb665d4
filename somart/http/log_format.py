"""A line of the log as people read it, and as machines do: time, level, node, and what happened."""

from __future__ import annotations

import json
import re
from collections.abc import Mapping
from datetime import UTC, datetime
from typing import Any

from ..base.log_escaping import printable

TEXT, JSON = "text", "json"
FORMATS = (TEXT, JSON)

INFO, WARNING, ERROR = "info", "warning", "error"

UNNAMED = "-"
"""A node before it has its name."""

_SAID = re.compile(rf"({WARNING}|{ERROR}): ")
_BAD = re.compile(r"\b((?<!os )error|failed|damaged)\b")
_ODD = re.compile(r"\b(cannot|refused|closed|does not answer|removed|no heartbeat|waiting until)\b")
_PLACE = "  at "
"""Begins the line that says where the error before it arose."""

Fields = Mapping[str, Any]


def split_level(text: str) -> tuple[str, str]:
    """How grave a line is, and the line without the word that says so.

    The parts of a node write sentences; here alone is decided what somebody is woken for.
    """
    if said := _SAID.match(text):
        return said[1], text[said.end() :]
    if _BAD.search(text) or text.startswith(_PLACE):
        return ERROR, text
    return (WARNING if _ODD.search(text) else INFO), text


def format_timestamp(seconds: float) -> str:
    """A time since the epoch as RFC 3339 has it, in UTC, with milliseconds."""
    shown = datetime.fromtimestamp(seconds, UTC).isoformat(timespec="milliseconds")
    return shown.replace("+00:00", "Z")


def as_text(seconds: float, node: str, level: str, text: str) -> str:
    """`{time} {node} {level}: {text}`."""
    return f"{format_timestamp(seconds)} {node} {level}: {text}\n"


def as_json(seconds: float, node: str, level: str, text: str, fields: Fields) -> str:
    """One object on one line; what is not known is left out."""
    record: dict[str, Any] = {"time": format_timestamp(seconds), "level": level, "node": node}
    record["message"] = text
    record.update((name, value) for name, value in fields.items() if value not in (None, ""))
    return (
        json.dumps(record, ensure_ascii=False, default=lambda value: printable(str(value))) + "\n"
    )

"""The text and JSON log formats. Each line has a time, level, node and message."""

import json
import re
from collections.abc import Mapping
from datetime import UTC, datetime
from typing import Any

from ..base.log_escaping import escape_controls, escape_controls_in_json, printable

TEXT, JSON = "text", "json"
FORMATS = (TEXT, JSON)

INFO, WARNING, ERROR = "info", "warning", "error"

PRINT = "print"
"""Stands in a line of text for the level of what a program prints."""

UNNAMED = "-"
"""The node name that is used until the real one is known."""

_LEVEL = re.compile(rf"({WARNING}|{ERROR}): ")
_LOCATION_PREFIX = "  at "
"""The prefix of a line that gives the location of the preceding error."""

Fields = Mapping[str, Any]


def split_level(text: str) -> tuple[str, str]:
    """Return the level of a line, and the line without its level prefix.

    A component states the level by starting the line with `warning: ` or `error: `.
    """
    if prefix := _LEVEL.match(text):
        return prefix[1], text[prefix.end() :]
    return (ERROR if text.startswith(_LOCATION_PREFIX) else INFO), text


def format_timestamp(seconds: float) -> str:
    """Format Unix time as RFC 3339 in UTC, with milliseconds."""
    shown = datetime.fromtimestamp(seconds, UTC).isoformat(timespec="milliseconds")
    return shown.replace("+00:00", "Z")


def as_text(seconds: float, node: str, level: str, text: str) -> str:
    """Format a line as `{time} {node} {level}: {text}`."""
    return f"{format_timestamp(seconds)} {node} {level}: {escape_controls(text)}\n"


def as_json(seconds: float, node: str, level: str, text: str, fields: Fields) -> str:
    """Format a line as one JSON object, omitting empty fields."""
    record: dict[str, Any] = {"time": format_timestamp(seconds), "level": level, "node": node}
    record["message"] = text
    record.update((name, value) for name, value in fields.items() if value not in (None, ""))
    line = json.dumps(record, ensure_ascii=False, default=lambda value: printable(str(value)))
    return escape_controls_in_json(line) + "\n"

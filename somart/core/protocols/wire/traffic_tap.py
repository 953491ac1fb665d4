"""Bounded summaries of a node's traffic for `bus tail`, which never block the traffic itself."""

from collections.abc import Callable
from typing import Any

from msgspec import Struct
from msgspec.structs import fields

from .clocks import Clock
from .messages import Batch, Message, Signal, Traffic, Write, name_of

SHOWN = 120
"""The number of characters shown of a value or argument list."""

SUMMARY = 1_000
ITEMS = 3
"""The number of items shown of a list."""

CONCEALED = "(encrypted)"

Sink = Callable[[Traffic], bool]
"""Accepts a traffic record without blocking. Returns False if it has no room."""


class TrafficWatchers:
    """The `bus tail` subscribers of this node. `concealed` returns whether a table's values must be
    redacted.
    """

    def __init__(self, clock: Clock, concealed: Callable[[str], bool]) -> None:
        self._clock = clock
        self._concealed = concealed
        self.sinks: dict[Sink, int] = {}
        """Each subscriber, with the number of records that it has missed."""

    def add(self, sink: Sink) -> None:
        """Subscribe a sink."""
        self.sinks[sink] = 0

    def remove(self, sink: Sink) -> None:
        """Unsubscribe a sink."""
        self.sinks.pop(sink, None)

    def note(self, direction: str, peer: str, message: Message, size: int) -> None:
        """Report a message of `size` bytes sent to (`out`) or received from (`in`) a peer."""
        summary = summarise(message, self._concealed)
        now = self._clock.wall()
        for sink, lost in self.sinks.items():
            copy = Traffic(now, direction, peer, name_of(message), size, summary, lost)
            self.sinks[sink] = 0 if sink(copy) else lost + 1


def summarise(message: Message, concealed: Callable[[str], bool]) -> str:
    """Return a one-line summary of a message, with concealed values redacted."""
    if isinstance(message, Signal):
        text = (
            f"{message.name}{_truncate(message.args)} from {message.origin} number {message.number}"
        )
    elif isinstance(message, Batch):
        writes = [_format_write(write, concealed) for write in message.writes[:ITEMS]]
        more = len(message.writes) - len(writes)
        tail = [f"and {more} more"] if more > 0 else []
        text = f"{message.origin} number {message.number}: {', '.join([*writes, *tail])}"
    else:
        text = _format_struct(message, concealed)
    return text[:SUMMARY]


def _format_write(write: Write, concealed: Callable[[str], bool]) -> str:
    location = f"{write.table}[{_truncate(write.key)}]"
    if write.kind is None:
        return f"{location} deleted"
    value = CONCEALED if concealed(write.table) else _truncate(write.value)
    return f"{location} = {value}"


def _format_struct(value: Struct, concealed: Callable[[str], bool]) -> str:
    parts = []
    for field in fields(value):
        shown = _format_value(getattr(value, field.name), concealed)
        if shown:
            parts.append(f"{field.name}={shown}")
    return " ".join(parts)


def _format_value(value: Any, concealed: Callable[[str], bool]) -> str:
    if isinstance(value, Write):
        return _format_write(value, concealed)
    if isinstance(value, Struct):
        return f"({_format_struct(value, concealed)})"
    if isinstance(value, (list, tuple)):
        shown = [_format_value(item, concealed) for item in value[:ITEMS]]
        more = [f"… {len(value)}"] if len(value) > ITEMS else []
        return f"[{', '.join([*shown, *more])}]" if value else ""
    if isinstance(value, dict):
        shown = [
            f"{_truncate(str(k))}: {_format_value(v, concealed)}"
            for k, v in list(value.items())[:ITEMS]
        ]
        more = [f"… {len(value)}"] if len(value) > ITEMS else []
        return f"{{{', '.join([*shown, *more])}}}" if value else ""
    if isinstance(value, bytes):  # opaque, and may contain concealed values
        return f"{len(value)} bytes" if value else ""
    return "" if value is None else _truncate(str(value))


def _truncate(text: str) -> str:
    return text if len(text) <= SHOWN else f"{text[:SHOWN]}…"

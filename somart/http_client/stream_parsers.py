"""Incremental parsers that split a streamed response into lines or server-sent events."""

import re
from collections.abc import Iterator

from ..core.base import limits
from ..core.values.value_types import Value
from .response_body import BodyTooLarge

_LINE_END = re.compile(rb"\r\n|\r|\n")
_BYTE_ORDER_MARK = "\ufeff"


class LineParser:
    """Splits UTF-8 at CRLF, LF and CR. Invalid bytes become replacement characters."""

    def __init__(self) -> None:
        self._line = bytearray()
        self._after_cr = False
        self._is_first = True

    def feed(self, data: bytes) -> Iterator[str]:
        """Yield the lines that `data` completes. Raises BodyTooLarge."""
        if not data:
            return
        if self._after_cr:  # its line has been delivered, without waiting for this LF
            data = data.removeprefix(b"\n")
        self._after_cr = data.endswith(b"\r")
        *ended, rest = _LINE_END.split(data)
        for part in ended:
            self._extend(part)
            yield self._take_line()
        self._extend(rest)

    def finish(self) -> Iterator[str]:
        """Yield the last line if it has no line end."""
        if self._line:
            yield self._take_line()

    def _extend(self, part: bytes) -> None:
        self._line += part
        _check_size("a line", len(self._line))

    def _take_line(self) -> str:
        line = self._line.decode("utf-8", "replace")
        self._line.clear()
        is_first, self._is_first = self._is_first, False
        return line.removeprefix(_BYTE_ORDER_MARK) if is_first else line


class EventParser:
    """Interprets an event stream (HTML Standard, 9.2.6) as Maps of `event`, `data` and `id`."""

    def __init__(self) -> None:
        self._lines = LineParser()
        self._name = self._id = ""
        self._data: list[str] = []
        self._size = 0

    def feed(self, data: bytes) -> Iterator[Value]:
        """Yield the events that `data` completes. Raises BodyTooLarge."""
        for line in self._lines.feed(data):
            if line:
                field, _, value = line.partition(":")
                self._set(field, value.removeprefix(" "))
                continue
            name, lines = self._name or "message", self._data
            self._name, self._data, self._size = "", [], 0
            if lines:
                yield {"event": name, "data": "\n".join(lines), "id": self._id}

    def finish(self) -> Iterator[Value]:
        """Yield nothing: an event without its closing blank line is discarded."""
        return iter(())

    def _set(self, field: str, value: str) -> None:
        if field == "data":
            self._data.append(value)
            self._size += len(value) + 1
            _check_size("an event", self._size)
        elif field == "event":
            self._name = value
        elif field == "id" and "\0" not in value:
            self._id = value


def _check_size(what: str, size: int) -> None:
    if size > limits.HTTP_BODY:
        raise BodyTooLarge(f"{what} of the stream has more than {limits.HTTP_BODY} bytes")

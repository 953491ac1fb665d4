"""Mapping of run-time errors to locations in `.cell` files, and their display."""

from __future__ import annotations

from traceback import walk_tb
from types import TracebackType
from typing import NamedTuple

from .program_spec import SourceMap


class Location(NamedTuple):
    """A location in a cell file. Lines and columns count from 1."""

    file: str
    line: int
    column: int
    text: str


def locate(error: BaseException, source_map: SourceMap) -> Location | None:
    """Return the location of the innermost generated frame of an error or its causes, or None."""
    found: Location | None = None
    seen: set[int] = set()
    cause: BaseException | None = error
    while cause is not None and id(cause) not in seen:
        seen.add(id(cause))
        found = _innermost(cause.__traceback__, source_map) or found
        cause = cause.__cause__
    return found


def _innermost(traceback: TracebackType | None, source_map: SourceMap) -> Location | None:
    # From the inside, because a stack overflow has hundreds of thousands of frames.
    for frame, number in reversed(list(walk_tb(traceback))):
        if (location := source_map.find(frame.f_code.co_filename, number)) is not None:
            file, line, column = location
            return Location(file, line, column, source_map.source_line(file, line))
    return None


def format_error(message: str, location: Location | None = None) -> str:
    """Format an error for the terminal, with a trailing newline."""
    if location is None:
        return f"error: {message}\n"
    number = str(location.line)
    blank = " " * len(number)
    return (
        f"error: {message}\n"
        f"  --> {location.file}:{location.line}:{location.column}\n"
        f"{blank} |\n"
        f"{number} | {location.text}\n"
        f"{blank} | {' ' * (location.column - 1)}^\n"
    )


def render_error(error: BaseException, source_map: SourceMap) -> str:
    """Locate `error` and format it for the terminal."""
    return format_error(str(error), locate(error, source_map))

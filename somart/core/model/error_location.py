"""Mapping of run-time errors to locations in `.cell` files, and their display."""

import re
from collections.abc import Iterator
from types import CodeType, FrameType, TracebackType
from typing import Any, NamedTuple

from .program_spec import QUERY_FUNCTION, QUERY_METHOD, SourceMap

SHOWN_CALLERS = 20
_EXAMINED_FRAMES = 500
"""How many frames are examined at each end of a stack. An overflow has hundreds of thousands."""
_HANDLER = re.compile(r"on\s+(\w+)\s*\(")
_UNDO = re.compile(r"undo\s*\{")


class Location(NamedTuple):
    """A location in a cell file. Lines and columns count from 1."""

    file: str
    line: int
    column: int
    text: str

    def __str__(self) -> str:
        return f"{self.file}:{self.line}:{self.column}: {self.text.strip()}"


def locate(error: BaseException, source_map: SourceMap) -> Location | None:
    """Return the location of the innermost generated frame of an error or its causes, or None."""
    for entry in _frames(error):
        if (location := _location(source_map.find_instruction(entry), source_map)) is not None:
            return location
    return None


def variables(error: BaseException, source_map: SourceMap) -> Iterator[tuple[str, Any]]:
    """Yield the variables of the generated frames of an error, the innermost first."""
    for entry in _frames(error)[:_EXAMINED_FRAMES]:
        if source_map.find_instruction(entry) is not None:
            yield from entry.tb_frame.f_locals.items()


def _is_query(code: CodeType) -> bool:
    """Return whether code builds a query. A handler with such a name has a trailing `_`."""
    name = code.co_name
    return name.startswith((QUERY_METHOD, QUERY_FUNCTION)) and not name.endswith("_")


def call_stack(error: BaseException, source_map: SourceMap) -> list[tuple[Location, str]]:
    """Return an error's location and those of its callers, each with its handler's name or "".

    Consecutive frames at one location, as of a lambda or a recursion, count as one.
    """
    frames = _frames(error)
    del frames[_EXAMINED_FRAMES:-_EXAMINED_FRAMES]
    chain: list[tuple[Location, CodeType]] = []
    for entry in frames:
        at = _location(source_map.find_instruction(entry), source_map)
        if at and chain and _is_query(chain[-1][1]):
            # In the source, a query is part of its handler and not a call.
            chain[-1] = chain[-1][0], entry.tb_frame.f_code
            continue
        if at is None or (chain and _handler_at(at)):  # a wrapper of the same handler
            continue
        if chain and _UNDO.match(at.text, at.column - 1):  # the run has only passed this block
            continue
        if chain and chain[-1][0] == at:
            chain.pop()
        chain.append((at, entry.tb_frame.f_code))
    stack = []
    for at, code in chain:
        start = source_map.find(code.co_filename, code.co_firstlineno)
        stack.append((at, _handler_at(_location(start, source_map))))
    return stack


def callers(error: BaseException, source_map: SourceMap) -> list[str]:
    """Describe the calls that led to an error's location, innermost first."""
    stack = call_stack(error, source_map)
    lines = [f"called from {name}{' at ' if name else ''}{at}" for at, name in stack[1:]]
    if len(lines) > SHOWN_CALLERS:
        lines[SHOWN_CALLERS // 2 : -SHOWN_CALLERS // 2] = ["… more calls"]
    return lines


def trace_lines(error: BaseException, source_map: SourceMap) -> list[str]:
    """Return an error's location and its callers, as indented lines for a log."""
    at = locate(error, source_map)
    lines = [] if at is None else [f"at {at}", *callers(error, source_map)]
    return [f"  {line}" for line in lines]


def traceback_entries(error: BaseException) -> Iterator[TracebackType]:
    """Yield the entries of an error's traceback, outermost first."""
    entry = error.__traceback__
    while entry is not None:
        yield entry
        entry = entry.tb_next


def _frames(error: BaseException) -> list[TracebackType]:
    """Return an entry for each frame of an error and its causes, innermost first."""
    entries: dict[FrameType, TracebackType] = {}
    seen: set[int] = set()
    cause: BaseException | None = error
    while cause is not None and id(cause) not in seen:
        seen.add(id(cause))
        entries.update((entry.tb_frame, entry) for entry in traceback_entries(cause))
        cause = cause.__cause__
    return list(reversed(entries.values()))


def _location(at: tuple[str, int, int] | None, source_map: SourceMap) -> Location | None:
    return None if at is None else Location(*at, source_map.source_line(*at[:2]))


def _handler_at(at: Location | None) -> str:
    """Return the name of the handler whose declaration begins at a location, or ""."""
    found = None if at is None else _HANDLER.match(at.text, at.column - 1)
    return found[1] if found else ""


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
    """Format an error for the terminal, with its location and its callers."""
    chain = "".join(f"  {line}\n" for line in callers(error, source_map))
    return format_error(str(error), locate(error, source_map)) + chain

"""An exception as plain data, and a stand-in for it that error trackers can read.

A tracker uploads the local variables of each frame, which here would be rows, requests and keys.
The frames of a stand-in have only a file, a line and a name.
"""

import builtins
import traceback
from collections.abc import Iterator, Sequence
from functools import lru_cache
from types import FrameType, FunctionType, TracebackType
from typing import Any, NamedTuple

_CAUSES, _FRAMES = 8, 50
_WITH_ATTRIBUTES = (SyntaxError, ExceptionGroup)
"""`traceback` reads more than the message of these."""

Frame = tuple[str, int, str]
"""A file, a line and the name of a function."""


class ExceptionSummary(NamedTuple):
    """The name of an exception's class, its message, and its frames with the innermost last."""

    kind: str
    message: str
    frames: Sequence[Frame]


def summarize(error: BaseException) -> list[ExceptionSummary]:
    """Return the summaries of an exception and of its causes, in that order."""
    summaries: list[ExceptionSummary] = []
    cause: BaseException | None = error
    while cause is not None and len(summaries) < _CAUSES:
        entries = list(traceback.walk_tb(cause.__traceback__))[-_FRAMES:]
        frames = [(frame.f_code.co_filename, line, frame.f_code.co_name) for frame, line in entries]
        summaries.append(ExceptionSummary(type(cause).__name__, message_of(cause), frames))
        cause = cause.__cause__ or (None if cause.__suppress_context__ else cause.__context__)
    return summaries


def message_of(error: BaseException) -> str:
    """Return `str(error)`, also if that raises an exception."""
    try:
        return str(error)
    except BaseException as other:
        return f"its message raises {type(other).__name__}"


def stand_in(summaries: Sequence[ExceptionSummary]) -> Exception:
    """Return an exception with the first summary, whose causes have the others."""
    kind, message, frames = summaries[0]
    cls = _class_named(kind)
    error = cls.__new__(cls)  # The constructors of some builtin classes need further arguments.
    error.args = (message,)
    error.__cause__ = stand_in(summaries[1:]) if summaries[1:] else None
    entry = None
    for file, line, name in reversed(frames):
        entry = TracebackType(entry, _empty_frame(file, name), -1, line or 1)
    return error.with_traceback(entry)


@lru_cache(maxsize=256)
def _class_named(name: str) -> type[Exception]:
    """Return a class with this name, which `isinstance` takes for a builtin class of that name."""
    base: Any = getattr(builtins, name, None)
    is_builtin = isinstance(base, type) and issubclass(base, Exception)
    if not is_builtin or issubclass(base, _WITH_ATTRIBUTES):
        base = Exception
    return type(name, (base,), {"__module__": "builtins", "__str__": Exception.__str__})


def _generator() -> Iterator[None]:
    yield


@lru_cache(maxsize=1024)
def _empty_frame(file: str, name: str) -> FrameType:
    """Return the frame of a generator that never starts, which has no variables and no caller."""
    code = _generator.__code__.replace(co_filename=file, co_name=name, co_qualname=name)
    frame: FrameType = FunctionType(code, {})().gi_frame
    return frame

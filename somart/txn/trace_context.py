"""Which request a piece of work belongs to, over all nodes and programs (W3C Trace Context).

A request brings the name of its trace in the header `traceparent`, or begins one. Whatever the
handler asks of others carries it on, and so do the calls that it stores.
"""

from __future__ import annotations

import random
import re
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from contextvars import ContextVar
from dataclasses import dataclass
from typing import Any, Protocol

HEADER = "traceparent"

_PARENT = re.compile(r"([0-9a-f]{2})-([0-9a-f]{32})-([0-9a-f]{16})-([0-9a-f]{2})(-.*)?")
_SAMPLED = 1


@dataclass(frozen=True, slots=True)
class TraceContext:
    """A place in a trace: `id` names the trace, `span` the piece of work that caused this one."""

    id: str
    span: str
    sampled: bool = True

    @property
    def header(self) -> str:
        """The value of `traceparent` for what this piece of work asks of others."""
        return f"00-{self.id}-{self.span}-{_SAMPLED if self.sampled else 0:02x}"


def parse_traceparent(header: str) -> TraceContext | None:
    """What a header says; None when the standard has receivers ignore it."""
    found = _PARENT.fullmatch(header.strip())
    if found is None:
        return None
    version, trace, span, flags, rest = found.groups()
    if version == "ff" or (version == "00" and rest) or not int(trace, 16) or not int(span, 16):
        return None
    return TraceContext(trace, span, bool(int(flags, 16) & _SAMPLED))


def begin() -> TraceContext:
    """A trace of its own. Its name need not be secret, only unlike others."""
    return TraceContext(
        f"{random.getrandbits(128) or 1:032x}", f"{random.getrandbits(64) or 1:016x}"
    )


CURRENT: ContextVar[TraceContext | None] = ContextVar("somart_trace", default=None)


@contextmanager
def use_trace(trace: TraceContext | None) -> Iterator[None]:
    """What is done in this block belongs to that trace."""
    token = CURRENT.set(trace)
    try:
        yield
    finally:
        CURRENT.reset(token)


def outgoing_traceparent() -> str | None:
    """The header for a request that the running handler makes; None outside of a trace."""
    trace = CURRENT.get()
    return None if trace is None else trace.header


# --- who wants to know all of it -----------------------------------------------------------------

SERVER, CONSUMER, INTERNAL = "server", "consumer", "internal"
"""What makes a piece of work begin: a request, a stored call, or the program's own clock."""


class TraceSpan(Protocol):
    """A piece of work that is recorded. What it causes belongs to `trace`."""

    trace: TraceContext

    def end(self, name: str, attributes: Mapping[str, Any], error: str | None = None) -> None:
        """It is over; only now its name is known for certain."""


class SpanRecorder(Protocol):
    """Takes pieces of work to where people look at them (`node/otel_exporter.py`)."""

    def begin(self, kind: str, parent: TraceContext | None) -> TraceSpan:
        """A piece of work begins, in the trace of `parent`, or in one of its own."""


recorder: SpanRecorder | None = None
"""That of this process, if anybody wants to know."""


@contextmanager
def start_span(name: str, kind: str, header: str, **attributes: Any) -> Iterator[None]:
    """What is done in this block is a piece of work, caused by the one that `header` names."""
    parent = parse_traceparent(header)
    if recorder is None:
        with use_trace(parent):
            yield
        return
    span, error = recorder.begin(kind, parent), None
    try:
        with use_trace(span.trace):
            yield
    except Exception as failure:
        error = str(failure)
        raise
    finally:
        span.end(name, attributes, error)

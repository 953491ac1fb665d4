"""Distributed tracing across nodes and programs (W3C Trace Context).

A request continues the trace in its `traceparent` header or starts a new one. The trace propagates
to the handler's outgoing requests and to the jobs that it enqueues.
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
    """A position in a trace: the trace's `id`, and the id of the parent `span`."""

    id: str
    span: str
    sampled: bool = True

    @property
    def header(self) -> str:
        """The `traceparent` value for outgoing requests."""
        return f"00-{self.id}-{self.span}-{_SAMPLED if self.sampled else 0:02x}"


def parse_traceparent(header: str) -> TraceContext | None:
    """Parse a `traceparent` header. Return None if the standard requires ignoring it."""
    found = _PARENT.fullmatch(header.strip())
    if found is None:
        return None
    version, trace, span, flags, rest = found.groups()
    if version == "ff" or (version == "00" and rest) or not int(trace, 16) or not int(span, 16):
        return None
    return TraceContext(trace, span, bool(int(flags, 16) & _SAMPLED))


def begin() -> TraceContext:
    """Start a new trace. Its ids need to be unique but not secret."""
    return TraceContext(
        f"{random.getrandbits(128) or 1:032x}", f"{random.getrandbits(64) or 1:016x}"
    )


CURRENT: ContextVar[TraceContext | None] = ContextVar("somart_trace", default=None)


@contextmanager
def use_trace(trace: TraceContext | None) -> Iterator[None]:
    """Make `trace` the current trace within the block."""
    token = CURRENT.set(trace)
    try:
        yield
    finally:
        CURRENT.reset(token)


def outgoing_traceparent() -> str | None:
    """Return the `traceparent` for a handler's outgoing request, or None outside a trace."""
    trace = CURRENT.get()
    return None if trace is None else trace.header


# --- span recording -------------------------------------------------------------------------------

SERVER, CONSUMER, INTERNAL = "server", "consumer", "internal"
"""Span kinds, for work started by a request, a job or a timer."""


class TraceSpan(Protocol):
    """A span that is being recorded. `trace` is the context for its children."""

    trace: TraceContext

    def end(self, name: str, attributes: Mapping[str, Any], error: str | None = None) -> None:
        """End the span. The name is given here because it is not certain until then."""


class SpanRecorder(Protocol):
    """Exports spans to a tracing backend (see `node/otel_exporter.py`)."""

    def begin(self, kind: str, parent: TraceContext | None) -> TraceSpan:
        """Start a span in the trace of `parent`, or in a new trace."""


recorder: SpanRecorder | None = None
"""The process's span recorder, or None if spans are not exported."""


@contextmanager
def start_span(name: str, kind: str, header: str, **attributes: Any) -> Iterator[None]:
    """Run the block in a span whose parent is given by the `traceparent` value `header`."""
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

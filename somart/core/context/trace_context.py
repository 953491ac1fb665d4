"""Distributed tracing across nodes and programs (W3C Trace Context).

A request continues the trace in its `traceparent` and `tracestate` headers, or starts a new one.
The trace propagates to the handler's outgoing requests and to the jobs that it enqueues.
"""

import random
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from contextvars import ContextVar
from dataclasses import dataclass
from typing import Any, Protocol

from ..base.lazy_pattern import lazy_pattern

HEADER, STATE_HEADER = "traceparent", "tracestate"

_PARENT = lazy_pattern(r"([0-9a-f]{2})-([0-9a-f]{32})-([0-9a-f]{16})-([0-9a-f]{2})(-.*)?")
_MEMBER = lazy_pattern(r"[a-z0-9][a-z0-9_*/@-]{0,255}=[\x20-\x2b\x2d-\x3c\x3e-\x7e]{1,256}")
_SAMPLED = 1
_STATE_MEMBERS, _STATE_CHARS = 32, 512
"""How much of a `tracestate` the standard requires to be passed on."""
_METHODS = ("CONNECT", "DELETE", "GET", "HEAD", "OPTIONS", "PATCH", "POST", "PUT", "TRACE")


@dataclass(frozen=True, slots=True)
class TraceContext:
    """A position in a trace: its `id`, the id of the parent `span`, and the vendors' `state`."""

    id: str
    span: str
    sampled: bool = True
    state: str = ""

    @property
    def header(self) -> str:
        """The `traceparent` value for outgoing requests."""
        return f"00-{self.id}-{self.span}-{_SAMPLED if self.sampled else 0:02x}"


def parse_traceparent(header: str, state: str = "") -> TraceContext | None:
    """Parse `traceparent` and `tracestate`. Return None if the standard ignores them."""
    found = _PARENT.fullmatch(header.strip())
    if found is None:
        return None
    version, trace, span, flags, rest = found.groups()
    if version == "ff" or (version == "00" and rest) or not int(trace, 16) or not int(span, 16):
        return None
    return TraceContext(trace, span, bool(int(flags, 16) & _SAMPLED), _valid_state(state))


def _valid_state(state: str) -> str:
    """Return the well-formed members of a `tracestate`, without the oldest if it is too long."""
    given = (member.strip(" \t") for member in state.split(","))
    members = list(filter(_MEMBER.fullmatch, given))[:_STATE_MEMBERS]
    while len(",".join(members)) > _STATE_CHARS:
        members.pop()
    return ",".join(members)


def trace_of(headers: Mapping[bytes, bytes]) -> TraceContext | None:
    """Return the trace that a request continues."""
    parent, state = (headers.get(name.encode(), b"") for name in (HEADER, STATE_HEADER))
    return parse_traceparent(parent.decode("latin-1"), state.decode("latin-1")) if parent else None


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


def stored_trace() -> str:
    """Return the current trace as one string, for a job. It is empty outside a trace."""
    trace = CURRENT.get()
    return "" if trace is None else f"{trace.header} {trace.state}".rstrip()


def parse_stored(stored: str) -> TraceContext | None:
    """Return the trace that `stored_trace` has described."""
    return parse_traceparent(*stored.split(" ", 1))


# --- span recording -------------------------------------------------------------------------------

SERVER, CONSUMER, INTERNAL, CLIENT = "server", "consumer", "internal", "client"
"""Span kinds: of a request, a job, a timer and an outgoing request."""
ERROR_TYPE = "error.type"
"""The attribute that marks a span as failed."""


class TraceSpan(Protocol):
    """A span that is being recorded. `trace` is the context for its children."""

    trace: TraceContext

    def add_exception(self, kind: str, message: str, stack_trace: str) -> None:
        """Record a failure as an event of the span."""

    def end(self, name: str, attributes: Mapping[str, Any], error: str | None = None) -> None:
        """End the span. The name is given here because it is not certain until then."""


class SpanRecorder(Protocol):
    """Exports spans to a tracing backend (see `node/otel_exporter.py`)."""

    def begin(self, kind: str, parent: TraceContext | None) -> TraceSpan:
        """Start a span in the trace of `parent`, or in a new trace."""


recorder: SpanRecorder | None = None
"""The process's span recorder, or None if spans are not exported."""
CURRENT_SPAN: ContextVar[TraceSpan | None] = ContextVar("somart_span", default=None)
"""The span of the innermost `start_span`, if it is recorded."""


@contextmanager
def start_span(name: str, kind: str, parent: TraceContext | None) -> Iterator[dict[str, Any]]:
    """Run the block in a span. It may add the span's attributes to the dict that it gets."""
    attributes: dict[str, Any] = {}
    if recorder is None:
        with use_trace(parent):
            yield attributes
        return
    span, error = recorder.begin(kind, parent), None
    token = CURRENT_SPAN.set(span)
    try:
        with use_trace(span.trace):
            yield attributes
    except BaseException as failure:
        attributes[ERROR_TYPE] = getattr(failure, "kind", None) or type(failure).__name__
        error = "" if kind == CLIENT else str(failure)  # a library's message may quote a header
        raise
    finally:
        CURRENT_SPAN.reset(token)
        span.end(name, attributes, error)


def method_attributes(method: str) -> tuple[str, dict[str, Any]]:
    """Return the start of an HTTP span's name, and the attributes of its method."""
    if method in _METHODS:
        return method, {"http.request.method": method}
    return "HTTP", {"http.request.method": "_OTHER", "http.request.method_original": method}

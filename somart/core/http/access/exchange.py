"""One request on its way through the node, with the results of its admission."""

from __future__ import annotations

import time
from collections.abc import Awaitable, Callable
from enum import Enum, auto
from typing import Protocol

from msgspec import Struct, field

from ...context import trace_context
from ...executor.call_queue import Permit
from ..messages.limits import DEFAULT_LIMITS
from ..routes.site_routing import NO_HANDLER, Handler
from .evidence import Evidence
lazy from ...context.call_context import CallContext
lazy from ...executor.transaction_loop import Body
lazy from ...values import Value
lazy from ..messages.incoming_body import IncomingBody
lazy from ..messages.message import Caller, Request
lazy from ..routes.routing import Route
lazy from .rate_limiter import Charges

_TRACE_HEADER = trace_context.HEADER.encode()

Wait = Callable[[], Awaitable[None]]
"""The I/O that a step of admission needs. The step is complete once this has returned."""


class Driver(Enum):
    """The code that takes a request through its admission."""

    TASK = auto()
    """`ProgramSite.respond`, which can wait, and can admit a request again."""
    INLINE = auto()
    """`InlineCalls`, which cannot wait, and leaves the request to a task instead."""
    UPLOAD = auto()
    """`Uploads`, which reads the body between two steps."""
    SOCKET = auto()
    """`SocketAccess`, which admits the handshake of a WebSocket and each of its messages."""


class Origin(Protocol):
    """The node that has forwarded a request (`postgres/peers/incoming.py`)."""

    def with_receipt(self, body: Body) -> Body:
        """Wrap the body of a handler, so that its commit stores its response."""

    def failed(self, error: Exception) -> None:
        """Hand the request back if its error is this node's and not the call's."""


class Exchange(Struct, eq=False):
    """A request and what the node learns about it. Each group of fields has its own writers."""

    # From the server. `request` is replaced once an upload has arrived, or to hide a credential.
    request: Request
    permit: Permit = field(default_factory=lambda: Permit(DEFAULT_LIMITS.queue_seconds))
    driver: Driver = Driver.TASK
    incoming: IncomingBody | None = None
    """The body, while that has yet to be read."""
    origin: Origin | None = None
    received_at: float = field(default_factory=lambda: time.time())

    # From the steps of `Admission`, in their order.
    route: Route | None = None
    handler: Handler = NO_HANDLER
    charges: Charges | None = None
    evidence: Evidence = Evidence()
    caller: Caller | None = None
    """None for a handler that does not ask who calls. The access rule may yet deny a caller."""
    args: list[Value] | None = None
    once: Callable[[Body], Body] | None = None
    """Wraps the handler of a request that has a key, so that it takes effect only once."""

    # From the call, for the log and the trace.
    trace: trace_context.TraceContext | None = None
    span: trace_context.TraceSpan | None = None
    call: CallContext | None = None
    entity: str | None = None
    """The entity whose state the handler has read or changed."""

    @property
    def user(self) -> str | None:
        return None if self.caller is None else self.caller.user

    @property
    def may_have_written(self) -> bool:
        """Whether the method or the handler allows effects."""
        return self.request.method != "GET" or self.handler.info.effects

    def enter_trace(self, is_logged: bool) -> None:
        """Continue the request's trace. Start one only if spans are recorded or it `is_logged`."""
        if self.trace is None:
            request, recorder = self.request, trace_context.recorder
            if _TRACE_HEADER in request.headers:
                self.trace = trace_context.trace_of(request.headers)
            if recorder is not None and not request.path.startswith("/__soma"):
                self.span = recorder.begin(trace_context.SERVER, self.trace)
                self.trace = self.span.trace
            elif is_logged and self.trace is None:
                self.trace = trace_context.begin()
        trace_context.CURRENT.set(self.trace)

"""The span and the trace headers of an outgoing request, by OpenTelemetry's HTTP conventions."""

from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager

lazy import httpx

from ..core.base.url_credentials import redacted
from ..core.context import trace_context
from ..core.context.trace_context import CLIENT, CURRENT, ERROR_TYPE, HEADER, STATE_HEADER
from .pool import port_of


@contextmanager
def client_span(
    request: httpx.Request, given: Sequence[tuple[bytes, bytes]], redirects: int
) -> Iterator[Callable[[int], None]]:
    """Trace one exchange, and yield the function that records its status.

    A trace in the headers that the program has `given` is sent in place of the current one.
    """
    name, method = trace_context.method_attributes(request.method)
    own = {header.decode("latin-1").lower() for header, _ in given}
    with trace_context.start_span(name, CLIENT, CURRENT.get()) as attributes:
        if (trace := CURRENT.get()) is not None and HEADER not in own:
            request.headers[HEADER] = trace.header
            if trace.state and STATE_HEADER not in own:
                request.headers[STATE_HEADER] = trace.state
        if trace_context.recorder is not None:
            attributes |= method | {
                "server.address": request.url.host,
                "server.port": port_of(request.url),
                "url.full": redacted(str(request.url)),
                "http.request.resend_count": redirects or None,
            }

        def note(status: int) -> None:
            attributes["http.response.status_code"] = status
            attributes[ERROR_TYPE] = str(status) if status >= 400 else None

        yield note

"""The limits of the servers, with the reason for each."""

from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class ServeLimits:
    """Limits on the resources that clients may use. Times are in seconds, sizes in bytes."""

    target_bytes: int = 8 * 1024
    """The longest URL (else 414), which is about what browsers and proxies support."""

    head_bytes: int = 32 * 1024
    """The total size of the headers and URL (else 431), with room for large cookies."""

    header_count: int = 100
    """The number of header lines (else 431). The parser keeps an object for each."""

    body_bytes: int = 8 * 1024 * 1024
    """The largest request body (else 413). It is held in memory and parsed in one piece."""

    buffered_bytes: int | None = None
    """The budget for all bodies, responses and events in memory, instead of `default_budget()`."""

    framing_factor: int = 8
    """The wire bytes per byte of a chunked body (else 400). One-byte chunks need six."""

    request_seconds: float = 30.0
    """The time from a request's first byte to its last (else 408), which stops slow senders."""

    idle_seconds: float = 75.0
    """The idle time between requests, slightly longer than the usual keep-alive of proxies."""

    send_seconds: float = 30.0
    """The time for a client to read one block of a response, which stops slow readers."""

    send_block: int = 64 * 1024
    """The size of the blocks that `send_seconds` applies to."""

    receive_bytes: int = 64 * 1024
    """The size of one socket read, which bounds the data buffered per connection."""

    turn_reads: int = 256
    """The socket reads before yielding to other tasks: a few milliseconds of small requests."""

    connections: int = 960
    """The number of open connections, below the usual limit of 1024 open files.

    Another replaces the oldest idle connection, or gets 503. Set by `[serve] max_connections`.
    """

    streams: int = 10_000
    """The number of event streams (else 503), and of WebSockets. They are not `connections`."""

    running_calls: int | None = None
    """The concurrent calls of each handler, instead of the defaults of `call_queue.py`."""

    queue_seconds: float = 10.0
    """The time that a call may wait for others (else 503). Few clients wait much longer."""

    probe_connections: int = 16
    """Reserved beyond `connections` for health, readiness and metrics probes."""

    probe_seconds: float = 2.0
    """The time for a request to arrive on a reserved connection."""

    body_chunks: int = 100_000
    """The number of chunks in one body (else 400). Each costs more work than its bytes."""

    grace_seconds: float = 30.0
    """The time for in-flight requests at shutdown, set by `[serve] grace`.

    The default is as long as a handler may wait for another server in `http_request`.
    """

    newcomer_seconds: float = 1.0
    """The time for the first byte on a connection that is evicted, or new at shutdown."""

    reap_seconds: float = 0.25
    """The interval between deadline checks. One sweep is cheaper than a timer per request."""

    keepalive_seconds: float = 15.0
    """The interval between keep-alive comments on an idle event stream."""

    message_bytes: int = 1024 * 1024
    """The largest WebSocket message (else close code 1009)."""

    ping_seconds: float = 20.0
    """The interval between WebSocket pings. A client that misses two is disconnected."""

    handshake_seconds: float = 10.0
    """The time for the opening handshake of a WebSocket."""


DEFAULT_LIMITS = ServeLimits()

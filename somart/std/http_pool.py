"""The connections of `http_request`, kept for a while for the next one."""

from __future__ import annotations

import sys
from functools import cache
from importlib import import_module
from typing import TYPE_CHECKING
from weakref import WeakKeyDictionary

from ..base import limits
from ..executor.reentrant_calls import HEADER, header_for
from ..txn import trace_context

if TYPE_CHECKING:
    import ssl

    import httpx
    import trio

_clients: WeakKeyDictionary[trio.lowlevel.TrioToken, httpx.AsyncClient] = WeakKeyDictionary()


async def ready() -> None:
    """To be awaited before httpx is used: others run while it is read for the first time."""
    import trio

    if "httpx" not in sys.modules:
        await trio.to_thread.run_sync(import_module, "httpx")


async def client() -> httpx.AsyncClient:
    """The client of the running event loop, which ends with it."""
    import trio

    token = trio.lowlevel.current_trio_token()
    known = _clients.get(token)
    if known is None:
        known = _clients[token] = _new_client()
        trio.lowlevel.spawn_system_task(_close_on_exit, known)
    return known


def _new_client() -> httpx.AsyncClient:
    from http.cookiejar import CookieJar, DefaultCookiePolicy

    import httpx

    nobody = DefaultCookiePolicy(allowed_domains=[])  # one caller's cookies are not for the next
    return httpx.AsyncClient(
        verify=_ssl_context(),
        cookies=CookieJar(nobody),
        timeout=None,  # the whole exchange has one
        limits=httpx.Limits(
            max_connections=limits.HTTP_CONNECTIONS,
            keepalive_expiry=limits.HTTP_KEPT_SECONDS,
        ),
        headers={"User-Agent": "somart"},
        event_hooks={"request": [_add_caller_header]},
    )


@cache
def _ssl_context() -> ssl.SSLContext:
    """The authorities that the system trusts."""
    import ssl

    return ssl.create_default_context()


async def _add_caller_header(request: httpx.Request) -> None:
    """A handler may call its own node: see `executor/reentrant_calls.py`. Other hosts learn nothing
    of it."""
    request.headers.pop(HEADER, None)
    port = request.url.port or (443 if request.url.scheme == "https" else 80)
    call = header_for(request.url.host, port)
    if call is not None:
        request.headers[HEADER] = call
    trace = trace_context.outgoing_traceparent()
    if trace is not None:
        request.headers.setdefault(trace_context.HEADER, trace)


async def _close_on_exit(kept: httpx.AsyncClient) -> None:
    """Closes the connections when the event loop ends."""
    import trio

    try:
        await trio.sleep_forever()
    finally:
        with trio.CancelScope(shield=True):
            await kept.aclose()

"""The connection pools of the HTTP client: one for each event loop and proxy.

Untrusted URLs have a pool of their own, so they never get a connection that was not checked.
"""

from functools import cache
from importlib import import_module
from weakref import WeakKeyDictionary
lazy import ssl
lazy from http.cookiejar import CookieJar, DefaultCookiePolicy

lazy import httpx
lazy import trio

from ..core.base import limits
from ..core.base.tls_clients import client_context
from ..core.executor.reentrant_calls import HEADER, header_for
from .decoding import ACCEPTED_ENCODINGS
from .proxies import ProxyError
lazy from ..core.base.name_lookups import use_lookup_threads
lazy from .public_transport import PublicTransport

_Pools = dict[tuple[str | None, bool], "httpx.AsyncClient"]
"""The clients by their proxy, and by whether they are for untrusted URLs."""
_clients: WeakKeyDictionary[trio.lowlevel.TrioToken, _Pools] = WeakKeyDictionary()


async def ready() -> None:
    """Load httpx and the trusted certificates in a thread, so that handlers keep running."""
    if not _import_libraries.cache_info().currsize:
        await trio.to_thread.run_sync(_import_libraries)


@cache
def _import_libraries() -> None:
    import_module("httpx")
    import_module("httpcore")
    _ssl_context()


def client(proxy: str | None) -> httpx.AsyncClient:
    """Return the running event loop's client for a proxy. It is closed when the loop ends."""
    return _pooled_client(proxy, is_untrusted=False)


def untrusted_client() -> httpx.AsyncClient:
    """Return the client for untrusted URLs. It uses no proxy, which would resolve names itself."""
    return _pooled_client(None, is_untrusted=True)


def _pooled_client(proxy: str | None, is_untrusted: bool) -> httpx.AsyncClient:
    known = _clients.setdefault(trio.lowlevel.current_trio_token(), {})
    key = proxy, is_untrusted
    if key not in known:
        use_lookup_threads()
        known[key] = _new_client(proxy, is_untrusted)
        trio.lowlevel.spawn_system_task(_close_on_exit, known[key])
    return known[key]


def _new_client(proxy: str | None, is_untrusted: bool) -> httpx.AsyncClient:
    pool_limits = httpx.Limits(
        max_connections=None,  # see `connection_limits.py`
        max_keepalive_connections=limits.HTTP_IDLE_CONNECTIONS,
        keepalive_expiry=limits.HTTP_KEEPALIVE_SECONDS,
    )
    nobody = DefaultCookiePolicy(allowed_domains=[])  # never share cookies between callers
    return httpx.AsyncClient(
        verify=_ssl_context(),
        proxy=None if proxy is None else _parse_proxy(proxy),
        trust_env=False,  # `http_proxies` reads the variables: httpx fails on networks in NO_PROXY
        cookies=CookieJar(nobody),
        timeout=None,  # `send` times the whole exchange
        limits=pool_limits,
        transport=PublicTransport(_ssl_context(), pool_limits) if is_untrusted else None,
        headers={"User-Agent": "somart", "Accept-Encoding": ACCEPTED_ENCODINGS},
        event_hooks={"request": [] if is_untrusted else [_add_caller_header]},
    )


def _parse_proxy(url: str) -> httpx.Proxy:
    try:
        parsed = httpx.URL(url)
        if parsed.host and 0 < port_of(parsed) < 2**16:
            return httpx.Proxy(
                parsed, ssl_context=_ssl_context() if parsed.scheme == "https" else None
            )
    except httpx.InvalidURL, ValueError:
        pass  # its message may quote the password
    raise ProxyError("the proxy in HTTP_PROXY, HTTPS_PROXY or ALL_PROXY is not a valid URL")


def port_of(url: httpx.URL) -> int:
    return (443 if url.scheme == "https" else 80) if url.port is None else url.port


@cache
def _ssl_context() -> ssl.SSLContext:
    """Load the authorities once for all pools."""
    return client_context()


async def _add_caller_header(request: httpx.Request) -> None:
    """Add the reentrancy header if a handler is calling its own node.

    Other hosts never receive it; see `executor/reentrant_calls.py`.
    """
    request.headers.pop(HEADER, None)
    call = header_for(request.url.host, port_of(request.url))
    if call is not None:
        request.headers[HEADER] = call


async def _close_on_exit(pooled: httpx.AsyncClient) -> None:
    """Close the client's connections when the event loop ends."""
    try:
        await trio.sleep_forever()
    finally:
        with trio.CancelScope(shield=True):
            await pooled.aclose()

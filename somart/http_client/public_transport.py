"""The transport for untrusted URLs, which connects only to public addresses (design/jobs.md).

It works below the connection pool, so the pool, the `Host` header and the check of the certificate
all use the name in the URL.
"""

import ssl
from contextlib import suppress
from ipaddress import ip_address
from typing import Any

import httpcore
import httpx

from ..core.base import limits
from ..core.base.name_lookups import untrusted_addresses
from .public_addresses import NotPublic, is_public


class PublicTransport(httpx.AsyncHTTPTransport):
    def __init__(self, ssl_context: ssl.SSLContext, pool_limits: httpx.Limits) -> None:
        # httpx has no parameter for the backend. Its own pool is never created, so a version
        # that renames this attribute fails instead of connecting unchecked.
        self._pool = httpcore.AsyncConnectionPool(
            ssl_context=ssl_context,
            max_connections=pool_limits.max_connections,
            max_keepalive_connections=pool_limits.max_keepalive_connections,
            keepalive_expiry=pool_limits.keepalive_expiry,
            network_backend=_PublicBackend(),
        )


class _PublicBackend(httpcore.AsyncNetworkBackend):
    async def connect_tcp(
        self, host: str, port: int, *_: Any, **options: Any
    ) -> httpcore.AsyncNetworkStream:
        """Connect by address, since a second lookup of the name could give another result."""
        *preferred, last = await _checked_addresses(host, port)
        for address in preferred:
            with suppress(httpcore.ConnectError, httpcore.ConnectTimeout):
                return await _connect(address, port, limits.HTTP_ADDRESS_SECONDS)
        return await _connect(last, port, options["timeout"])


async def _connect(address: str, port: int, seconds: float | None) -> httpcore.AsyncNetworkStream:
    return await httpcore.TrioBackend().connect_tcp(address, port, seconds)


async def _checked_addresses(host: str, port: int) -> list[str]:
    """Return the addresses of a host. Raises NotPublic unless all of them are public."""
    try:
        addresses = await untrusted_addresses(host, port)
    except OSError as error:
        raise httpcore.ConnectError(error) from error
    if not all(is_public(ip_address(address)) for address in addresses):
        raise NotPublic(host)
    return addresses

"""Determines the client's address, scheme and host behind a reverse proxy.

Any client can forge `X-Forwarded-For`, so it is used only if the peer is in `[serve]
trusted_proxies` or `SOMA_TRUSTED_PROXIES`. It is read from the right, because each proxy appends
the address of its peer.
"""

from __future__ import annotations

import os
import re
from collections.abc import Callable, Iterable
from functools import lru_cache
from ipaddress import IPv4Address, IPv6Address, ip_address, ip_network

from ...base.log_escaping import printable
from ...errors import SomaError
from .message import Request

Address = IPv4Address | IPv6Address

VARIABLE = "SOMA_TRUSTED_PROXIES"

_ADDRESS_HEADERS = ("X-Forwarded-For", "Forwarded", "X-Real-IP")
_HOST = re.compile(rb"(?:[\w.-]+|\[[0-9A-Fa-f:.]+\])(?::[0-9]{1,5})?")


class TrustedProxies:
    """The addresses and networks of trusted proxies. Raises ValueError for invalid entries."""

    def __init__(
        self, trusted: Iterable[str] = (), log: Callable[[str], None] | None = None
    ) -> None:
        self._networks = [ip_network(text, strict=False) for text in trusted]
        self._log_once = log

    @classmethod
    def configured(cls, declared: Iterable[str], log: Callable[[str], None]) -> TrustedProxies:
        """Return the proxies in the environment, or else the `declared` ones. Raises SomaError."""
        given = os.environ.get(VARIABLE, "").replace(",", " ").split()
        try:
            return cls(given or declared, log)
        except ValueError as error:
            example = "list addresses and networks, such as 127.0.0.1,10.0.0.0/8"
            raise SomaError(f"{VARIABLE}: {error}: {example}") from None

    def __bool__(self) -> bool:
        return bool(self._networks)

    def caller(self, request: Request, sender: str) -> str:
        """Return the client's address. `sender` is the address of the connection's peer."""
        if not (self._networks and self._is_proxy(sender)):
            return _normalized(sender)
        client = _parse_address(sender)
        forwarded = request.headers.get(b"x-forwarded-for", b"").decode("latin-1")
        for word in reversed(forwarded.split(",")):
            before = _parse_address(word)
            if before is None:
                break
            client = before
            if not self._trusts(client):
                break
        return str(client)

    def limited_caller(self, request: Request, sender: str) -> str:
        """Return `caller` for a rate limit, and warn once if a proxy's clients would share it."""
        if self._log_once is not None and (problem := self._ignored_header(request, sender)):
            self._log_once(
                f"warning: a rate limit counts all requests from {printable(_normalized(sender))} "
                f"as one client, and ignores their {problem}"
            )
            self._log_once = None
        return self.caller(request, sender)

    def _ignored_header(self, request: Request, sender: str) -> str | None:
        """Return the header with a client's address that `caller` ignores, and the remedy."""
        sent = [name for name in _ADDRESS_HEADERS if name.lower().encode() in request.headers]
        if not sent:
            return None
        forwarded = request.headers.get(b"x-forwarded-for", b"").decode("latin-1")
        if self._is_proxy(sender):
            return None if forwarded else f"{sent[0]} header: let the proxy set X-Forwarded-For"
        if forwarded and _parse_address(sender) in map(_parse_address, forwarded.split(",")):
            return None  # an ASGI server has already replaced the proxy's address with the client's
        return (
            f"{sent[0]} header: if that is your proxy, let it set X-Forwarded-For, and add it to "
            f"{VARIABLE} or to `[serve] trusted_proxies`"
        )

    def secure(self, request: Request, sender: str) -> bool:
        """Return whether the client uses HTTPS, according to a trusted proxy or a hosting server.

        The node itself does not serve HTTPS.
        """
        if request.secure:
            return True
        if not (self._networks and self._is_proxy(sender)):
            return False
        return _last(request, b"x-forwarded-proto").lower() == b"https"

    def url(self, request: Request, path: str, sender: str) -> str:
        """Return the absolute URL that the client has requested."""
        host, is_secure = request.headers.get(b"host", b""), request.secure
        if self._networks and self._is_proxy(sender):
            host = _last(request, b"x-forwarded-host") or host
            is_secure = self.secure(request, sender)
        query = f"?{request.query}" if request.query else ""
        return f"{'https' if is_secure else 'http'}://{_authority(host)}{request.root}{path}{query}"

    def _is_proxy(self, sender: str) -> bool:
        address = _parse_address(sender)
        return address is not None and self._trusts(address)

    def _trusts(self, address: Address) -> bool:
        return any(address in network for network in self._networks)


def _last(request: Request, header: bytes) -> bytes:
    return request.headers.get(header, b"").rpartition(b",")[2].strip()


@lru_cache(128)
def _authority(host: bytes) -> str:
    """Return a Host header, unless it is missing or would be more than a host in a URL."""
    return host.strip().decode() if _HOST.fullmatch(host.strip()) else "localhost"


@lru_cache(1024)
def _normalized(sender: str) -> str:
    return str(_parse_address(sender) or sender)


@lru_cache(128)
def _parse_address(word: str) -> Address | None:
    """Parse an address with an optional port, unwrapping IPv4-mapped IPv6 addresses."""
    word = word.strip()
    if word.startswith("["):
        word = word[1:].partition("]")[0]
    elif word.count(":") == 1:
        word = word.partition(":")[0]
    try:
        found = ip_address(word.partition("%")[0])
    except ValueError:
        return None
    if isinstance(found, IPv6Address) and found.ipv4_mapped is not None:
        return found.ipv4_mapped
    return found

"""Determines the client's address and scheme behind a reverse proxy. No I/O.

Any client can forge `X-Forwarded-For`, so it is used only if the peer is in `[serve]
trusted_proxies`. It is read from the right, because each proxy appends the address of its peer.
"""

from __future__ import annotations

from collections.abc import Iterable
from functools import lru_cache
from ipaddress import IPv4Address, IPv6Address, ip_address, ip_network

from .message import Request

Address = IPv4Address | IPv6Address


class TrustedProxies:
    """The addresses and networks of trusted proxies. Raises ValueError for invalid entries."""

    def __init__(self, trusted: Iterable[str] = ()) -> None:
        self._networks = [ip_network(text, strict=False) for text in trusted]

    def __bool__(self) -> bool:
        return bool(self._networks)

    def caller(self, request: Request, sender: str) -> str:
        """Return the client's address. `sender` is the address of the connection's peer."""
        found = _parse_address(sender)
        if found is None or not self._trusts(found):
            return sender if found is None else str(found)
        forwarded = request.headers.get(b"x-forwarded-for", b"").decode("latin-1")
        for word in reversed(forwarded.split(",")):
            before = _parse_address(word)
            if before is None:
                break
            found = before
            if not self._trusts(found):
                break
        return str(found)

    def secure(self, request: Request, sender: str) -> bool:
        """Return whether the client uses HTTPS, according to a trusted proxy or a hosting server.

        The node itself does not serve HTTPS.
        """
        if request.secure:
            return True
        found = _parse_address(sender)
        if found is None or not self._trusts(found):
            return False
        scheme = request.headers.get(b"x-forwarded-proto", b"").decode("latin-1")
        return scheme.rpartition(",")[2].strip().lower() == "https"

    def _trusts(self, address: Address) -> bool:
        return any(address in network for network in self._networks)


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

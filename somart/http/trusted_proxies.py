"""Where a request comes from, when a proxy stands between. No I/O.

Anybody can write `X-Forwarded-For` into a request. It counts only when a proxy of `[serve] proxies`
has sent it, and then from the right: each proxy appends whom it has heard.
"""

from __future__ import annotations

from collections.abc import Iterable
from ipaddress import IPv4Address, IPv6Address, ip_address, ip_network

from .message import Request

Address = IPv4Address | IPv6Address


class TrustedProxies:
    """The proxies whose word counts: addresses and networks. Raises ValueError for others."""

    def __init__(self, trusted: Iterable[str] = ()) -> None:
        self._networks = [ip_network(text, strict=False) for text in trusted]

    def __bool__(self) -> bool:
        return bool(self._networks)

    def caller(self, request: Request, sender: str) -> str:
        """The address of whoever made the request; `sender` is that of the connection."""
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
        """Whether the caller uses HTTPS, as a trusted proxy or another server around the program
        says: the node itself speaks none."""
        if request.secure:
            return True
        found = _parse_address(sender)
        if found is None or not self._trusts(found):
            return False
        scheme = request.headers.get(b"x-forwarded-proto", b"").decode("latin-1")
        return scheme.rpartition(",")[2].strip().lower() == "https"

    def _trusts(self, address: Address) -> bool:
        return any(address in network for network in self._networks)


def _parse_address(word: str) -> Address | None:
    """An address with or without a port; an IPv4 one also in the dress of IPv6."""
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

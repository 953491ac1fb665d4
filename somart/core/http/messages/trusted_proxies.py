"""Determines the client's address, scheme and host behind a reverse proxy.

Any client can forge `X-Forwarded-For`, so it is used only if the peer is in `[serve]
trusted_proxies` or `SOMA_TRUSTED_PROXIES`. It is read from the right, because each proxy appends
the address of its peer.
"""

import os
import re
from collections.abc import Callable, Iterable
from functools import lru_cache
from ipaddress import IPv4Address, IPv6Address, ip_address, ip_network
from urllib.parse import urlsplit

from ...base.log_escaping import printable
from ...errors import SomaError
from .cors import is_forwarded
from .message import Request, RequestRejected

Address = IPv4Address | IPv6Address

VARIABLE = "SOMA_TRUSTED_PROXIES"

_THIS_MACHINE = (ip_address("127.0.0.1"), ip_address("::1"))
_TEST_HOSTS = ("test", "testserver")
"""The names under which in-process clients call an ASGI application."""
_PORTLESS_SITE = re.compile(rb"[\w-]+(?:\.[\w-]+)+")
_MADE_UP_SITE = re.compile(rb"(?:.*\.)?(?:test|invalid|local|example(?:\.com|\.org|\.net)?)")
"""The names that no public site can have (RFC 2606, RFC 6762)."""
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

    def caller(self, request: Request) -> str:
        """Return the client's address."""
        if not (self._networks and self._is_proxy(request.sender)):
            return _normalized(request.sender)
        client = _parse_address(request.sender)
        forwarded = request.headers.get(b"x-forwarded-for", b"").decode("latin-1")
        for word in reversed(forwarded.split(",")):
            before = _parse_address(word)
            if before is None:
                break
            client = before
            if not self._trusts(client):
                break
        return str(client)

    def limited_caller(self, request: Request) -> str:
        """Return `caller` for a rate limit. Raises RequestRejected if a proxy hides the client.

        All its clients would share one limit, so that any of them could lock the others out.
        """
        if not self._hides_client(request):
            return self.caller(request)
        remedy = "let it set X-Forwarded-For"
        if not self._is_proxy(request.sender):
            remedy += f", and add it to {VARIABLE} or to `[serve] trusted_proxies`"
        if self._log_once is not None:
            proxy = printable(_normalized(request.sender))
            self._log_once(
                f"error: a rate limit cannot tell the clients of {proxy}"
                " apart, so the calls that it counts by address fail:"
                f" if that is your proxy, {remedy}"
            )
            self._log_once = None
        reason = f"this route needs the client's address, which a proxy hides: {remedy}"
        raise RequestRejected(500, reason, closes=False)

    def _hides_client(self, request: Request) -> bool:
        """Return whether `caller` would give the address of a proxy in front of this node."""
        peer = _parse_address(request.sender)
        if peer is None or not _is_proxied(request, peer):
            return False
        forwarded = request.headers.get(b"x-forwarded-for", b"").decode("latin-1")
        if self._trusts(peer):
            return not forwarded
        if peer.is_global and (self._networks or not is_forwarded(request)):
            return False  # the operator has listed the proxies, so this one is the client's own
        clients = list(map(_parse_address, forwarded.split(",")))
        if peer in _THIS_MACHINE and clients[-1] in _THIS_MACHINE:
            return False  # the development server of a front end
        return peer not in clients  # else an ASGI server has put the client in the proxy's place

    def secure(self, request: Request) -> bool:
        """Return whether the client uses HTTPS, according to a trusted proxy or a hosting server.

        The node itself does not serve HTTPS.
        """
        if request.secure:
            return True
        if not (self._networks and self._is_proxy(request.sender)):
            return False
        return _last(request, b"x-forwarded-proto").lower() == b"https"

    def url(self, request: Request, path: str) -> str:
        """Return the absolute URL that the client has requested."""
        host, is_secure = request.headers.get(b"host", b""), request.secure
        if self._networks and self._is_proxy(request.sender):
            host = _last(request, b"x-forwarded-host") or host
            is_secure = self.secure(request)
        query = f"?{request.query}" if request.query else ""
        return f"{'https' if is_secure else 'http'}://{_authority(host)}{request.root}{path}{query}"

    def _is_proxy(self, sender: str) -> bool:
        address = _parse_address(sender)
        return address is not None and self._trusts(address)

    def _trusts(self, address: Address) -> bool:
        return any(address in network for network in self._networks)


def is_local_site(request: Request) -> bool:
    """Return whether everything in a request says that its client uses plain HTTP on this machine.

    A proxy may replace `Host`. Forging any of the other headers only makes a cookie stricter.
    """
    if request.secure or request.http10 or _last(request, b"x-forwarded-proto").lower() == b"https":
        return False
    if b"proto=https" in request.headers.get(b"forwarded", b"").lower():
        return False
    hosts = (b"//" + _last(request, name) for name in (b"host", b"x-forwarded-host"))
    pages = (request.headers.get(name, b"") for name in (b"origin", b"referer"))
    return all(_is_local_url(url.decode("latin-1")) for url in (*hosts, *pages))


def _is_local_url(url: str) -> bool:
    try:
        name = urlsplit(url).hostname or "localhost"
    except ValueError:
        return False
    if address := _parse_address(name):
        return address.is_loopback or address.is_unspecified
    return name.rpartition(".")[2] == "localhost" or name in _TEST_HOSTS


def _is_proxied(request: Request, peer: Address) -> bool:
    """Return whether a request has passed a proxy, which need not have added any header.

    By default, nginx sends `Connection: close`, in HTTP/1.0. `ab` and `curl -0` omit that header.
    """
    if is_forwarded(request):
        return True
    closes = _last(request, b"connection").lower() == b"close"
    is_browser = request.headers.get(b"user-agent", b"").startswith(b"Mozilla/")
    if (closes and request.http10) or (is_browser and (closes or request.http10)):
        return True
    # A direct client names the node's port. Other peers may have come through a mapped port 80.
    host = _last(request, b"host").lower()
    if not (peer.is_loopback and _PORTLESS_SITE.fullmatch(host)):
        return False
    is_test = not closes and _MADE_UP_SITE.fullmatch(host)
    return not (is_test or _is_local_url(f"//{host.decode()}"))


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

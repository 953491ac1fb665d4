"""Finds the other nodes of a database, authenticates them, and keeps a link to each.

Each process publishes a new X25519 public key with its heartbeat, and the secret of a link is the
Diffie-Hellman value of its two ends. To join, one must therefore be able to write to the database;
a copy of it is not enough.
"""

import hmac
import json
import secrets
import socket
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field

import msgspec
import trio
from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey, X25519PublicKey

from ...core.base.listeners import RetryingListener
from ...core.bus.channel import LinkError, dial, perform_handshake
from ...core.errors import SomaError
from ...core.protocols.wire.cluster_config import ClusterConfig
from ...core.protocols.wire.cluster_options import join_address
from ...core.protocols.wire.handshake import Hello
from ...core.protocols.wire.transport_security import BusSecurity, is_loopback
from ..store.administration.leadership import Leadership
from .link import Link
from .messages import PROTOCOL, Contact

MOST_PEERS = 255
"""A node links to the oldest ones, with two descriptors for each."""
REDIAL_SECONDS, LONGEST_REDIAL_SECONDS = 0.25, 4.0
_REFRESH_SECONDS = 0.1
"""The least time between two reads of the nodes, which any connection can cause."""
_CONFIG = ClusterConfig()


@dataclass(frozen=True)
class Peer:
    """A live node. Cancelling `scope` ends its link."""

    id: int
    name: str
    contact: Contact
    secret: bytes = field(repr=False)
    scope: trio.CancelScope = field(default_factory=trio.CancelScope)


@dataclass(frozen=True, slots=True)
class _AnyPeer(BusSecurity):
    accepted: tuple[bytes, ...] = field(default=(), repr=False)

    @property
    def secrets(self) -> tuple[bytes, ...]:
        return self.accepted


class PeerNetwork:
    """Runs `use` on a link to each peer, and `serve` on the link from each.

    Peers must also know `data_key`, so that the database's administrator cannot receive calls with
    data that is encrypted there.
    """

    def __init__(
        self,
        leadership: Leadership,
        data_key: bytes,
        log: Callable[[str], None],
        use: Callable[[Peer, Link], Awaitable[str | None]],
        serve: Callable[[Link], Awaitable[object]],
    ) -> None:
        self._leadership = leadership
        self._data_key = data_key
        self._log, self._use, self._serve = log, use, serve
        self._key = X25519PrivateKey.generate()
        self._hello = Hello("node", str(leadership.me.id))
        self._peers: dict[int, Peer] = {}
        self._listed: set[int] = set()
        self._incoming: dict[str, Link] = {}
        self._handshakes: dict[trio.CancelScope, None] = {}
        self._outdated, self._refreshed = trio.Event(), trio.Event()

    def contact(self, build: str, hosts: Sequence[str], port: int) -> str:
        """Return what this node must publish in its report."""
        key = self._key.public_key().public_bytes_raw()
        found = Contact(PROTOCOL, build, key, socket.gethostname(), tuple(hosts), port)
        return msgspec.json.encode(found).decode()

    async def run(self, listeners: list[trio.SocketListener]) -> None:
        """Accept and open links until cancelled."""
        self._leadership.on_heartbeat = self._compare_nodes
        retrying = [RetryingListener(listener, self._log) for listener in listeners]
        async with trio.open_nursery() as nursery:
            nursery.start_soon(trio.serve_listeners, self._accept, retrying)
            while True:
                self._outdated = trio.Event()
                refreshed, self._refreshed = self._refreshed, trio.Event()
                with suppress(SomaError):  # the heartbeat reports it
                    self._update(await self._leadership.live_reports(), nursery)
                refreshed.set()
                await trio.sleep(_REFRESH_SECONDS)
                await self._outdated.wait()

    def _compare_nodes(self) -> None:
        if self._listed != {node.id for node in self._leadership.nodes}:
            self._outdated.set()

    def _update(self, reports: Sequence[tuple[int, str, str]], nursery: trio.Nursery) -> None:
        self._listed = {node for node, _, _ in reports}
        for gone in self._peers.keys() - self._listed:
            self._peers.pop(gone).scope.cancel()
        for node, name, report in reports:
            is_new = node not in self._peers and node != self._leadership.me.id
            if (
                is_new
                and len(self._peers) < MOST_PEERS
                and (peer := self._peer(node, name, report))
            ):
                self._peers[node] = peer
                nursery.start_soon(self._keep_link, peer)

    def _peer(self, node: int, name: str, report: str) -> Peer | None:
        try:
            contact = msgspec.json.decode(json.loads(report)["contact"], type=Contact)
            shared = self._key.exchange(X25519PublicKey.from_public_bytes(contact.public_key))
        except ValueError, KeyError, TypeError, msgspec.MsgspecError:  # it accepts no links
            return None
        secret = hmac.digest(shared, self._data_key, "sha256")
        return Peer(node, name, contact, secret) if contact.protocol == PROTOCOL else None

    async def _keep_link(self, peer: Peer) -> None:
        pause, is_reported = REDIAL_SECONDS, False
        with peer.scope:
            while True:
                try:
                    if reason := await self._use(peer, await self._dial(peer)):
                        self._log(f"forwarding: lost the link to '{peer.name}': {reason}")
                    pause, is_reported = REDIAL_SECONDS, False
                except LinkError as error:  # a killed node is listed for a few more seconds
                    if pause == LONGEST_REDIAL_SECONDS and not is_reported:
                        is_reported = True
                        self._log(
                            f"warning: forwarding: cannot reach '{peer.name}' ({error}), so "
                            "contended calls are slower: check its --peer-listen and --advertise"
                        )
                    pause = min(2 * pause, LONGEST_REDIAL_SECONDS)
                await trio.sleep(pause)

    async def _dial(self, peer: Peer) -> Link:
        contact, failure = peer.contact, "it listens only on its own machine"
        for host in contact.hosts:
            if contact.machine == socket.gethostname() or not is_loopback(host):
                address, security = join_address(host, contact.port), BusSecurity(peer.secret)
                try:
                    return Link(await dial(address, self._hello, security, _CONFIG, self._judge))
                except LinkError as error:
                    failure = f"{address}: {error}"
        raise LinkError(failure)

    def _judge(self, hello: Hello) -> str | None:
        return None if hello.id in map(str, self._peers) else "not a live node of the database"

    async def _accept(self, stream: trio.SocketStream) -> None:
        async with stream:
            if (link := await self._authenticate(stream)) is None:
                return
            if (former := self._incoming.get(link.peer)) is not None:
                former.close("replaced")
            self._incoming[link.peer] = link
            await self._serve(link)
            if self._incoming.get(link.peer) is link:
                del self._incoming[link.peer]

    async def _authenticate(self, stream: trio.SocketStream) -> Link | None:
        """Return the link of a live node. The oldest unfinished handshake makes room if needed."""
        if len(self._handshakes) >= _CONFIG.pending_links:
            oldest = next(iter(self._handshakes))
            del self._handshakes[oldest]
            oldest.cancel()
        with suppress(LinkError), trio.move_on_after(_CONFIG.handshake_ms / 1000) as scope:
            self._handshakes[scope] = None
            try:
                self._outdated.set()  # the peer may have just started
                await self._refreshed.wait()
                unknown = secrets.token_bytes()  # without any secret, a handshake accepts anyone
                accepted = unknown, *(peer.secret for peer in self._peers.values())
                security = _AnyPeer(unknown, accepted=accepted)
                settings = self._hello, security, _CONFIG, self._judge
                return Link(await perform_handshake(stream, *settings, dials=False))
            finally:
                self._handshakes.pop(scope, None)
        return None

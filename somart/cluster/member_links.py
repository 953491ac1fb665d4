"""Wraps a server's bus driver to reject incompatible peers and to send secrets before any data."""

from collections.abc import Callable, Iterable

from ..core.protocols.wire.handshake import Hello
from ..core.protocols.wire.io_actions import Output, Send
from ..core.protocols.wire.messages import EncryptedTables, Message, SessionKeys
lazy from ..core.bus.server import BusDriver
lazy from ..core.http.auth.retired_secrets import RetiredKeyRing
lazy from ..core.http.auth.session_keys import SessionKeyRing
lazy from .strong.raft_driver import RaftSequencer


class MemberLinks:
    """A `BusDriver` around `driver`. `check_peer` returns why a peer is rejected, or "".

    Secrets go only to admitted members, and before any data, so a ready node has them. So do the
    names of the tables that `raft` keeps encrypted, which a joining node cannot tell from the rows.
    """

    def __init__(
        self,
        driver: BusDriver,
        raft: RaftSequencer,
        check_peer: Callable[[Hello], str],
        log: Callable[[str], None],
    ) -> None:
        self._driver = driver
        self._raft = raft
        self._check_peer = check_peer
        self._log = log
        self.session_keys: SessionKeyRing | RetiredKeyRing | None = None
        """None with `[auth] secret`, or if the program has no sessions."""
        self._peers: set[str] = set()
        self._outputs: list[Output] = []

    def admit(self, hello: Hello) -> str:
        return self._check_peer(hello) or self._driver.admit(hello)

    def connected(self, hello: Hello, dialled: str) -> None:
        self._peers.add(hello.id)
        self._send_keys([hello.id])
        self._send_encrypted_tables([hello.id])
        self._driver.connected(hello, dialled)

    def disconnected(self, peer: str) -> None:
        self._peers.discard(peer)
        self._driver.disconnected(peer)

    def receive(self, peer: str, message: Message) -> None:
        """Handle secrets and encrypted table names here, and pass other messages to the driver.

        What this node learns is forwarded to its other peers.
        """
        if isinstance(message, EncryptedTables):
            if self._raft.keep_encrypted(message.names):
                self._send_encrypted_tables(self._peers - {peer})
        elif not isinstance(message, SessionKeys):
            self._driver.receive(peer, message)
        elif self.session_keys is not None and self.session_keys.learn(message.keys):
            self._send_keys(self._peers - {peer})
            try:
                self.session_keys.store()
            except OSError as error:  # after a restart, it learns them again
                self._log(f"warning: cannot store the cluster's session secrets: {error}")

    def _send_keys(self, peers: Iterable[str]) -> None:
        if self.session_keys is not None and self.session_keys.keys:
            self._send(peers, SessionKeys(self.session_keys.keys))

    def _send_encrypted_tables(self, peers: Iterable[str]) -> None:
        if names := self._raft.unfamiliar_encrypted_tables():
            self._send(peers, EncryptedTables(names))

    def _send(self, peers: Iterable[str], message: Message) -> None:
        self._outputs += [Send(peer, message) for peer in peers]

    def tick(self) -> None:
        self._driver.tick()

    def next_wakeup(self) -> int | None:
        return self._driver.next_wakeup()

    def take(self) -> list[Output]:
        if not self._outputs:
            return self._driver.take()
        outputs, self._outputs = self._outputs, []
        return outputs + self._driver.take()

    def store(self) -> bool:
        return self._driver.store()

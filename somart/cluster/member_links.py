"""What a server process adds to the links of its driver: session secrets, and a schema check."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import TYPE_CHECKING

from ..core.protocols.wire.handshake import SESSION_KEYS, Hello
from ..core.protocols.wire.io_actions import Output, Send
from ..core.protocols.wire.messages import Message, SessionKeys

if TYPE_CHECKING:
    from ..core.bus.server import BusDriver
    from ..core.http.auth.session_keys import SessionKeyRing


class MemberLinks:
    """A `BusDriver` around `driver`. `objection` returns why a peer is rejected, or "".

    Secrets go only to admitted members, and before any data, so a ready node has them.
    """

    def __init__(
        self, driver: BusDriver, objection: Callable[[Hello], str], log: Callable[[str], None]
    ) -> None:
        self._driver, self._objection, self._log = driver, objection, log
        self.session_keys: SessionKeyRing | None = None
        """None if the secret is configured, or the program has no sessions."""
        self._recipients: set[str] = set()
        self._outputs: list[Output] = []

    def admit(self, hello: Hello) -> str:
        return self._objection(hello) or self._driver.admit(hello)

    def connected(self, hello: Hello, dialled: str) -> None:
        if SESSION_KEYS in hello.features:
            self._recipients.add(hello.id)
            self._send_keys([hello.id])
        self._driver.connected(hello, dialled)

    def disconnected(self, peer: str) -> None:
        self._recipients.discard(peer)
        self._driver.disconnected(peer)

    def receive(self, peer: str, message: Message) -> None:
        if not isinstance(message, SessionKeys):
            self._driver.receive(peer, message)
        elif self.session_keys is not None and self.session_keys.learn(message.keys):
            self._send_keys(self._recipients - {peer})
            try:
                self.session_keys.store()
            except OSError as error:  # after a restart, it learns them again
                self._log(f"warning: cannot store the cluster's session secrets: {error}")

    def _send_keys(self, peers: Iterable[str]) -> None:
        if self.session_keys is not None:
            message = SessionKeys(self.session_keys.keys)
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

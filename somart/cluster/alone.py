"""A node that is in no cluster, as it shows itself: the only member."""

from __future__ import annotations

from typing import TYPE_CHECKING

from ..promises.phase import SINGLE
from .members.table import ALIVE, READY

if TYPE_CHECKING:
    from collections.abc import Callable

    from .assembly import Addresses


class Alone:
    """What a site asks of a standalone node (`serve.site.Standing`)."""

    causal = False

    def __init__(self, node: str, addresses: Addresses, trouble: Callable[[], str]) -> None:
        self._node = node
        self._addresses = addresses
        self._trouble = trouble

    def unready(self) -> str:
        """Why the node should get no requests now: it waits for nobody, but its data may be
        damaged."""
        return self._trouble()

    def outside(self) -> str:
        """Always empty: there is no cluster that the node has yet to join."""
        return ""

    def token(self) -> str:
        """Always empty: a client has no other node to carry a token to."""
        return ""

    async def seen(self, token: str) -> None:
        """Returns at once: whatever a client has seen, it has seen here."""

    def status(self) -> dict[str, object]:
        """The same form as that of a member of a cluster."""
        member = {
            "id": self._node,
            "address": self._addresses.bus,
            "http": self._addresses.http,
            "status": ALIVE,
            "ring": READY,
            "share": 1.0,
        }
        return {
            "node": self._node,
            "leader": self._node,
            "term": None,
            "phase": SINGLE,
            "ready": not self._trouble(),
            "members": [member],
            "outbox": 0,
            "last_sync": None,
        }

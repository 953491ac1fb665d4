"""Decides who may borrow one of a node's connections to a database, and who has to wait.

Only `Use.BRIEF` may take the last connection, and such a borrower never waits for a second one. So
lookups, commits and heartbeats always make progress, and with them every borrower that needs one.
Slow reads and snapshots each have a share, and together leave a further connection for the rest.
"""

from collections import Counter
from enum import IntEnum

import trio


class Use(IntEnum):
    """What a connection is borrowed for."""

    BRIEF = 0
    """A round trip whose cost does not depend on the amount of data."""
    GROWING = 1
    """A round trip whose cost does, but which has been quick so far."""
    SLOW = 2
    """A round trip that is expected to take long."""
    SNAPSHOT = 3
    """A transaction that stays open while handlers read."""
    LOCKS = 4
    """A transaction that holds locks while other connections work, or that waits for them."""


def share_of(use: Use, connections: int) -> int:
    """Return how many of some connections may be borrowed for one use."""
    if use is Use.SLOW:
        return max(1, connections // 2 - 1)
    if use is Use.SNAPSHOT:
        return max(1, connections // 4)
    return connections


class ConnectionLimit:
    """Admits up to `most` borrowers, in the order of their arrival.

    `allowed` is lower than `most` for a while after the server has refused a connection.
    """

    def __init__(self, most: int) -> None:
        self.most = self.allowed = most
        self.borrowed = 0
        self._by_use: Counter[Use] = Counter()
        self._waiting: dict[trio.Event, Use] = {}

    @property
    def borrowed_for_long(self) -> int:
        """The number of borrowers whose use is not `Use.BRIEF`."""
        return self.borrowed - self._by_use[Use.BRIEF]

    def try_acquire(self, use: Use) -> bool:
        """Admit a borrower if there is room for it, and return whether there was."""
        if self.borrowed >= self.allowed or not (use is Use.BRIEF or self._has_share(use)):
            return False
        self.borrowed += 1
        self._by_use[use] += 1
        return True

    def is_share_taken(self, use: Use) -> bool:
        """Return whether the borrowers for a use have all the connections that they may."""
        return self._by_use[use] >= share_of(use, self.allowed)

    def _has_share(self, use: Use) -> bool:
        if self.allowed == 1:  # the server grants no more, so a holder could never get a second
            return use in (Use.GROWING, Use.SLOW)
        leaves_one = self.borrowed_for_long < self.allowed - 1
        return leaves_one and not self.is_share_taken(use)

    async def acquire(self, use: Use, deadline: float) -> bool:
        """Wait until a borrower is admitted. Return False if the deadline comes first."""
        if self.try_acquire(use):
            return True
        admitted = trio.Event()
        self._waiting[admitted] = use
        try:
            with trio.move_on_at(deadline):
                await admitted.wait()
        except BaseException:
            if admitted.is_set():
                self.release(use)
            raise
        finally:
            self._waiting.pop(admitted, None)
        return admitted.is_set()

    def release(self, use: Use) -> None:
        self.borrowed -= 1
        self._by_use[use] -= 1
        if self._waiting:
            self._admit_waiting()

    def allow(self, connections: int) -> None:
        """Set `allowed`, to at least one connection and at most `most`."""
        self.allowed = max(1, min(connections, self.most))
        self._admit_waiting()

    def _admit_waiting(self) -> None:
        for admitted, use in list(self._waiting.items()):
            if self.try_acquire(use):
                del self._waiting[admitted]
                admitted.set()

"""How a node leaves its cluster for good, in an order in which nothing is lost with it. First it
gives back its vote while it still serves, so that it can stay if the others would have no majority
without it. Then it lets its clients go, hands its data over to the others, and says goodbye.
"""

from __future__ import annotations

from collections.abc import Callable

import trio

from .driver import NodeDriver
from .replication.decommission_drain import DepartureDrain, decommission_blocker

VOTE_SECONDS = 60.0
"""How long a node tries to give its vote back before it says that it stays."""

SILENT_SECONDS = 2.0
"""After so long without its vote taken back the log says what the node waits for."""

DRAIN_SECONDS = 60.0
"""How long a node waits until the others have its data before it stops as a member."""

FAREWELL_SECONDS = 0.1
"""How long the last messages may take to be sent."""

SUCCESSION_SECONDS = 1.0
"""How long another member may take to become the leader."""

DROPPED_SECONDS = 10.0
"""How long to wait for a leader of an older version, which takes a vote back only after the
goodbye."""

POLL_SECONDS = 0.02


class Decommission:
    """The end of one node's membership. `pump` has the bus send the messages of the driver."""

    def __init__(
        self, driver: NodeDriver, pump: Callable[[], None], log: Callable[[str], None]
    ) -> None:
        self._driver = driver
        self._pump = pump
        self._log = log
        self._asked = False
        self._for_good = False
        self._over = trio.Event()
        self._problem = ""

    # --- while the node serves -------------------------------------------------------------------

    async def ask(self, stop: Callable[[], None]) -> str:
        """Leaves for good: gives the vote back, then has the node stop. Returns when that is over:
        an empty text if the node has left, else why it is still a member."""
        if self._asked:
            await self._over.wait()
            return self._problem
        self._asked = True
        problem = decommission_blocker(self._driver.core) or await self._resign_vote()
        if problem:
            self._asked = False
            return problem
        self._for_good = True
        stop()
        await self._over.wait()
        return self._problem

    async def _resign_vote(self) -> str:
        voting = self._driver.voting
        if voting is None or voting.elders:
            return ""  # leaders of older versions wait for the goodbye
        voting.resign()
        self._pump()
        problem = ""

        def decided() -> bool:
            nonlocal problem
            problem = decommission_blocker(self._driver.core)
            return bool(problem) or not voting.counts

        if not await _wait_until(SILENT_SECONDS, decided):
            self._log(f"cluster: leaves as soon as it may: {voting.retained_writes()}")
            if not await _wait_until(VOTE_SECONDS - SILENT_SECONDS, decided):
                problem = voting.retained_writes()
        if problem:
            voting.resign(stays=True)
            self._pump()
            self._log(f"cluster: stays a member: {problem}")
        return problem

    async def removed(self, member: str) -> str:
        """A phrase to add to the answer for an operator who has taken a member out of the ring, if
        the vote of that member still counts: only a majority, that vote included, can take it
        back."""
        voting = self._driver.voting
        if voting is None or await _wait_until(SILENT_SECONDS, lambda: not voting.has_vote(member)):
            return ""
        return (
            "; its vote still counts, as too few of those that vote can be reached to take it "
            "back. Start one of them again with its data; if that is gone, `soma cluster recover` "
            "goes on with what this node has"
        )

    # --- when it has no more clients -------------------------------------------------------------

    async def announce_shutdown(self) -> None:
        """Tells the others that this node stops. It stops being a member, too, if that was asked
        for and the others have all its data."""
        for_good = self._for_good and await self._wait_drained()
        self._driver.leave(for_good)
        self._pump()
        await _wait_until(SUCCESSION_SECONDS, lambda: not self._driver.is_transferring_leadership)
        if for_good:
            await self._wait_vote_removed()
        await trio.sleep(FAREWELL_SECONDS)
        self._pump()
        self._over.set()

    async def _wait_drained(self) -> bool:
        """Waits until the others have all that lies here; False if that takes too long."""
        departure = DepartureDrain(self._driver.core)
        waiting: list[str] = []

        def confirmed() -> bool:
            waiting[:] = departure.waiting_for()
            return not waiting

        if await _wait_until(DRAIN_SECONDS, confirmed):
            return True
        lacking = ", ".join(waiting)
        self._problem = (
            f"it has stopped and is still a member, {lacking} have yet to get what lies here: "
            "start it again, and let it leave when they are well"
        )
        self._log(f"cluster: {self._problem}")
        return False

    async def _wait_vote_removed(self) -> None:
        """Waits until the vote of this node no longer counts: otherwise the others might have no
        majority."""
        voting = self._driver.voting
        if voting is None or not voting.counts:
            return
        since = voting.now
        if not await _wait_until(
            DROPPED_SECONDS, lambda: not voting.counts or voting.dropped(since)
        ):
            self._problem = (
                f"it has stopped, and {voting.retained_writes()}: start it again with its data"
            )
            self._log(f"cluster: {self._problem}")


async def _wait_until(seconds: float, condition: Callable[[], bool]) -> bool:
    """Waits until a condition is true; False if that takes longer than `seconds`."""
    with trio.move_on_after(seconds):
        while True:
            if condition():
                return True
            await trio.sleep(POLL_SECONDS)
    return False

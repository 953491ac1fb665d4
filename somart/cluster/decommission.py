"""Decommissioning: permanently removing a node from its cluster without losing data.

The node first gives up its Raft vote while still serving, so that it can stay if the others would
have no quorum without it. It then drains its clients, hands off its data and announces its
departure.
"""

from collections.abc import Callable

import trio

from .driver import NodeDriver
from .replication.decommission_drain import DepartureDrain, decommission_blocker

VOTE_SECONDS = 60.0
"""How long a node tries to give up its vote before it aborts the decommission."""

REPORT_DELAY_SECONDS = 2.0
"""How long to wait for a vote to be removed before reporting the delay."""

DRAIN_SECONDS = 60.0
"""How long to wait for the handoff before stopping without leaving the cluster."""

FINAL_SEND_SECONDS = 0.1
"""The time allowed for sending the final messages."""

TRANSFER_SECONDS = 1.0
"""The time allowed for a leadership transfer."""


POLL_SECONDS = 0.02


class Decommission:
    """Shuts down or decommissions one node. `pump` makes the bus send the driver's messages."""

    def __init__(
        self, driver: NodeDriver, pump: Callable[[], None], log: Callable[[str], None]
    ) -> None:
        self._driver = driver
        self._pump = pump
        self._log = log
        self._request_lock = trio.Lock()
        self._permanently = False
        """Whether a request has been accepted, so that the shutdown leaves the cluster."""
        self._finished = trio.Event()
        self._problem = ""
        """Once `_finished` is set: why the node could not leave, or "" if it has."""

    # --- while the node is serving ----------------------------------------------------------------

    async def request(self, stop: Callable[[], None]) -> str:
        """Decommission the node: give up its vote, then call `stop`.

        Return "" once the node has left, or the reason why it is still a member.
        """
        # A second request shares the outcome of an accepted one, and tries again after a rejection.
        async with self._request_lock:
            if not self._permanently:
                problem = decommission_blocker(self._driver.core) or await self._resign_vote()
                if problem:
                    return problem
                self._permanently = True
                stop()
        await self._finished.wait()
        return self._problem

    async def _resign_vote(self) -> str:
        """Wait until this node is no longer a voter. Return why it must stay one, or ""."""
        voting = self._driver.voting
        if voting is None:
            return ""
        voting.resign()
        self._pump()
        problem = ""

        def decided() -> bool:
            nonlocal problem
            problem = decommission_blocker(self._driver.core)
            return bool(problem) or not voting.may_be_needed

        if not await _wait_until(REPORT_DELAY_SECONDS, decided):
            self._log(f"cluster: waiting to leave: {voting.why_still_voting()}")
            if not await _wait_until(VOTE_SECONDS - REPORT_DELAY_SECONDS, decided):
                problem = voting.why_still_voting()
        if problem:
            voting.resign(remains_voter=True)
            self._pump()
            self._log(f"warning: cluster: cannot leave: {problem}")
        return problem

    async def removed(self, member: str) -> str:
        """Return a warning to append to the `remove` response if `member` is still a voter.

        Removing a voter takes a quorum of the configuration that still includes it.
        """
        voting = self._driver.voting
        if voting is None:
            return ""
        if await _wait_until(REPORT_DELAY_SECONDS, lambda: not voting.has_vote(member)):
            return ""
        return (
            "; it is still a voter, because too few voters are reachable to remove it. Restart "
            "one of them with its data; if the data is lost, run `soma cluster recover` to "
            "continue with this node's data"
        )

    # --- after clients are drained ----------------------------------------------------------------

    async def announce_shutdown(self) -> None:
        """Tell the peers that this node is stopping.

        It also leaves the cluster if a decommission was requested and the handoff completes.
        """
        permanently = self._permanently and await self._wait_drained()
        self._driver.leave(permanently)
        self._pump()
        await _wait_until(TRANSFER_SECONDS, lambda: not self._driver.is_transferring_leadership)
        await trio.sleep(FINAL_SEND_SECONDS)
        self._pump()
        self._finished.set()

    async def _wait_drained(self) -> bool:
        """Wait until the other members have all of this node's data. Return False on timeout."""
        departure = DepartureDrain(self._driver.core)
        waiting: list[str] = []

        def confirmed() -> bool:
            waiting[:] = departure.waiting_for()
            return not waiting

        if await _wait_until(DRAIN_SECONDS, confirmed):
            return True
        lacking = ", ".join(waiting)
        self._problem = (
            f"it has stopped but is still a member, because {lacking} have not received its data: "
            "restart it, and retry when they are healthy"
        )
        self._log(f"warning: cluster: {self._problem}")
        return False


async def _wait_until(seconds: float, condition: Callable[[], bool]) -> bool:
    """Poll until `condition` holds. Return False after `seconds`."""
    with trio.move_on_after(seconds):
        while True:
            if condition():
                return True
            await trio.sleep(POLL_SECONDS)
    return False

"""Who runs `every` and `after` in cells without consensus: the live node with the lowest id, as
each node sees it (paper 4.1).

In a partition each side has such a node, so both run their schedules; only consensus could prevent
that. An `after` runs once: a node that takes over runs those that are due and that no other has
announced as run.
"""

from __future__ import annotations

from collections.abc import Callable

from .messages import TimerRan


class TimerOwnership:
    """Which timers one node runs. `leader` returns the id of the node that runs them now."""

    def __init__(self, me: str, leader: Callable[[], str]) -> None:
        self.me = me
        self._leader = leader
        self._was = False
        self._due: dict[str, bool] = {}
        self._ran: dict[str, bool] = {}
        self._running: dict[str, bool] = {}

    @property
    def leads(self) -> bool:
        """Whether this node runs `every` blocks now."""
        return self._leader() == self.me

    def after_due(self, timer: str) -> bool:
        """The time of an `after` has come on this node. True: run it, then call `after_ran`."""
        if timer in self._ran or timer in self._running:
            return False
        if not self.leads:
            self._due[timer] = True
            return False
        self._running[timer] = True
        return True

    def has_run(self, timer: str) -> bool:
        """Whether an `after` has run somewhere, or is running here."""
        return timer in self._ran or timer in self._running

    def after_ran(self, timer: str) -> TimerRan:
        """An `after` has run here, successfully or not. Returns the message to send to all
        peers."""
        self._mark_done(timer)
        return TimerRan(timer)

    def heard(self, message: TimerRan) -> None:
        """An `after` has run on another node."""
        self._mark_done(message.timer)

    def _mark_done(self, timer: str) -> None:
        self._ran[timer] = True
        self._due.pop(timer, None)
        self._running.pop(timer, None)

    def announcements(self) -> list[TimerRan]:
        """The messages for a node that has just got a link."""
        return [TimerRan(timer) for timer in self._ran]

    def take_over_timers(self) -> list[str]:
        """To be called when members have changed: the `after` blocks to run now, because this node
        has come to lead. Call `after_ran` for each when it has."""
        leads = self.leads
        changed, self._was = leads and not self._was, leads
        if not changed:
            return []
        found = list(self._due)
        self._due = {}
        self._running.update(dict.fromkeys(found, True))
        return found

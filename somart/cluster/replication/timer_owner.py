"""Ownership of `every` and `after` timers in cells without consensus.

The owner is the live node with the lowest id, in each node's own view (section 4.1 of the Soma
paper). During a partition each side has an owner, so both run their schedules; only consensus could
prevent that. An `after` runs once: a new owner runs those that are due and that no other node has
announced as run.
"""

from collections.abc import Callable

from ...core.protocols.wire.messages import TimerRan


class TimerOwnership:
    """Tracks which timers one node runs. `leader` returns the id of the current owner."""

    def __init__(self, me: str, leader: Callable[[], str]) -> None:
        self.me = me
        self._leader = leader
        self._was_owner = False
        self._due: dict[str, bool] = {}
        self._ran: dict[str, bool] = {}
        self._running: dict[str, bool] = {}

    @property
    def leads(self) -> bool:
        """Whether this node currently runs `every` blocks."""
        return self._leader() == self.me

    def after_due(self, timer: str) -> bool:
        """Record that an `after` block is due. On True, run it and then call `after_ran`."""
        if timer in self._ran or timer in self._running:
            return False
        if not self.leads:
            self._due[timer] = True
            return False
        self._running[timer] = True
        return True

    def has_run(self, timer: str) -> bool:
        """Return whether an `after` block has run on any node or is running here."""
        return timer in self._ran or timer in self._running

    def after_ran(self, timer: str) -> TimerRan:
        """Record that an `after` block ran here, successfully or not.

        Returns the message to broadcast.
        """
        self._mark_done(timer)
        return TimerRan(timer)

    def on_timer_ran(self, message: TimerRan) -> None:
        """Record that an `after` block ran on another node."""
        self._mark_done(message.timer)

    def _mark_done(self, timer: str) -> None:
        self._ran[timer] = True
        self._due.pop(timer, None)
        self._running.pop(timer, None)

    def announcements(self) -> list[TimerRan]:
        """Return the messages to send to a newly connected node."""
        return [TimerRan(timer) for timer in self._ran]

    def take_over_timers(self) -> list[str]:
        """Return the `after` blocks to run now if this node has just become the owner.

        Call this after a membership change, and call `after_ran` when each block has run.
        """
        leads = self.leads
        was_owner, self._was_owner = self._was_owner, leads
        if was_owner or not leads:
            return []
        due = list(self._due)
        self._due = {}
        self._running.update(dict.fromkeys(due, True))
        return due

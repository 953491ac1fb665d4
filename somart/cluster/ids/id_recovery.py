"""Recovery of the id allocator's frontier from other members (design/replicas.md).

After a restart, the allocator's data may be an older copy, or lost. It therefore polls the other
members, which have stored each ceiling that it announced.
"""

from collections.abc import Iterable, Set
from dataclasses import dataclass
from random import Random
from typing import Protocol

from ..timer_queue import WakeupFlag

NOT_REPORTED = -1
"""Stands for the ceiling in a response without one, or if no member has responded."""


class IdTransport(Protocol):
    """The node through which the allocator communicates with other members."""

    me: str
    rng: Random
    wakeup_flag: WakeupFlag

    def wake(self) -> None:
        """Wake the driver to send messages that were queued outside its normal turn."""


class IdWitnesses(Protocol):
    """The members that the allocator polls at startup (`cluster/replication/stale_restore.py`)."""

    recently_started: bool
    """Whether members that have not responded may still do so soon."""

    def others(self) -> Iterable[str]:
        """Return all other members of the ring."""


@dataclass(slots=True)
class PendingIdRequest:
    """An outstanding request for a block, a region or a ceiling."""

    counter: str
    """The counter's name, or empty in a request for a region."""
    peer: str
    deadline: int
    """When the request times out (monotonic clock, ms), or 0 once it is no longer awaited."""
    ceiling: int | None = None
    """If set, the request is not for ids: it announces this ceiling, and the response has the
    peer's previous one.
    """

    @property
    def is_block_request(self) -> bool:
        return self.ceiling is None


class IdRecoveryPoll:
    """The poll responses so far, by counter and member. `lost` means that the allocator has no data
    of its own.
    """

    def __init__(self, counters: Iterable[str], lost: bool) -> None:
        self.lost = lost
        self._reported: dict[str, dict[str, int]] = {name: {} for name in counters}

    @property
    def pending_counters(self) -> tuple[str, ...]:
        """The counters that need more responses."""
        return tuple(self._reported)

    def on_report(self, name: str, member: str, highest_id: int) -> None:
        """Record the highest id that `member` knows may have been allocated."""
        if name in self._reported:
            self._reported[name][member] = highest_id

    def missing(self, name: str, members: Iterable[str]) -> list[str]:
        """Return those of `members` that have not responded yet."""
        reported = self._reported.get(name, {})
        return [member for member in members if member not in reported]

    def highest_known_id(self, name: str, others: Set[str], recently_started: bool) -> int | None:
        """Return the highest id that any member reported, or None until all `others` have
        responded.

        Once `recently_started` is false, an allocator that still has its own data settles for the
        responses it has.
        """
        reported = self._reported[name]
        enough = bool(reported) and not recently_started and not self.lost
        if not enough and not others <= reported.keys():
            return None
        del self._reported[name]
        return max(reported.values(), default=NOT_REPORTED)

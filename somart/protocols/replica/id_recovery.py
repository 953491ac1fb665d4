"""What other members know of the ids that have been given out (decision 017).

The keeper of the ids knows up to where they have been given out. When it starts again, its data may
be an older copy, or lost. Then it asks the other members, who were told each time.
"""

from __future__ import annotations

from collections.abc import Iterable, Set
from dataclasses import dataclass
from random import Random
from typing import Protocol

from ..wire.timer_queue import WakeupFlag

UNKNOWING = -1
"""Stands for the answer of a member whose version of Soma does not say what it knows."""


class IdTransport(Protocol):
    """The node through which the ids talk to other members (`context.py`)."""

    me: str
    rng: Random
    bell: WakeupFlag

    def wake(self) -> None:
        """There is something to send at a time when nobody looks for it."""


class IdWitnesses(Protocol):
    """The members that a keeper asks after a start (`cluster/replication/stale_restore.py`)."""

    retryable: bool
    """Whether members that have not answered yet may still do so soon."""

    def others(self) -> Iterable[str]:
        """All other members of the ring."""


@dataclass(slots=True)
class PendingIdRequest:
    """What the keeper, or a peer that gives a region, has been asked."""

    counter: str
    """Empty: for a region."""
    peer: str
    due: int
    ceiling: int = -1
    """0 or more: the question asks for no ids, but tells the peer this ceiling and asks which one
    it knows."""

    @property
    def is_block_request(self) -> bool:
        return self.ceiling < 0


class IdRecoveryPoll:
    """The answers so far, by counter and member. `lost`: the keeper has no data of its own left."""

    def __init__(self, counters: Iterable[str], lost: bool) -> None:
        self.lost = lost
        self._told: dict[str, dict[str, int]] = {name: {} for name in counters}

    @property
    def open(self) -> tuple[str, ...]:
        """The counters of which not enough is known yet."""
        return tuple(self._told)

    def heard(self, name: str, member: str, passed: int) -> None:
        """A member has said up to where it knows ids to be given out."""
        if name in self._told:
            self._told[name][member] = passed

    def missing(self, name: str, members: Iterable[str]) -> list[str]:
        """Which of these members have not answered yet."""
        told = self._told.get(name, {})
        return [member for member in members if member not in told]

    def highest_known_id(self, name: str, others: Set[str], retryable: bool) -> int | None:
        """The highest id that any member knows of, once all `others` have answered; None before. A
        keeper that has data of its own is content with the members that it reaches once it is no
        longer `retryable`."""
        told = self._told[name]
        enough = bool(told) and not retryable and not self.lost
        if not enough and not others <= told.keys():
            return None
        del self._told[name]
        return max(told.values(), default=UNKNOWING)

"""How many entities of a lifecycle are in each state, and which of them have been there too long.

It is told of every entry that comes and goes, whichever node has written it, so nobody has to read
all entities to know. What is too long, those tell that have left a state before.
"""

from __future__ import annotations

from collections import defaultdict, deque
from collections.abc import Callable, Iterable, Mapping
from itertools import filterfalse, islice
from typing import TYPE_CHECKING, NamedTuple

from ...base import limits

if TYPE_CHECKING:
    from ..table import Key, TableEntry


_SHORT_MS = limits.LATE_LEAST_MS // limits.LATE_FACTOR
"""Stays up to this length hide nobody who is late."""

_SAMPLE = 64
"""Entities of each state whose histories tell, after a start, how long one stays."""

_Long = tuple[int, "Key", int]
"""A longer stay, of whom, and when it ended. Who ended it is asked only when somebody looks: that
costs calls nothing, and by then the history is here, in whatever order rows have come."""


class TypicalDuration(NamedTuple):
    """How long entities stay in a state, in ms: half of them no longer than `median`. One that is
    there for more than `late` is worth a look."""

    median: int
    late: int


class OverdueEntities(NamedTuple):
    """Entities that have been in a state for longer than usual: how many (no more are counted than
    `limits.LATE_COUNTED`), and those that came first, with the time (ms since the epoch)."""

    number: int
    oldest: list[tuple[Key, int]]


class StateCounts:
    """Counts the entries of one machine's table. Entities in `final` states stay there for good.
    The table knows nobody who has never moved: see `InitialStateTracker`."""

    def __init__(
        self,
        initial: str,
        states: Iterable[str],
        final: frozenset[str],
        by_hand: Callable[[Key, int], bool] = lambda key, at: False,
    ) -> None:
        self.counts = dict.fromkeys(states, 0)
        self._initial = initial
        self._unmoved: dict[Key, bool] = {}
        self._final = final
        self._waiting: dict[str, dict[Key, int]] = {}
        """Since when entities are in states that they will leave, in the order of their coming."""
        self._mixed: dict[str, bool] = {}
        """The states where somebody has come who had been there for longer."""
        self._stays: dict[str, deque[int | _Long]] = {}
        self._by_hand = by_hand
        """Whether a person moved an entity at a time: how long it had been stuck is not usual."""
        self._newest: dict[str, deque[Key]] = defaultdict(lambda: deque(maxlen=_SAMPLE))
        """Those that were loaded last in each state, or have come to it as their first."""
        self.learnt = False
        """Whether histories have been asked how long entities stay, and need not be again."""

    def clear(self) -> None:
        """All entries are about to be read anew."""
        self.counts = dict.fromkeys(self.counts, 0)
        self._waiting.clear()
        self._mixed.clear()
        self._unmoved.clear()

    def reset_initial(self) -> None:
        """Nobody knows any more who has not moved yet."""
        unmoved, self._unmoved = self._unmoved, {}
        self.counts[self._initial] -= len(unmoved)
        if waiting := self._waiting.get(self._initial):
            left = {key: since for key, since in waiting.items() if key not in unmoved}
            self._waiting[self._initial] = left

    def loaded(self, rows: Mapping[Key, TableEntry]) -> None:
        """These entries have been read."""
        for key, entry in rows.items():
            self.changed(key, None, entry)

    def changed(self, key: Key, old: TableEntry | None, new: TableEntry | None) -> None:
        """An entry has come, gone, or taken the place of another."""
        if old is not None:
            self._left(key, old.value, new)
        elif new is not None:
            self._newest[new.value].append(key)
            if key in self._unmoved:
                self.remove_initial(key, new)
        if new is None:
            return
        state = new.value
        self.counts[state] = self.counts.get(state, 0) + 1
        if state in self._final or not new.written:
            return
        waiting = self._waiting.get(state)
        if waiting is None:
            waiting = self._waiting[state] = {}
        elif waiting and new.written < next(reversed(waiting.values())) - limits.MIXED_MS:
            self._mixed[state] = True
        waiting[key] = new.written

    def came(self, keys: list[Key], now: int) -> None:
        """These entities are there, and have not moved yet."""
        self._unmoved.update(dict.fromkeys(keys, True))
        self.counts[self._initial] += len(keys)
        if self._initial not in self._final:
            self._waiting.setdefault(self._initial, {}).update(dict.fromkeys(keys, now))

    def is_new(self, key: Key) -> bool:
        """Whether an entity is there and has not moved yet."""
        return key in self._unmoved

    def remove_initial(self, key: Key, new: TableEntry | None = None) -> None:
        """An entity that had not moved is gone, or moves."""
        if self._unmoved.pop(key, False):
            self._left(key, self._initial, new)

    def _left(self, key: Key, state: str, new: TableEntry | None) -> None:
        self.counts[state] -= 1
        since = self._waiting[state].pop(key, 0) if state in self._waiting else 0
        if since and new is not None and new.written > since:
            stay = new.written - since
            stays = self._stays.get(state)
            if stays is None:
                stays = self._stays[state] = deque(maxlen=limits.STAYS_KNOWN)
            stays.append(stay if stay <= _SHORT_MS else (stay, key, new.written))

    def sample(self) -> set[Key]:
        """Some of the youngest entities of each state, however many are stuck in one of them."""
        return {key for keys in self._newest.values() for key in keys}

    def learn(self, state: str, stays: Iterable[int]) -> None:
        """Takes these for what is usual, unless enough have left the state since the start."""
        if self.usual(state) is None:
            self._stays[state] = deque(stays, maxlen=limits.STAYS_KNOWN)

    def usual(self, state: str) -> TypicalDuration | None:
        """How long entities stay there; None as long as too few have left."""
        stays = _without_outliers(sorted(self._automatic_durations(state)))
        if len(stays) < limits.STAYS_LEAST:
            return None
        return TypicalDuration(stays[len(stays) // 2], _overdue_threshold(stays))

    def _automatic_durations(self, state: str) -> list[int]:
        """The last stays in a state; those that a person has ended are forgotten."""
        stays = self._stays.get(state, ())
        found = [
            stay if isinstance(stay, int) else stay[0]
            for stay in stays
            if isinstance(stay, int) or not self._by_hand(stay[1], stay[2])
        ]
        if len(found) < len(stays):  # they may have taken the place of all others
            self.learnt = False
        self._stays[state] = deque(found, maxlen=limits.STAYS_KNOWN)
        return found

    def oldest(self, state: str) -> tuple[Key, int] | None:
        """Who has been in a state for longest, and since when."""
        return next(iter(self._in_order(state).items()), None)

    def late(self, state: str, before: int) -> OverdueEntities:
        """Those that came to a state before a time."""
        found: list[tuple[Key, int]] = []
        count = 0
        for key, since in islice(self._in_order(state).items(), limits.LATE_COUNTED):
            if since >= before:
                break
            count += 1
            if len(found) < limits.LATE_SHOWN:
                found.append((key, since))
        return OverdueEntities(count, found)

    def _in_order(self, state: str) -> dict[Key, int]:
        waiting = self._waiting.get(state, {})
        if self._mixed.pop(state, False):
            keys = sorted(waiting, key=waiting.__getitem__)  # much sooner than pairs are
            waiting = self._waiting[state] = {key: waiting[key] for key in keys}
        return waiting


def _overdue_threshold(stays: list[int]) -> int:
    """When an entity is late, by these stays in ascending order."""
    return max(stays[(len(stays) * 19) // 20] * limits.LATE_FACTOR, limits.LATE_LEAST_MS)


def _without_outliers(stays: list[int]) -> list[int]:
    """A few that were late themselves, and have gone on at last, must not hide those that still
    are. When there are more of them, that is how long it takes."""
    for few in range(limits.STAYS_LEAST - 1, 0, -1):
        others = stays[:-few]
        if len(others) >= limits.STAYS_LEAST and stays[-few] > _overdue_threshold(others):
            return others
    return stays


class InitialStateTracker:
    """Tells a census of entities that are in memory and have not moved yet: they are in the initial
    state, and no transition says so."""

    def __init__(
        self, state_counts: StateCounts, moved: Callable[[Key], bool], clock: Callable[[], int]
    ) -> None:
        self._state_counts = state_counts
        self._moved = moved
        self._clock = clock

    def clear(self) -> None:
        """What is read anew comes again; what has gone to disk is not counted."""
        self._state_counts.reset_initial()

    def loaded(self, rows: Mapping[Key, TableEntry]) -> None:
        """These entries of the slot have been read."""
        if keys := [key for key in filterfalse(self._moved, rows) if key[:2] != "__"]:
            self._state_counts.came(keys, self._clock())

    def changed(self, key: Key, old: TableEntry | None, new: TableEntry | None) -> None:
        """An entry of the slot has come, gone, or taken the place of another."""
        if new is None:
            self._state_counts.remove_initial(key)
        elif old is None and key[:2] != "__" and not self._moved(key):
            self._state_counts.came([key], self._clock())

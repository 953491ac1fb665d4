"""The number of entities in each state of a state machine, and which of them are overdue.

The counts are updated on every change, whichever node wrote it, so no query has to scan all
entities. The overdue threshold is derived from the entities that have already left a state.
"""

from collections import defaultdict, deque
from collections.abc import Callable, Iterable, Mapping
from itertools import filterfalse, islice

from ...base import limits
from ...storage.entities import OverdueEntities, TypicalDuration
lazy from ...storage.rows import Key, TableEntry

_SHORT_MS = limits.LATE_LEAST_MS // limits.LATE_FACTOR
"""Durations up to this length cannot raise the overdue threshold."""

SAMPLE = 64
"""The number of entities per state whose histories seed the typical durations after a start."""

_Long = tuple[int, "Key", int]
"""A long duration, with its entity and end time. Whether it was ended manually is checked only when
queried: this costs calls nothing, and by then the history has arrived, whatever the order of rows.
"""


class StateCounts:
    """Counts the entries of a state machine's table by state. Entities never leave `final` states.

    The table has no rows for entities without a transition; see `InitialStateTracker`.
    """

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
        """For each non-final state, when each entity entered it, in order of arrival."""
        self._mixed: dict[str, bool] = {}
        """The states whose `_waiting` entries are out of order."""
        self._durations: dict[str, deque[int | _Long]] = {}
        self._by_hand = by_hand
        """Returns whether a transition was manual, in which case its duration is not typical."""
        self._newest: dict[str, deque[Key]] = defaultdict(lambda: deque(maxlen=SAMPLE))
        """For each state, the entities most recently loaded or first seen in it."""
        self.learnt = False
        """Whether typical durations have been seeded from histories and need no reseeding."""

    def clear(self) -> None:
        """Reset the counts before all entries are reloaded."""
        self.counts = dict.fromkeys(self.counts, 0)
        self._waiting.clear()
        self._mixed.clear()
        self._unmoved.clear()

    def reset_initial(self) -> None:
        """Stop counting the entities that have not made a transition yet."""
        unmoved, self._unmoved = self._unmoved, {}
        self.counts[self._initial] -= len(unmoved)
        if waiting := self._waiting.get(self._initial):
            left = {key: since for key, since in waiting.items() if key not in unmoved}
            self._waiting[self._initial] = left

    def loaded(self, rows: Mapping[Key, TableEntry]) -> None:
        """Count entries that have been loaded."""
        for key, entry in rows.items():
            self.changed(key, None, entry)

    def changed(self, key: Key, old: TableEntry | None, new: TableEntry | None) -> None:
        """Update the counts for an inserted, deleted or replaced entry."""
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
        """Count entities that exist but have not made a transition yet."""
        self._unmoved.update(dict.fromkeys(keys, True))
        self.counts[self._initial] += len(keys)
        if self._initial not in self._final:
            self._waiting.setdefault(self._initial, {}).update(dict.fromkeys(keys, now))

    def is_new(self, key: Key) -> bool:
        """Return whether an entity exists but has not made a transition yet."""
        return key in self._unmoved

    def remove_initial(self, key: Key, new: TableEntry | None = None) -> None:
        """Uncount an entity in the initial state that was deleted or made its first transition."""
        if self._unmoved.pop(key, False):
            self._left(key, self._initial, new)

    def _left(self, key: Key, state: str, new: TableEntry | None) -> None:
        self.counts[state] -= 1
        since = self._waiting[state].pop(key, 0) if state in self._waiting else 0
        if since and new is not None and new.written > since:
            stay = new.written - since
            durations = self._durations.get(state)
            if durations is None:
                durations = self._durations[state] = deque(maxlen=limits.STATE_DURATION_SAMPLES)
            durations.append(stay if stay <= _SHORT_MS else (stay, key, new.written))

    def sample(self) -> set[Key]:
        """Return some of the newest entities of each state, however many are stuck in any one."""
        return {*keys for keys in self._newest.values()}

    def learn(self, state: str, samples: Iterable[int]) -> None:
        """Seed a state's typical durations, unless enough have been observed since the start."""
        if self.usual(state) is None:
            self._durations[state] = deque(samples, maxlen=limits.STATE_DURATION_SAMPLES)

    def usual(self, state: str) -> TypicalDuration | None:
        """Return the typical time in a state, or None while too few entities have left it."""
        return typical_duration(self._automatic_durations(state))

    def _automatic_durations(self, state: str) -> list[int]:
        """Return a state's recent durations, discarding those ended by a manual transition."""
        durations = self._durations.get(state, ())
        found = [
            stay if isinstance(stay, int) else stay[0]
            for stay in durations
            if isinstance(stay, int) or not self._by_hand(stay[1], stay[2])
        ]
        if len(found) < len(durations):  # they may have displaced all the others
            self.learnt = False
        self._durations[state] = deque(found, maxlen=limits.STATE_DURATION_SAMPLES)
        return found

    def oldest(self, state: str) -> tuple[Key, int] | None:
        """Return the entity that has been in a state the longest, and when it entered."""
        return next(iter(self._in_order(state).items()), None)

    def late(self, state: str, before: int) -> OverdueEntities:
        """Return the entities that entered `state` before the time `before`."""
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
            keys = sorted(waiting, key=waiting.__getitem__)  # much faster than sorting pairs
            waiting = self._waiting[state] = {key: waiting[key] for key in keys}
        return waiting


def typical_duration(durations: Iterable[int]) -> TypicalDuration | None:
    """Return the typical one of the times spent in a state, or None if there are too few."""
    samples = _without_outliers(sorted(durations))
    if len(samples) < limits.STATE_DURATION_SAMPLES_MIN:
        return None
    return TypicalDuration(samples[len(samples) // 2], _overdue_threshold(samples))


def _overdue_threshold(samples: list[int]) -> int:
    """Return the duration after which an entity is overdue. `samples` must be sorted."""
    return max(samples[(len(samples) * 19) // 20] * limits.LATE_FACTOR, limits.LATE_LEAST_MS)


def _without_outliers(samples: list[int]) -> list[int]:
    """Drop the few longest durations if they were overdue themselves.

    They would otherwise hide entities that are still overdue. If there are more than a few, they
    count as typical.
    """
    for few in range(limits.STATE_DURATION_SAMPLES_MIN - 1, 0, -1):
        others = samples[:-few]
        if len(others) >= limits.STATE_DURATION_SAMPLES_MIN and samples[-few] > _overdue_threshold(
            others
        ):
            return others
    return samples


class InitialStateTracker:
    """Reports in-memory entities without a transition to `StateCounts`.

    They are in the initial state, but no row of the state table says so.
    """

    def __init__(
        self, state_counts: StateCounts, moved: Callable[[Key], bool], clock: Callable[[], int]
    ) -> None:
        self._state_counts = state_counts
        self._moved = moved
        self._clock = clock

    def clear(self) -> None:
        """Reset the count. Reloaded entities are counted again; those moved to disk are not."""
        self._state_counts.reset_initial()

    def loaded(self, rows: Mapping[Key, TableEntry]) -> None:
        """Count slot entries that have been loaded."""
        if keys := [key for key in filterfalse(self._moved, rows) if key[:2] != "__"]:
            self._state_counts.came(keys, self._clock())

    def changed(self, key: Key, old: TableEntry | None, new: TableEntry | None) -> None:
        """Update the count for an inserted, deleted or replaced slot entry."""
        if new is None:
            self._state_counts.remove_initial(key)
        elif old is None and key[:2] != "__" and not self._moved(key):
            self._state_counts.came([key], self._clock())

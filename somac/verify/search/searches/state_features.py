"""Abstract features of states, by which a guided search recognizes progress.

A feature is a coarse statement such as "an order is paid" or "`used` equals `limit`".
A set of features is a bit mask. Each feature has three bits, for one, two and more occurrences.
"""

from collections.abc import Collection, Hashable, Iterable, Iterator
from decimal import Decimal
from itertools import combinations

from somart.core.std.times.dates import time_between
from somart.core.values import Variant

from ..inputs.related_times import is_time
from ..model.program_state import ModelWorld, State, TableRow, is_bookkeeping
from ..model.slicing import slot_of_table

DEPTH_MAX = 2
"""Maximum nesting of the fields that have features."""
RELATED_MAX = 6
"""Maximum number of numeric fields of a record that are compared with each other."""
EXACT_MAX = 16
"""The largest number that is a feature of its own, if its key is a literal of the program."""
_NUMBERS = (int, float, Decimal)


def bits_of(mask: int) -> Iterator[int]:
    """Yield the features in a set."""
    while mask:
        bit = mask & -mask
        mask ^= bit
        yield bit


class FeatureMap:
    """The features, and the pairs of them, that a search has seen."""

    def __init__(
        self, world: ModelWorld, literals: Collection[str], periods: Collection[int] = ()
    ) -> None:
        self._world = world
        self._periods = periods
        self._literals = literals
        self._bits: dict[Hashable, int] = {}
        self._of_facts: dict[int, int] = {}
        self._of_slots: dict[str, int] = {}
        self._partners: dict[tuple[Hashable, int], int] = {}

    def bit(self, feature: Hashable) -> int:
        """Return the mask of one feature."""
        return self._bits.setdefault(feature, 1 << 3 * len(self._bits))

    def of(self, state: State) -> int:
        """Return the features of a state."""
        once = twice = more = 0
        for number in state:
            mask = self._of_facts.get(number)
            if mask is None:
                fact = self._world.facts[number]
                mask = self._of_facts[number] = sum(
                    {self.bit(feature) for feature in self._of_fact(fact)}
                )
                slot = slot_of_table(fact.table.name)
                self._of_slots[slot] = self._of_slots.get(slot, 0) | mask
            # Count each feature up to three, for all features at once.
            more |= twice & mask
            twice |= once & mask
            once |= mask
        return once | twice << 1 | more << 2

    def of_slots(self, slots: Iterable[str]) -> int:
        """Return the features that have occurred in these slots."""
        return sum(self._of_slots.get(slot, 0) for slot in slots)

    def is_new(self, mask: int, changed: int, group: Hashable) -> bool:
        """Record a state's features, of which a step has added `changed`.

        Return whether two of them occur together for the first time in this `group` of states.
        """
        has_new_pair = False
        for bit in bits_of(changed):
            partners = self._partners.get((group, bit), 0)
            if mask & ~partners:
                self._partners[group, bit] = partners | mask
                has_new_pair = True
        return has_new_pair

    def _of_fact(self, fact: TableRow) -> Iterator[Hashable]:
        """Yield the features of one stored row."""
        name = fact.table.name
        value = fact.entry.value
        if name.endswith(".#outbox"):
            yield name, value["handler"], value["stage"], value["stopped"], value["cancelled"]
        elif ".#machine." in name and type(value) is str:
            yield name, value
        elif fact.key in self._literals and type(value) is int and abs(value) <= EXACT_MAX:
            yield name, fact.key, value
        elif fact.table is self._world.clock:
            yield name, fact.key
        elif not is_bookkeeping(fact.table):
            yield name
            yield from self._of_value((name,), value)

    def _of_value(self, path: tuple[str, ...], value: object) -> Iterator[Hashable]:
        """Yield the features of a value: signs, sizes, variants, and how its fields compare."""
        if isinstance(value, dict):
            fields = value.items() if len(path) <= DEPTH_MAX else ()
            for name, inner in fields:
                yield from self._of_value((*path, name), inner)
            numbers = [(name, inner) for name, inner in fields if type(inner) in _NUMBERS]
            for (first, left), (second, right) in combinations(numbers[:RELATED_MAX], 2):
                yield path, first, second, (left > right) - (left < right)
            times = [(name, inner) for name, inner in fields if is_time(inner)]
            for (first, start), (second, end) in combinations(times[:RELATED_MAX], 2):
                period = time_between(start, end)
                yield path, first, second, period > 0, period if period in self._periods else None
        elif isinstance(value, list):
            yield path, "items", min(len(value), 3)
        elif isinstance(value, Variant):
            yield path, value.name
        elif value is None or isinstance(value, bool):
            yield path, repr(value)
        elif isinstance(value, _NUMBERS):
            # The classes are negative, zero, up to 1, and larger.
            yield path, (value > 0) - (value < 0) + (value > 1)
        else:
            yield path, value if value in self._literals else ""

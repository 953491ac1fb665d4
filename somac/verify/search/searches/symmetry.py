"""Symmetry reduction over entity ids: whatever can happen to `a` can happen to `b`.

Of two states that differ only by a swap of ids, one is enough. This is sound only if the program
neither names an id nor orders ids. If it might, no reduction is applied.

For example, `{stock["a"] = 1}` and `{stock["b"] = 1}` are explored once. Ids are swapped as whole
words, also inside strings such as "a/b".
"""

import re
from collections.abc import Collection, Sequence
from itertools import combinations
from typing import Any

from somart.core.storage.rows import TableEntry
from somart.core.values import Variant

from ....frontend import nodes as n
from ....frontend.catalogue.builtins import builtins_marked
from ....frontend.program import Program
from ....resolve import resolve
from ....resolve.annotations.slot_annotations import slot_annotations
from ..model.input_values import IDS
from ..model.program_state import ModelWorld, State

_ORDERING = builtins_marked("orders") | {"keys", "values", "list", "items", "char_at"}
"""Functions that may distinguish ids by their order or their characters."""
_WORD = re.compile(r"[^\W_]+")
_OF_THE_RUNTIME = frozenset(
    {"machine", "ran", "state", "args", "call", "handler", "answer", "stage", "pause", "cancelled"}
)
"""Words that the runtime writes in timer and job rows."""
NO_FACT = -1
"""The image of a fact that cannot be swapped. No reachable state contains it."""


def interchangeable(program: Program, ids: Collection[str]) -> bool:
    """Return whether the program is symmetric in its ids. `ids` are the names that hold ids."""
    for cell in program.all_cells:
        if cell.kind == "test":
            continue
        for node in resolve(program).written(cell):
            match node:
                case n.Str(value) if value in IDS:
                    return False
                case n.Method(_, name, _) | n.Call(name, _) if name in _ORDERING:
                    return False
                case n.For() | n.Each():
                    return False
                case n.Binary(op, n.Name(), n.Name()) if op in ("<", "<=", ">", ">="):
                    return False
                case n.Binary("<" | "<=" | ">" | ">=", left, right) if any(
                    isinstance(side, n.Name | n.Field) and side.name in ids
                    for side in (left, right)
                ):
                    return False
                case n.Slot():
                    annotations = slot_annotations(program, node)
                    if annotations.evicts or annotations.has_capacity:
                        return False
    return True


def words_of(program: Program) -> frozenset[str]:
    """Return all words in the program's source, which are known not to be derived from an id."""
    return frozenset(*_WORD.findall(source.text) for source in program.sources)


def id_swaps(world: ModelWorld, ids: Sequence[str], words: frozenset[str]) -> tuple[IdSwap, ...]:
    """Return a swap for each pair of ids."""
    return tuple(IdSwap(world, first, second, words) for first, second in combinations(ids, 2))


class _NotSymmetric(Exception):
    """A value may contain an id that cannot be isolated, as in `"user" + id`."""


class IdSwap:
    """A permutation of states that exchanges two ids."""

    def __init__(self, world: ModelWorld, first: str, second: str, words: frozenset[str]) -> None:
        self._world = world
        self._swapped = {first: second, second: first}
        self._letters = frozenset(first + second + (first + second).upper())
        self._words = words | _OF_THE_RUNTIME
        self._known: dict[int, int] = {}

    def of(self, state: State) -> State:
        """Return `state` with the ids exchanged, or an unreachable state if that is impossible."""
        known = self._known
        return frozenset(
            [known[number] if number in known else self._swap_fact(number) for number in state]
        )

    def _swap_fact(self, number: int) -> int:
        """Return and cache the fact with the ids exchanged, or `NO_FACT` if that is impossible."""
        table, key, entry = self._world.facts[number]
        try:
            other = TableEntry(self._swap(entry.value), entry.written, entry.expires)
            swapped = self._world.intern(table, self._swap(key), other)
        except _NotSymmetric:
            swapped = NO_FACT
        self._known[number] = swapped
        return swapped

    def _swap(self, value: Any) -> Any:
        """Return a value with the ids exchanged. Raises _NotSymmetric."""
        if value.__class__ is str:
            return _WORD.sub(self._swap_word, value)
        if value.__class__ is list:
            return [self._swap(item) for item in value]
        if value.__class__ is dict:
            return {self._swap(key): self._swap(item) for key, item in value.items()}
        if value.__class__ is Variant:
            items = None if value.items is None else tuple(map(self._swap, value.items))
            return Variant(value.type_name, value.name, items, self._swap(value.fields))
        if value is None or isinstance(value, int | float):
            return value
        raise _NotSymmetric

    def _swap_word(self, match: re.Match[str]) -> str:
        """Return a word with the ids exchanged. Raise _NotSymmetric if it may be built from one."""
        word = match[0]
        if word in self._swapped:
            return self._swapped[word]
        if word in self._words or self._letters.isdisjoint(word):
            return word
        raise _NotSymmetric

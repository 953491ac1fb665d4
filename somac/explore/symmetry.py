"""Symmetry reduction over entity ids: whatever can happen to `a` can happen to `b`.

Of two states that differ only by a swap of ids, one is enough. This is sound only if the program
neither names an id nor orders ids. If it might, no reduction is applied.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Sequence
from itertools import combinations
from typing import Any

from somart.core.storage.rows import TableEntry
from somart.core.values import Variant

from ..frontend import nodes as n
from ..frontend.program import Program
from ..resolve import resolve
from .input_values import IDS
from .program_state import ModelWorld, State

_ORDER = frozenset({"keys", "values", "list", "entries", "items", "enumerate", "sort", "sort_by"})
_POSITIONAL = frozenset(
    {
        "first",
        "last",
        "nth",
        "top",
        "take",
        "drop",
        "slice",
        "bottom",
        "reverse",
        "reduce",
        "index_of",
    }
)
_RANK = frozenset({"min", "max", "min_by", "max_by", "random"})
_LETTERS = frozenset({"len", "substring", "char_at", "join", "to_json", "hmac", "md5", "sha1"})
_ORDERING = _ORDER | _POSITIONAL | _RANK | _LETTERS | {"sha256", "sha512", "uuid"}
"""Functions that may distinguish ids by their order or their characters."""
_WORD = re.compile(r"[^\W_]+")
_OF_THE_RUNTIME = frozenset(
    {"machine", "ran", "state", "args", "call", "handler", "answer", "stage", "pause", "cancelled"}
)
"""Words that the runtime writes in timer and job rows."""
NO_FACT = -1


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
                case n.Property("evict" | "capacity", _):
                    return False
    return True


def words_of(program: Program) -> frozenset[str]:
    """Return all words in the program's source, which are known not to be derived from an id."""
    return frozenset(word for source in program.sources for word in _WORD.findall(source.text))


def id_swaps(world: ModelWorld, ids: Sequence[str], words: frozenset[str]) -> tuple[IdSwap, ...]:
    """Return a swap for each pair of ids."""
    return tuple(IdSwap(world, one, other, words) for one, other in combinations(ids, 2))


class _NotSymmetric(Exception):
    """A value may contain an id that cannot be isolated, as in `"user" + id`."""


class IdSwap:
    """A permutation of states that exchanges two ids."""

    def __init__(self, world: ModelWorld, one: str, other: str, words: frozenset[str]) -> None:
        self._world = world
        self._swapped = {one: other, other: one}
        self._letters = frozenset(one + other + (one + other).upper())
        self._words = words | _OF_THE_RUNTIME
        self._known: dict[int, int] = {}

    def of(self, state: State) -> State:
        """Return `state` with the ids exchanged, or an unreachable state if that is impossible."""
        known = self._known
        return frozenset([known[one] if one in known else self._swap_fact(one) for one in state])

    def _swap_fact(self, number: int) -> int:
        table, key, entry = self._world.facts[number]
        try:
            other = TableEntry(self._swap(entry.value), entry.written, entry.expires)
            found = self._world.number(table, self._swap(key), other)
        except _NotSymmetric:
            found = NO_FACT
        self._known[number] = found
        return found

    def _swap(self, value: Any) -> Any:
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

    def _swap_word(self, found: re.Match[str]) -> str:
        word = found[0]
        if word in self._swapped:
            return self._swapped[word]
        if word in self._words or self._letters.isdisjoint(word):
            return word
        raise _NotSymmetric

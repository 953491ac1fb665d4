"""Finds what handlers always do to the fields of a row, so that an operator's edit does it too.

    tickets.set(ticket.id, ticket)                    `id` is the key
    users.set(id, { email: lowercase(email) })        `email` is in lower case

A write that copies a field from a stored row says nothing about it.
"""

from collections.abc import Iterator
from itertools import islice
from typing import NamedTuple

from somart.core.model.stored_types import WHOLE_KEY

from ..flow.terms import Origin, Path
from ..flow.texts import Piece
from ..frontend import nodes as n
from ..frontend.expansion.builtin_types import tuple_key
from ..frontend.program import Program, sections
from ..resolve.code.bodies import Body
from ..resolve.code.effects import effects_of
from ..resolve.stored.stored_names import stored_names
from .written_values import MAX_CALLS, Calls, is_normalizer, is_served, written_values

_MOST_CALLERS = 20
"""How many ways to one write are followed."""
_SCALARS = ("String", "Int", "BigInt", "UUID", "Date")


class _Written(NamedTuple):
    """What a value may be made of, and the `normalizers` on its way."""

    makers: frozenset[Piece]
    normalizers: frozenset[str]
    is_input: bool
    """Whether it may be neither empty nor the same field of a stored row."""


def field_habits(program: Program) -> dict[str, dict[str, object]]:
    """Return the `key_fields` and the `normalized_fields` of `StorageFacts`."""
    facts: dict[str, dict[str, object]] = {"key_fields": {}, "normalized_fields": {}}
    for cell in program.live:
        for slot in (*memory.slots for memory in sections(cell, n.Memory)):
            writes, table = _Writes(program, slot), stored_names(program).of(cell, slot)
            for fact, fields in zip(facts.values(), writes.habits(), strict=True):
                if fields:
                    fact[table] = fields
    return facts


class _Writes:
    """Each `set` on a slot, once for each chain of calls that leads to it."""

    def __init__(self, program: Program, slot: n.Slot) -> None:
        self._program, self._slot, self._effects = program, slot, effects_of(program)
        self._writes = [
            (calls, write)
            for write in self._effects.on_slot(slot)
            if write.name == "set" and len(write.args) == 2 and is_served(program, write.body)
            for calls in islice(self._chains(write.body, ()), _MOST_CALLERS)
        ]

    def _chains(self, entry: Body, calls: Calls) -> Iterator[Calls]:
        edges = [
            x for x in self._effects.graph.callers(entry) if is_served(self._program, x.caller)
        ]
        if not edges or len(calls) == MAX_CALLS or (entry.handler and entry.handler.routes):
            yield calls
        else:
            for edge in edges:
                yield from self._chains(edge.caller, (edge, *calls))

    def habits(self) -> tuple[dict[str, int], dict[str, list[str]]]:
        """Return the position of each field in the key, and the normalizers of fields and keys."""
        types = self._slot.type.args  # a plain `Map` has none
        keys = {WHOLE_KEY: self._written(0, ())}
        if tuple_key(self._slot):
            keys = {at: self._written(0, (at,)) for at in range(len(types[0].args))}
        # Only insertions need to normalize a key, so one write that does is enough.
        normalized = {str(at): {*x.normalizers for x in parts} for at, parts in keys.items()}
        positions = {}
        record = self._program.records.get(types[-1].name) if types else None
        fields = record.fields if record else ()
        for field in (field for field in fields if field.type.name in _SCALARS):
            values = self._written(1, (field.name,))
            if in_key := [at for at, parts in keys.items() if _is_key(values, parts)]:
                positions[field.name] = in_key[0]
            applied = [set(value.normalizers) for value in values if value.is_input]
            normalized[field.name] = set.intersection(*applied) if applied else set()
        return positions, {name: sorted(names) for name, names in normalized.items() if names}

    def _written(self, argument: int, path: Path) -> list[_Written]:
        """Return a part of the key or of the row, for each of the writes."""
        written = []
        for calls, write in self._writes:
            pieces = written_values(self._program).pieces(
                calls, write.body, write.args[argument], path
            )
            steps = [x for x in pieces if isinstance(x, Origin) and is_normalizer(x)]
            makers = frozenset(x for x in pieces if x not in steps and not isinstance(x, str))
            normalizers = frozenset(step.mark.builtin for step in steps) - {"to_string"}
            is_input = bool(steps) or any(self._is_input(piece, path) for piece in pieces)
            written.append(_Written(makers, normalizers, is_input))
        return written

    def _is_input(self, piece: Piece, path: Path) -> bool:
        if not isinstance(piece, Origin):
            return True
        node, read = piece.mark.node, self._effects.at(piece.mark.body, piece.mark.node)
        is_stored = bool(read and read.slot and read.slot[1] is self._slot)
        is_empty = isinstance(node, n.Unit) or (isinstance(node, n.Str) and not node.value)
        return not (is_empty or (is_stored and piece.path[-1:] == path[-1:]))


def _is_key(values: list[_Written], keys: list[_Written]) -> bool:
    """Return whether some write takes a field from a part of the key, and none gives it another."""
    is_taken = False
    for value, key in zip(values, keys, strict=True):
        is_same = bool(value.makers & key.makers) and value.normalizers == key.normalizers
        if value.is_input and not is_same:
            return False
        is_taken |= is_same
    return is_taken

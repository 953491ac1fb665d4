"""Finds what handlers always do to the fields of a row, so that an operator's edit does it too.

    tickets.set(ticket.id, ticket)                    `id` is the key
    users.set(id, { email: lowercase(email) })        `email` is in lower case

A write that copies a field from a stored row says nothing about it.
"""

from collections.abc import Iterator
from itertools import islice
from typing import NamedTuple

from somart.core.model.stored_types import NORMALIZERS, WHOLE_KEY

from ...frontend import nodes as n
from ...frontend.program import Program, sections
from ..code.bodies import Body
from ..code.callgraph import CallEdge
from ..code.effects import Operation, effects_of
from ..stored.stored_names import stored_names
from .value_origins import MAX_CALLS, Frame, Path, is_served, origins

_MOST_CALLERS = 20
"""How many ways to one write are followed."""
_SCALARS = ("String", "Int", "BigInt", "UUID", "Date")


class _Source(NamedTuple):
    """What a value is made of, whatever variables it passes, and the `normalizers` on its way."""

    identity: object
    normalizers: frozenset[str]
    is_input: bool
    """Whether it is neither a literal nor the same field of a stored row."""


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
            (frame, write)
            for write in self._effects.on_slot(slot)
            if write.name == "set" and len(write.args) == 2 and is_served(program, write.body)
            for frame in islice(self._frames(write.body, ()), _MOST_CALLERS)
        ]

    def _frames(self, entry: Body, calls: tuple[CallEdge, ...]) -> Iterator[Frame]:
        edges = [
            x for x in self._effects.graph.callers(entry) if is_served(self._program, x.caller)
        ]
        if not edges or len(calls) == MAX_CALLS or (entry.handler and entry.handler.routes):
            frame = Frame(entry)
            for call in calls:
                frame = frame.calling(call.callee, call.args)
            yield frame
        else:
            for edge in edges:
                yield from self._frames(edge.caller, (edge, *calls))

    def habits(self) -> tuple[dict[str, int], dict[str, list[str]]]:
        """Return the position of each field in the key, and the normalizers of fields and keys."""
        keys = [self._key_parts(frame, write) for frame, write in self._writes]
        positions, normalized = {}, dict[str, set[str]]()
        for position, sources in (*key.items() for key in keys):
            # Only insertions need to normalize a key, so one write that does is enough.
            normalized.setdefault(str(position), set()).update(*(x.normalizers for x in sources))
        types = self._slot.type.args  # a plain `Map` has none
        record = self._program.records.get(types[-1].name) if keys and types else None
        fields = record.fields if record else ()
        for field in fields:
            if field.type.name not in _SCALARS:
                continue
            values = [set(self._sources(x, y.args[1], (field.name,))) for x, y in self._writes]
            if (at := _position_in_key(values, keys)) is not None:
                positions[field.name] = at
            inputs = [[x.normalizers for x in sources if x.is_input] for sources in values]
            applied = [set[str]().union(*each) for each in inputs if each]
            normalized[field.name] = set.intersection(*applied) if applied else set()
        return positions, {name: sorted(names) for name, names in normalized.items() if names}

    def _key_parts(self, frame: Frame, write: Operation) -> dict[int, set[_Source]]:
        key = write.args[0]
        for origin in islice(origins(self._program, frame, key), 1):
            if isinstance(origin.node, n.ListLit) and origin.node.is_tuple:
                parts = enumerate(origin.node.items)
                return {at: set(self._sources(origin.frame, part)) for at, part in parts}
        return {WHOLE_KEY: set(self._sources(frame, key))}

    def _sources(
        self, frame: Frame, value: n.Node, path: Path = (), applied: tuple[str, ...] = ()
    ) -> Iterator[_Source]:
        for inner, node, part, read in origins(self._program, frame, value, path):
            is_step = isinstance(node, n.Call) and node.name in (*NORMALIZERS, "to_string")
            if isinstance(node, n.Call) and is_step and node.args and node.name not in applied:
                yield from self._sources(inner, node.args[0], (), (*applied, node.name))
                continue
            variable = self._effects.resolution.scopes(inner.body).var(node)
            identity = variable if isinstance(node, n.Name) and variable else id(node)
            is_stored = bool(read and read.slot and read.slot[1] is self._slot)
            is_literal = isinstance(node, n.Unit) or (isinstance(node, n.Str) and not node.value)
            is_input = not (is_literal or (is_stored and part[-1:] == path[-1:] and not applied))
            yield _Source((identity, part), frozenset(applied) - {"to_string"}, is_input)


def _position_in_key(values: list[set[_Source]], keys: list[dict[int, set[_Source]]]) -> int | None:
    """Return the part of the key from which some write takes a field, if none gives it another."""
    for position in keys[0]:
        is_taken = False
        for sources, key in zip(values, keys, strict=True):
            own = {(x.identity, x.normalizers) for x in key.get(position, ())}
            is_same = any((x.identity, x.normalizers) in own for x in sources)
            if not is_same and any(x.is_input for x in sources):
                break
            is_taken |= is_same
        else:
            if is_taken:
                return position
    return None

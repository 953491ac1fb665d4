"""Finds the slots and state machines whose keys come from `next_id()`, and from whose counter.

An id is followed through variables, patterns, arguments and results, in any order of statements.
"""

from collections import defaultdict
from collections.abc import Iterator, Sequence
from typing import NamedTuple

from somart.core.model.stored_types import IN_VALUES

from ...frontend import nodes as n
from ...frontend.ast_walk import supplied_names, walk
from ...frontend.catalogue.builtins import Effect
from ...frontend.declarations.backfills import slot_operation
from ...frontend.program import Program, per_program, sections
from ..annotations.routes import START_HOOKS
from ..code.bodies import Body
from ..code.call_syntax import written_fields
from ..code.callgraph import call_graph
from ..code.effects import effects_of
from ..code.name_resolution import FoundSlot
from ..stored.stored_names import stored_names

Origins = set[tuple[str, str]]
"""The counters from which a value may come, each with the name of the body that draws from it."""

_RESULT = ""
ITSELF = ""
"""The part of a value that is the whole value. Other parts are fields, or positions in a tuple."""


class IdWrite(NamedTuple):
    """A write to a slot, and the parts of its key and its value that are unchanged ids."""

    slot: FoundSlot
    node: n.Node
    key_parts: set[str]
    value_parts: set[str]


def id_writes(program: Program) -> list[IdWrite]:
    """Return the writes that store a result of `next_id()`."""
    if not any("next_id" in source.text for source in program.sources):
        return []
    return [write for write in _IdFlow(program).writes() if write.key_parts or write.value_parts]


@per_program
def id_sources(program: Program) -> dict[str, dict[str, str]]:
    """Return, by table, the counters of its keys, each with a handler that draws from it.

    A table whose keys are not ids has those of its values, under its name and `IN_VALUES`.
    """
    if not any("next_id" in source.text for source in program.sources):
        return {}
    found = _IdFlow(program).tables()
    return {table: dict(sorted(origins)) for table, origins in sorted(found.items()) if origins}


def seeded_id_tables(program: Program) -> list[str]:
    """Return the tables whose keys are ids, and which a start hook may write."""
    keyed = {table for table in id_sources(program) if not table.endswith(IN_VALUES)}
    return sorted(keyed & _IdFlow(program).seeded()) if keyed else []


def backfill_id_targets(program: Program, call: n.Node) -> tuple[tuple[str, ...], tuple[str, ...]]:
    """Return the slots in whose keys, and those in whose rows, a backfill stores a `next_id()`."""
    return _backfill_id_flow(program).targets(call)


@per_program
def _backfill_id_flow(program: Program) -> _BackfillIdFlow:
    return _BackfillIdFlow(program)


def _arguments(callee: Body, args: Sequence[n.Node]) -> Iterator[tuple[tuple[int, str], n.Node]]:
    """Pair each parameter of a callee with its argument."""
    return zip(((id(callee.root), param) for param in callee.params), args, strict=False)


class _IdFlow:
    def __init__(self, program: Program) -> None:
        self._program = program
        self._graph = call_graph(program)
        self._resolution = self._graph.resolution
        self._effects = effects_of(program)
        self._names = stored_names(program)
        self._bodies = [body for body in self._graph.bodies if body.cell.kind != "test"]
        self._held: defaultdict[tuple[int, str], Origins] = defaultdict(set)
        """The origins of each body's variables and of its result."""
        self._id_parts: defaultdict[tuple[int, str], set[str]] = defaultdict(set)
        """The parts of the same variables and results that are ids."""

    def _propagate(self) -> None:
        flows = [
            (self._held[target], source)
            for body in self._bodies
            for target, value in self._assignments(body)
            for source in self._sources(body, value)
        ]
        size = -1
        while size != (size := sum(map(len, self._held.values()))):
            for origins, source in flows:
                origins |= source

    def tables(self) -> dict[str, Origins]:
        self._propagate()
        found: defaultdict[str, Origins] = defaultdict(set)
        for body in self._bodies:
            for table, key in self._keys(body):
                found[table].update(*self._sources(body, key))
        for table in [table for table, origins in found.items() if origins]:
            found.pop(table + IN_VALUES, None)
        return found

    def _propagate_parts(self) -> None:
        """Follow the ids from the bodies that draw them, until no variable gains one."""
        bodies = {id(body.root): body for body in self._bodies}
        draws = self._effects.in_bodies(self._bodies, Effect.NEXT_ID)
        pending = {id(draw.body.root) for draw in draws}
        while pending:
            if (body := bodies.get(pending.pop())) is None:  # a test
                continue
            for (root, name), value in self._assignments(body):
                if gained := self._parts(body, value) - self._id_parts[root, name]:
                    self._id_parts[root, name] |= gained
                    readers = self._graph.callers(body) if name == _RESULT else ()
                    pending.update([root], (id(edge.caller.root) for edge in readers))

    def writes(self) -> Iterator[IdWrite]:
        self._propagate_parts()
        for body in self._bodies:
            for write in self._effects.own(body, Effect.WRITE_SLOT):
                if write.slot is not None and write.args and write.name != "delete":
                    *keys, row = (self._parts(body, arg) for arg in write.args)
                    yield IdWrite(write.slot, write.node, keys[0] if keys else set(), row)

    def _parts(self, body: Body, value: n.Node) -> set[str]:
        """Return the parts of a value that are ids, as far as its variables are known so far."""
        if self._draws(body, value):
            return {ITSELF}
        match value:
            case n.Name(name):
                return self._id_parts[id(body.root), name]
            case n.ExprStmt(inner):
                return self._parts(body, inner)
            case n.Field(record, name) if name in self._parts(body, record):
                return {ITSELF}
            case n.Binary("??", left, right) | n.Merge((left, right)):
                return self._parts(body, left) | self._parts(body, right)
            case n.ListLit(items):
                return self._id_fields(body, [(str(at), item) for at, item in enumerate(items)])
            case n.Record(_, fields):
                return self._id_fields(body, fields)
            case n.RecordBuilder(base=base):
                given = written_fields(value)
                inherited = self._parts(body, base) - given.keys() if base else set()
                return self._id_fields(body, list(given.items())) | inherited
        results = (id(edge.callee.root) for edge in self._graph.edges_at(body, value))
        return {*self._id_parts[root, _RESULT] for root in results}

    def _id_fields(self, body: Body, fields: Sequence[tuple[str, n.Node]]) -> set[str]:
        return {name for name, value in fields if ITSELF in self._parts(body, value)}

    def seeded(self) -> set[str]:
        hooks = (body for body in self._bodies if body.name in START_HOOKS and not body.params)
        return {table for body in self._graph.reachable(hooks) for table, _ in self._keys(body)}

    def _assignments(self, body: Body) -> Iterator[tuple[tuple[int, str], n.Node]]:
        """Yield each variable, parameter or result that a body supplies, with the expression."""
        own = id(body.root)
        for node in self._resolution.nodes(body):
            if isinstance(node, (n.Let, n.Assign)):
                yield (own, node.name), node.value
            elif isinstance(node, n.Return):
                yield (own, _RESULT), node.value
            elif isinstance(node, n.Later) and (
                job := self._resolution.handler(body.cell, node.name)
            ):
                yield from _arguments(job, node.args)
            for name, source in supplied_names(node):
                yield (own, name), source
        for edge in self._graph.steps(body):
            yield from _arguments(edge.callee, edge.args)
        if isinstance(body.root, n.Block) and body.root.statements:
            last = body.root.statements[-1]
            if not (isinstance(last, n.ExprStmt) and self._is_slot_operation(body, last.value)):
                yield (own, _RESULT), last

    def _sources(self, body: Body, value: n.Node) -> Iterator[Origins]:
        """Yield the origins of the parts of a value. Those of a variable may still grow."""
        # What is read from a slot by an id is no new id.
        for node in walk(value, lambda inner: not self._is_slot_operation(body, inner)):
            if isinstance(node, n.Name):
                yield self._held[id(body.root), node.name]
            elif self._draws(body, node):
                yield {self._origin(body, node)}
            if isinstance(node, n.Call):
                for edge in self._graph.edges_at(body, node):
                    yield self._held[id(edge.callee.root), _RESULT]

    def _origin(self, body: Body, call: n.Node) -> tuple[str, str]:
        return self._names.counter(body), body.name

    def _draws(self, body: Body, node: n.Node) -> bool:
        operation = self._effects.at(body, node)
        return operation is not None and Effect.NEXT_ID in operation.effects

    def _is_slot_operation(self, body: Body, node: n.Node) -> bool:
        return isinstance(node, n.Method) and self._resolution.slot(body, node.target) is not None

    def _keys(self, body: Body) -> Iterator[tuple[str, n.Node]]:
        """Yield the table and the key of each write in a body, and its value."""
        for *_, name, args, slot in self._effects.own(body, Effect.WRITE_SLOT | Effect.TRANSITION):
            if slot is not None and args and name != "delete":
                *keys, value = args
                yield from ((self._names.of(*slot), key) for key in keys[:1])
                yield self._names.of(*slot) + IN_VALUES, value
            elif slot is None and args:
                owners = [body.cell] if sections(body.cell, n.Machine) else self._program.live
                for cell in owners:
                    for machine in sections(cell, n.Machine):
                        yield self._names.of(cell, machine), args[0]


class _BackfillIdFlow(_IdFlow):
    """Follows each `next_id()` of a backfill separately, because its slot decides the counter."""

    def __init__(self, program: Program) -> None:
        super().__init__(program)
        files = program.migration_files
        self._bodies = [body for body in self._bodies if body.root.span.source in files]
        self._propagate()

    def targets(self, call: n.Node) -> tuple[tuple[str, ...], tuple[str, ...]]:
        keyed: list[str] = []
        holders: list[str] = []
        for body in self._bodies:
            origin = self._origin(body, call)
            for write in self._effects.own(body, Effect.BACKFILL):
                slot, operation = slot_operation(write.node) or ("", "")
                if operation != "set":
                    continue
                for slots, value in zip((keyed, holders), write.args[-2:], strict=True):
                    if any(origin in origins for origins in self._sources(body, value)):
                        slots.append(slot)
        return tuple(keyed), tuple(holders)

    def _origin(self, body: Body, call: n.Node) -> tuple[str, str]:
        return "", str(id(call))

    def _is_slot_operation(self, body: Body, node: n.Node) -> bool:
        return slot_operation(node) is not None

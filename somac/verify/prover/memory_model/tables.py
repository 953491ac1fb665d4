"""The tables that make up a program's state, and the types that their rows can have."""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import cached_property
from itertools import chain
from typing import Literal

from ....codegen.naming.routines import Routines
from ....frontend import nodes as n
from ....frontend.expansion.builtin_types import has_int_keys, tuple_key
from ....frontend.program import Program, sections, slots_of
from ....resolve.access.policies import is_protected, slot_of_ids
from ....resolve.annotations.scale_settings import consistency_of, is_shared
from ....resolve.annotations.slot_annotations import (
    NO_ANNOTATIONS,
    SlotAnnotations,
    slot_annotations,
)
from ....resolve.code.bodies import Body
from ..limits import PATH_DEPTH
from ..smt import terms as t
from ..smt.digests import fields_digest
from ..smt.terms import ITEM, Path, Sort
from .type_paths import declared_name, row_type, validated_types
from .values import ANY, UNIT, Types, Value, descend, union

Kind = Literal["slot", "log", "machine", "jobs", "pending", "ids", "taken"]
TypesByPath = Mapping[str, Mapping[Path, Types]]
"""The types in the rows of each table."""


@dataclass(frozen=True, eq=False)
class Table:
    """A map from keys to values.

    Slots, their logs and state machines are real data. The other kinds exist only in proofs:
    "jobs" has the arguments of a handler's unfinished jobs, "pending" counts them by their first
    argument, "ids" has the results of `next_id`, and "taken" counts a transition for `once`.

    `consistency` is None unless the table is replicated. Only slots and logs have `annotations`.
    `components` are the sorts in a tuple key.
    """

    name: str
    kind: Kind
    cell: n.Cell
    persistent: bool
    consistency: str | None
    annotations: SlotAnnotations = NO_ANNOTATIONS
    states: tuple[str, ...] = ()
    components: tuple[Sort, ...] = ()
    has_int_keys: bool = False

    @property
    def is_weak(self) -> bool:
        return self.consistency in ("eventual", "causal")

    @cached_property
    def digest(self) -> str:
        return fields_digest(self, cell=self.cell.name, annotations=sorted(self.annotations.names))


def states_of(machine: n.Machine) -> tuple[str, ...]:
    """Return the states of a machine, starting with the initial one."""
    named = (
        state
        for transition in machine.transitions
        for state in (transition.source, transition.target)
    )
    return tuple(dict.fromkeys((machine.initial, *(state for state in named if state != "*"))))


class Tables:
    """The tables of one program, by name and by the declaration that they belong to."""

    def __init__(self, program: Program, jobs: Iterable[Body]) -> None:
        self.by_name: dict[str, Table] = {}
        self._by_owner: dict[tuple[Kind, int], Table] = {}
        self.owners: dict[str, n.Node] = {}
        self.followed: dict[Table, Table] = {}
        """The rows that the entities of each state machine with `rows(…)` belong to."""
        self._counted: dict[int, dict[tuple[str, str], Table]] = {}
        self.routines = Routines(program)
        self.is_clustered = any(consistency_of(cell) for cell in program.all_cells)
        cells = [cell for cell in program.all_cells if cell.kind != "test"]
        self._persistent = any(map(self._has_durable_data, cells))
        for cell in program.all_cells:
            self._add_cell(cell)
        for job in jobs:
            if ("jobs", id(job.root)) not in self._by_owner:
                self._add_jobs(job)

    def of(self, kind: Kind, owner: n.Node) -> Table:
        """Return the table of a slot, a machine, a cell's ids or the body of a job handler."""
        return self._by_owner[kind, id(owner)]

    def label(self, table: Table) -> tuple[str, str]:
        """Return the names of a table's cell and of its slot or state machine, if it has one."""
        owner = self.owners.get(table.name)
        is_named = table.kind in ("slot", "machine") and isinstance(owner, n.Slot | n.Machine)
        return table.cell.name, getattr(owner, "name", "") if is_named else ""

    def __iter__(self) -> Iterator[Table]:
        return iter(self.by_name.values())

    def per_process(self) -> tuple[str, ...]:
        """Return the tables of which each process has a copy, beside those in one database."""
        program = self.routines.program

        def is_in_database(table: Table) -> bool:
            slot = self.owners[table.name]
            if isinstance(slot, n.Slot):
                return self.routines.shares(table.cell, slot)
            return is_shared(program, table.cell)

        tables = [x for x in self if x.cell.kind != "test" and x.name in self.owners]
        if not any(map(is_in_database, tables)):
            return ()
        return tuple(table.name for table in tables if not is_in_database(table))

    def following(self, rows: Table) -> list[Table]:
        """Return the state machines whose entities belong to the rows of a table."""
        return [states for states, table in self.followed.items() if table is rows]

    def guarding(self, states: Table) -> Table | None:
        """Return the slot whose policies apply to the entities of a state machine."""
        rows = self.followed.get(states)
        slot = rows and self.owners[rows.name]
        return rows if isinstance(slot, n.Slot) and is_protected(states.cell, slot.name) else None

    def count_transition(self, machine: n.Machine, source: str, target: str) -> Table:
        """Return a table that counts how often each entity takes a transition."""
        counted = self._counted.setdefault(id(machine), {})
        if (source, target) not in counted:
            name = f"{source} -> {target}"
            table = replace(self.of("machine", machine), name=name, kind="taken", states=())
            counted[source, target] = self._add(table, machine)
        return counted[source, target]

    def counted(self, machine: n.Machine) -> dict[tuple[str, str], Table]:
        """Return the tables of `count_transition` by source and target."""
        return self._counted.get(id(machine), {})

    def _add(self, table: Table, owner: n.Node) -> Table:
        while table.name in self.by_name:
            table = replace(table, name=f"{table.cell.name}.{table.name}")
        self.by_name[table.name] = self._by_owner[table.kind, id(owner)] = table
        self.owners[table.name] = owner
        return table

    def _add_cell(self, cell: n.Cell) -> None:
        level, slots = consistency_of(cell), slots_of(cell).values()
        for slot in slots:
            annotations = slot_annotations(self.routines.program, slot)
            shared = level if self.routines.shares(cell, slot) else None
            table = Table(slot.name, "slot", cell, annotations.persistent, shared, annotations)
            sorts: list[Sort] = ["Int" if one == "Int" else "String" for one in tuple_key(slot)]
            keyed = replace(table, has_int_keys=has_int_keys(self.routines.program, slot.type))
            self._add(replace(keyed, components=(*sorts,) if slot.type.args[1:] else ()), slot)
            self._add(replace(table, name=f"{slot.name}.list", kind="log"), slot)
        for machine in sections(cell, n.Machine):
            table = Table(f"state {machine.name}", "machine", cell, True, level)
            table = self._add(replace(table, states=states_of(machine)), machine)
            if rows := slot_of_ids(cell, machine):
                self.followed[table] = self.of("slot", rows)
        # Jobs also make a counter durable, but losing it only adds behaviours.
        stored = self._has_durable_data(cell) if slots else self._persistent
        self._add(Table("next_id", "ids", cell, stored, level), cell)

    def _has_durable_data(self, cell: n.Cell) -> bool:
        program = self.routines.program
        slots = (slot_annotations(program, slot) for slot in slots_of(cell).values())
        return bool(sections(cell, n.Machine)) or any(slot.persistent for slot in slots)

    def _add_jobs(self, job: Body) -> None:
        table = Table(f"jobs of {job.name}", "jobs", job.cell, True, consistency_of(job.cell))
        self._add(table, job.root)
        self._add(replace(table, name=f"pending {job.name}", kind="pending"), job.root)


class RowTypes:
    """The types that occur at each path in each table, inferred from what the program writes.

    A path starts with the types of the writes so far, and each further write adds its own. Once
    `widen` adds none, they are an inductive invariant. Declared types bound them, since each write
    is checked.
    """

    def __init__(self, tables: Tables) -> None:
        self._program = tables.routines.program
        self._rows = {
            name: row_type(slot)
            for name, slot in tables.owners.items()
            if isinstance(slot, n.Slot)
            if (tables.by_name[name].kind == "log") == (slot.type.name == "List")
        }
        self._declared: dict[tuple[str, Path], str] = {}
        self._types: dict[str, dict[Path, Types]] = {}
        self._writes: dict[object, Sequence[tuple[Table, Value]]] = {}  # by their step
        self._is_frozen = False
        self._has_all_writes = True
        self._unfinished: set[tuple[str, Path]] = set()
        self._changed: dict[str, None] = {}
        self.read_by_steps: dict[str, list[Path]] = {}
        self._inferred: dict[str, list[Path]] = {}
        self._later_reads: dict[str, dict[Path, None]] = {}
        self._readers: dict[str, dict[str, dict[Path, None]]] = {}

    def at(self, table: Table, path: Path) -> Types:
        if len(path) > PATH_DEPTH:
            return ANY
        known = self._types.setdefault(table.name, {})
        self._later_reads.setdefault(table.name, {})[path] = None
        if path not in known:
            # After the fixed point, a path that depends on itself can have any type.
            known[path] = ANY if self._is_frozen else ()
            known[path] = self._written_at(table, path) if self._has_all_writes else ANY
        elif (table.name, path) in self._unfinished:
            self._changed[table.name] = None  # The reader keeps these types, which are too few.
        return known[path]

    def _written_at(self, table: Table, path: Path) -> Types:
        """Return the types of all writes at a path. A write that copies a row reads that path."""
        values = (value for written, value in self._all_writes() if written is table)
        self._unfinished.add((table.name, path))
        try:
            return union(*(self._stored(table, value, path) for value in values))
        finally:
            self._unfinished.remove((table.name, path))

    def _stored(self, table: Table, value: Value, path: Path) -> Types:
        """Return the types at a path in a written value, without those that the slot rejects."""
        allowed = validated_types(self._program, self._rows.get(table.name), path)
        is_undeclared = allowed == (UNIT,)
        return tuple(name for name in _types_at(value, path) if name in allowed or is_undeclared)

    def declared(self, table: Table, path: Path) -> str:
        """Return `Value.declared` at a path in the rows of a table."""
        key = table.name, path
        if key not in self._declared:
            self._declared[key] = declared_name(self._program, self._rows.get(table.name), path)
        return self._declared[key]

    def paths(self, table: Table) -> list[Path]:
        """Return the paths inside the rows of a table that the program reads."""
        read = (*self._inferred.get(table.name, ()), *self._later_reads.get(table.name, ()))
        return [path for path in dict.fromkeys(read) if self._types[table.name][path]]

    def restricted(self, table: Table) -> list[tuple[Path, Types]]:
        """Return the paths at which proofs have excluded some types, with the remaining ones."""
        return sorted(one for one in self._types.get(table.name, {}).items() if one[1] != ANY)

    def _all_writes(self) -> Iterator[tuple[Table, Value]]:
        return chain.from_iterable(self._writes.values())

    def set_writes(self, step: object, writes: Sequence[tuple[Table, Value]]) -> list[str]:
        """Replace the writes of a step, and return the tables whose types have changed."""
        self._writes[step] = writes
        return self._widen(writes)

    def widen(self) -> list[str]:
        """Add the types of all writes, and return the tables whose types have changed."""
        return self._widen(list(self._all_writes()))

    def _widen(self, writes: Sequence[tuple[Table, Value]]) -> list[str]:
        size = -1
        while size != (size := sum(map(len, self._types.values()))):  # Values read paths lazily.
            for table, value in writes:
                known = self._types.setdefault(table.name, {})
                for path in dict.fromkeys(((), *known)):
                    wider = union(known.get(path, ()), self._stored(table, value, path))
                    if wider != known.get(path, ()):
                        self._changed[table.name] = None
                    known[path] = wider
        changed, self._changed = self._changed, {}
        return list(changed)

    def freeze(self) -> None:
        """End the inference. The types at further paths are final once they are read."""
        self._is_frozen = True
        self._inferred = {name: list(known) for name, known in self._types.items()}

    def by_path(self) -> TypesByPath:
        return {name: dict(known) for name, known in self._types.items()}

    def assume(self, types: TypesByPath) -> None:
        """Take the types from an earlier inference. Other paths can have any type."""
        self._types = {name: dict(known) for name, known in types.items()}
        self._has_all_writes = False
        self.note_paths_of_steps()
        self.freeze()

    def read_as(self, reader: str, is_new: bool = False) -> None:
        """Limit `paths` to those of the inference, and those that one reader reads."""
        if is_new or reader not in self._readers:
            self._readers[reader] = {}
        self._later_reads = self._readers[reader]

    def note_paths_of_steps(self) -> None:
        """Record the paths so far, which do not depend on the program's rules."""
        self.read_by_steps = {name: list(known) for name, known in self._types.items()}


def _types_at(value: Value, path: Path) -> Types:
    positions = (t.variable(f"position {at}") for at, step in enumerate(path) if step == ITEM)
    return tuple(descend(value, path, positions).cases)

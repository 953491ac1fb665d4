"""Finds the migrations that a program lacks for the data of a previous version. No I/O."""

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from typing import NamedTuple

from somart.core.migrations.later_fields import declaring_later_fields
from somart.core.model.migration_spec import unmarked
from somart.core.model.stored_types import StoredTypes, TypeName, parse_type
from somart.core.model.workflow_spec import generated_name, is_generated
from somart.core.schema.comparison import differences, is_validated_later
from somart.core.schema.difference import Difference, Impact
from somart.core.schema.file_changes import STREAMED_FILES
from somart.core.schema.model import JOBS, MACHINE, SLOT, Schema, Signature, Table
from somart.core.schema.source_edits import source_of
from somart.core.schema.type_changes import TypeChange, TypeChanges

from ..check.storage.snapshots import (
    Parameters,
    job_misreadings,
    key_misreadings,
    misreadings,
    parameters_of,
    result_of,
)
from ..frontend import nodes as n
from ..frontend.declarations.migrations import signature_name
from ..frontend.linking.migration_files import as_written
from ..frontend.program import Program, handlers_of, sections, slots_of, stored_name
from ..frontend.source import Source
from ..resolve.stored.runtime_types import runtime_type
from ..resolve.stored.stored_forms import stored_types
from ..resolve.stored.stored_names import stored_names
from .backfill_drafts import BackfillDrafts
from .field_changes import FieldChanges, Member
from .migration_file import MigrationFile
from .removals import JOB, Removal, removals_between, without_removals


class Previous(NamedTuple):
    """The previous version. If it is a source, it may import `shared` files of the new one.

    If it `is_recorded`, the schema file shows that none of its fields is an undeclared rename.
    """

    schema: Schema
    shared: Collection[str] = ()
    is_recorded: bool = False
    program: Program | None = None


class _LastStep(NamedTuple):
    cell: n.Cell
    migration: n.Migration
    step: n.Conversion

    @property
    def taken(self) -> TypeName:
        """The type of the rows or keys that it converts."""
        return parse_type(runtime_type(handlers_of(self.cell)[self.step.handler].params[0].type))


class _Loss(NamedTuple):
    """What a file removes from a slot. It already asks whether that has moved to the `heirs`."""

    file: MigrationFile
    table: str
    member: Member
    heirs: Collection[str]


def migrations_in(program: Program) -> Iterator[tuple[str, n.Cell, n.Migration]]:
    """Yield each migration with its cell and the stored path of that."""
    for cell in program.all_cells:
        for migration in sections(cell, n.Migration):
            yield stored_names(program).path(cell), cell, migration


class History:
    """What the migrations of a program have converted, dropped and moved."""

    def __init__(self, program: Program, ignored: Collection[Source] = ()) -> None:
        self.numbers: dict[str, int] = {}
        self.last: dict[tuple[str, str], _LastStep] = {}
        """The last conversion, by its kind and the stored name of its slot or handler."""
        self.dropped: set[str] = set()
        self.moved: dict[tuple[str, str], tuple[str, n.Migration]] = {}
        """The last migration that empties a state of a machine, with the path of its cell."""
        self.subjects: dict[tuple[str, int], list[str]] = {}
        """The stored names of the tables and jobs that each migration of a cell changes."""
        self._names = stored_names(program)
        for path, cell, migration in migrations_in(program):
            if migration.span.source not in ignored:
                self.numbers[path] = max(migration.number, self.numbers.get(path, 0))
                for step in migration.steps:
                    self._add(path, cell, migration, step)
                if migration.backfills:  # it changes no table's form, but is not an emptied one
                    self.subjects.setdefault((path, migration.number), []).append("backfill")

    def _add(self, path: str, cell: n.Cell, migration: n.Migration, step: n.Node) -> None:
        subjects = self.subjects.setdefault((path, migration.number), [])
        if isinstance(step, n.Drop):
            self.dropped.add(f"{path}.{step.stored}")
            subjects.append(f"{path}.{step.stored}")
        elif isinstance(step, n.Conversion):
            member = (handlers_of if step.kind == "jobs" else slots_of)(cell).get(step.target)
            name = f"{path}.{step.target}" if member is None else self._names.of(cell, member)
            self.last[step.kind, name] = _LastStep(cell, migration, step)
            if step.source == step.target:  # the user may delete a drafted `into`
                subjects.append(name)
        elif isinstance(step, n.StateConversion):
            for machine in (m for m in sections(cell, n.Machine) if m.name == step.machine):
                stored = {state.name: stored_name(state) for state in machine.renamed}
                table = self._names.of(cell, machine)
                subjects.append(table)
                for old, _ in step.moves:
                    self.moved[table, unmarked(stored.get(old, old))] = path, migration


class MissingMigrations:
    """The `files` that `program`, whose schema is `new`, needs if it loses the `ignored` ones.

    Each slot in `forced` gets a conversion even if its type is the same. `unsettled` are the
    differences that no file settles. The first slot in `backfill` gets one that uses them all.
    """

    def __init__(
        self,
        previous: Previous,
        new: Schema,
        program: Program,
        forced: Collection[str],
        ignored: Collection[Source] = (),
        backfill: Sequence[str] = (),
    ) -> None:
        stored, self._shared, self._is_recorded, source = previous
        self._is_from_data = source is None and not self._is_recorded
        removals = removals_between(stored, new)
        self._old = without_removals(stored, new, removals)
        self._new = new
        self._program = program
        self._forced = forced
        self._history = History(program, ignored)
        self._types = self._with_later_fields(_with_snapshots(self._old, program))
        self._changes = TypeChanges(self._types, new.types)
        self._differences = [
            difference
            for difference in differences(self._old, new)
            if difference.impact not in (Impact.COMPATIBLE, Impact.WIDER_TYPE)
            if not (difference.is_legacy or is_validated_later(self._old, difference))
            if difference.subject != STREAMED_FILES
        ]
        self._settled = set(self._history.dropped)
        self.files: dict[str, MigrationFile] = {}
        self._added = {
            name: table
            for name, table in new.tables.items()
            if table.kind == SLOT and table.kept and not is_generated(table.name)
            if name not in self._old.tables and ("rows", name) not in self._history.last
        }
        self._gains = [(name, Member(f"slot '{x.name}'")) for name, x in self._added.items()]
        self._converted: set[str] = set()
        self._losses: list[_Loss] = []
        self._drops: dict[str, MigrationFile] = {}
        self.drafts = BackfillDrafts(self._old, new, self._history.numbers)
        self._requested = [self.drafts.find(slot) for slot in backfill]
        self._compare()
        for removal in (removal for removal in removals if removal.kind != JOB):
            self._of_removed_machine(removal, stored)
        self._draft_backfills()
        self._confirm_removals()
        self.unsettled: list[Difference] = [
            difference for difference in self._differences if difference.table not in self._settled
        ]

    def _with_later_fields(self, types: StoredTypes) -> StoredTypes:
        """Add the stored fields that bypass each slot's last conversion to its result type."""
        for (kind, name), last in self._history.last.items():
            result, table = result_of(last.step), self._old.tables.get(name)
            is_stored = self._is_recorded or self._is_pending(last)
            is_in_place = kind == "rows" and last.step.source == last.step.target
            if result and table and is_stored and is_in_place:
                types = declaring_later_fields(types, result, last.taken, _declared(table).row)
        return types

    def _compare(self) -> None:
        old = {name: table for name, table in self._old.tables.items() if table.kept}
        converted = (name for kind, name in self._history.last if kind == "rows")
        slots = [name for name, table in old.items() if table.kind == SLOT]
        for name in dict.fromkeys([*slots, *converted]):
            if name not in self._history.dropped and not is_generated(name.rpartition(".")[2]):
                self._of_slot(name)
        for name, table in old.items():
            if table.kind == MACHINE and name in self._new.tables:
                self._of_machine(name, table, self._new.tables[name])
            for stored in dict(table.calls if table.kind == JOBS else ()):
                if stored in self._new.handlers and not is_generated(stored.rpartition(".")[2]):
                    self._of_jobs(name, stored)

    def _draft_backfills(self) -> None:
        """Draft the requested backfill, and one for each removed field that may have moved."""
        for source in self._requested[:1]:
            table = self.drafts.slots[source]
            task = f"what to store for each row of '{table.name}', with `slot.set(key, value)`"
            self.drafts.draft(self._file(table.cell, "", ()), self._requested, task)
        for index, (file, origin, lost, heirs) in enumerate(self._losses):
            gains = {
                name: member
                for name, member in self._gains
                if name in self._added or (lost.name and member.name == lost.name)
                if self.drafts.can_fill(origin, name)
            }
            if origin in self._requested[:1]:
                self._losses[index] = _Loss(file, origin, lost, [*heirs, *self._requested])
            elif gains and not heirs:
                removal = f"{lost.text} in slot '{origin.rpartition('.')[2]}'"
                task = f"delete this line to delete {removal}, or else {_moving(gains.values())}"
                self.drafts.draft(file, [origin, *gains], f"{task}, by a `set` in its place")
                self._losses[index] = _Loss(file, origin, lost, gains)

    def discarded(self) -> Iterator[tuple[MigrationFile, str, Member]]:
        """Yield each field and slot that a file removes and no step moves, with its table."""
        for file, table, lost, heirs in self._losses:
            if lost.stored and not heirs:
                yield file, table, lost
        for table, file in self._drops.items():
            if table not in self._requested:
                slot = table.rpartition(".")[2]
                yield file, table, Member(f"the rows of '{slot}'", name=slot)

    def _confirm_removals(self) -> None:
        """Ask about each removed slot and field, if the same edit adds any that may replace it."""
        for name, file in self._drops.items():
            slot = name.rpartition(".")[2]
            if fix := next((x.fix for x in self._differences if x.table == name), None):
                file.confirm(f"the rows of '{slot}'", f"declare `{source_of(fix)}`")
            elif name not in self._requested and (gains := [member for _, member in self._gains]):
                advice = f"{_moving(gains)}; a renamed slot needs `was {slot}`"
                file.confirm(f"the rows of '{slot}'", advice)
        for file, table, lost, heirs in self._losses:
            slot = table.rpartition(".")[2]
            others = (member for name, member in self._gains if name not in heirs)
            _confirm(file, lost, f"slot '{slot}'", others)

    def _file(self, cell: str, table: str, reasons: Collection[str]) -> MigrationFile:
        if cell not in self.files:
            number = self._history.numbers.get(cell, 0) + 1
            copies = {name: as_written(name) for name in (*self._types.records, *self._types.sums)}
            written = {**copies, **self._program.snapshots}
            self.files[cell] = MigrationFile(
                cell, number, self._types, self._new.types, written, self._is_from_data
            )
        self._settled.add(table)
        self.files[cell].reasons += reasons
        return self.files[cell]

    def _can_migrate(self, cell: str) -> bool:
        scale = self._new.scales.get(cell)
        return scale is None or scale.consistency == "strong"

    def _is_pending(self, last: _LastStep) -> bool:
        path = stored_names(self._program).path(last.cell)
        return last.migration.number > self._old.migrations.get(path, 0)

    # --- slots ------------------------------------------------------------------------------------

    def _of_slot(self, name: str) -> None:
        home, _, slot = name.rpartition(".")
        before, after = self._old.tables.get(name), self._new.tables.get(name)
        if after is None and self._can_migrate(home):
            self._drops[name] = self._file(home, name, [f"slot '{slot}' was removed"])
            self._drops[name].drop(slot, bool(before and before.encrypted))
            if before:
                self.drafts.before[name] = _declared(before)
        if after is None or not (after.kept and self._can_migrate(after.cell)):
            return
        old, new = _declared(before) if before else None, _declared(after)
        if old and (old.name == "List") != (new.name == "List"):
            return
        key = self._stored_as("keys", name, old.key if old else None)
        rekeying = key_misreadings(self._changes, key, new.key) if key else []
        if row := self._stored_as("rows", name, old.row if old else None):
            self._of_rows(name, row, may_roll=new.name != "List" and not rekeying)
        if key and row and (rekeying or name in self._converted):
            self.drafts.before[name] = new._replace(args=(key, row))
        if key and rekeying:
            file = self._file(after.cell, name, self._reasons(f"the key of '{slot}'", rekeying))
            file.convert_keys(slot, key, new.key)

    def _of_rows(self, name: str, old: TypeName, may_roll: bool) -> None:
        slot, after = name.rpartition(".")[2], self._new.tables[name]
        new, is_complete = _declared(after).row, name in self._settled
        changes = misreadings(self._changes, old, new, is_complete=is_complete)
        fields = FieldChanges(self._types, self._new.types).of_value(old, new)
        self._gains += ((name, member) for member in fields.gained)
        if changes or any(name in self._forced for name in after.spellings):
            file = self._file(after.cell, name, self._reasons(f"'{slot}'", changes))
            self._converted.add(name)
            heirs = self._split(file, name, old)
            file.convert(slot, old, new, may_roll)
            for lost in fields.lost:
                self._losses.append(
                    _Loss(file, name, lost, heirs if lost.owner == new.name else ())
                )

    def _reasons(self, subject: str, changes: list[TypeChange]) -> list[str]:
        return [f"{subject}: {as_written(change.text)}" for change in changes]

    def _stored_as(self, kind: str, name: str, previous: TypeName | None) -> TypeName | None:
        """Return the type that a slot's "rows" or "keys" have after all migrations so far.

        That is what the `previous` version declares, unless it has not run the last conversion or
        cannot read its result. None means that a conversion in the cell leaves the current type.
        """
        last = self._history.last.get((kind, name))
        if last is None or (last.step.result is None and not self._is_pending(last)):
            return previous
        result = result_of(last.step)
        if result and previous and not self._is_pending(last):
            changes = TypeChanges(self._types, self._types)
            misread = key_misreadings if kind == "keys" else misreadings
            if not (misread(changes, result, previous) or self._precedes(last, previous, result)):
                return previous
        self._settled.add(name)
        return result

    def _precedes(self, last: _LastStep, previous: TypeName, result: TypeName) -> bool:
        """Return whether an old source has a conversion only because it imports the same folder."""
        if last.migration.span.source.path not in self._shared:
            return False
        changes = TypeChanges(self._types, self._types)
        fits = [not misreadings(changes, previous, kind) for kind in (last.taken, result)]
        return fits == [True, False]

    def _split(self, file: MigrationFile, name: str, old: TypeName) -> list[str]:
        """Add a step for each new slot that can take the removed fields of a row. Return those."""
        slot = self._new.tables[name]
        declared, record = _declared(slot), self._types.records.get(old.name)
        kept = {f.stored for part in self._new.types.parts(declared.row.name) for f in part.fields}
        old_fields = record.fields if record else ()
        lost = [field.name for field in old_fields if field.stored not in kept]
        heirs = []
        if lost and name not in self._requested:
            for other, table in self._added.items():
                heir = _declared(table)
                if (table.cell, heir.name, heir.key) == (slot.cell, declared.name, declared.key):
                    file.split(
                        name.rpartition(".")[2], old, other.rpartition(".")[2], heir.row, lost
                    )
                    heirs.append(other)
        return heirs

    # --- states and jobs --------------------------------------------------------------------------

    def _of_machine(self, name: str, before: Table, after: Table) -> None:
        removed = [state for state in before.states if state not in after.states]
        if removed and self._can_migrate(after.cell):
            self._settled.add(name)
            if states := [state for state in removed if not self._will_move(name, state)]:
                reasons = [f"{after}: state '{state}' was removed" for state in states]
                self._file(after.cell, name, reasons).convert_states(
                    name.rpartition(".")[2], states
                )

    def _of_removed_machine(self, removal: Removal, old: Schema) -> None:
        home, _, name = removal.name.rpartition(".")
        if removal.table in self._history.dropped or not self._can_migrate(home):
            return
        file = self._file(home, removal.table, [f"{removal.kind} '{name}' was removed"])
        if removal.heir:
            file.confirm(f"the states of '{name}'", f"declare `{removal.heir} [was {name}]`")
        runs = old.tables.get(f"{home}.{generated_name(name, 'runs')}")
        file.drop(name, bool(runs and runs.encrypted), "workflow" if runs else "machine")

    def _will_move(self, machine: str, state: str) -> bool:
        """Return whether a migration that the previous version has not run empties a state."""
        if (machine, state) not in self._history.moved:
            return False
        path, migration = self._history.moved[machine, state]
        if migration.span.source.path in self._shared:  # the old source also imports the newest
            return migration.number == self._history.numbers[path]
        return migration.number > self._old.migrations.get(path, 0)

    def _of_jobs(self, table: str, stored: str) -> None:
        now, last = self._new.handlers[stored], self._history.last.get(("jobs", stored))
        old, new = _parameters(self._old.handlers[stored]), _parameters(now)
        # A job may have omitted these arguments, and a schema does not have their defaults.
        types = {
            x: t._replace(optional=t.optional or x in old.optional) for x, t in old.types.items()
        }
        if last is not None and self._is_pending(last):
            self._settled.add(table)
            if (signature := handlers_of(last.cell).get(signature_name(last.step))) is None:
                return
            old = parameters_of(signature)
            types = dict(old.types)
        changes = list(job_misreadings(self._changes, old, new))
        if changes and self._can_migrate(now.cell):
            file = self._file(now.cell, table, self._reasons(f"job '{now.name}'", changes))
            file.convert_jobs(stored.rpartition(".")[2], old._replace(types=types), new)
            fields = FieldChanges(self._types, self._new.types).of_job(now.name, old, new)
            for lost in fields.lost:
                _confirm(file, lost, f"the jobs of '{now.name}'", fields.gained)


def _confirm(file: MigrationFile, lost: Member, where: str, gains: Iterable[Member]) -> None:
    """Ask whether a field has moved. The conversion itself asks about those of the same owner."""
    if others := [member for member in gains if member.owner != lost.owner]:
        file.confirm(f"{lost.text} in {where}", _moving(others))


def _moving(gains: Iterable[Member]) -> str:
    return "first move the data to " + " or ".join(dict.fromkeys(gain.text for gain in gains))


def _declared(table: Table) -> TypeName:
    return parse_type(table.constrained or table.type)


def _parameters(handler: Signature) -> Parameters:
    types = handler.constrained or handler.types or ("",) * len(handler.params)
    return Parameters(
        dict(zip(handler.params, map(parse_type, types), strict=True)), handler.optional
    )


def _with_snapshots(old: Schema, program: Program) -> StoredTypes:
    """Return the types of a schema together with those of a program's migration files."""
    own, types = old.types, stored_types(program)
    declared = [_declared(table) for table in old.tables.values() if table.kind == SLOT]
    declared += (*_parameters(handler).types.values() for handler in old.handlers.values())
    # A scalar's name keeps its meaning where the schema uses it, which may be as documentation.
    used = {inner.name for kind in declared for inner in own.reachable(kind)}

    def with_added[T](known: Mapping[str, T], others: Mapping[str, T]) -> dict[str, T]:
        added = (name for name in others if name.partition(".")[0] in program.snapshots)
        return {**known, **{name: others[name] for name in added}}

    return replace(
        own,
        decimals=own.decimals or (types.decimals and "Decimal" not in used),
        formats=(*own.formats, *(name for name in types.formats if name not in used)),
        records=with_added(own.records, types.records),
        sums=with_added(own.sums, types.sums),
        wire=with_added(own.wire or {}, types.wire or {}),
    )

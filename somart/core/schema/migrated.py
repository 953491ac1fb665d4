"""Which differences between two schemas the pending migrations of a program account for."""

from collections.abc import Container, Iterator, Mapping, Sequence
from dataclasses import replace

from ..errors import UNAVAILABLE
from ..migrations.history import Fence
from ..migrations.later_fields import declaring_later_fields
from ..migrations.stamps import unstamped
from ..model.migration_spec import ConversionSpec, MigrationSpec, WrongVersion, unmarked
from ..model.stored_types import TypeName, parse_type
from ..storage.rows import Key
from ..txn.cell import Cell
from ..txn.program import ProgramSpec
from ..values import Value
from .comparison import differences, is_validated_later
from .difference import Difference, Impact
from .file_changes import STREAMED_FILES
from .model import Schema, Signature, Table, converted_tables
from .source_edits import ConvertKeys


class PendingMigrations:
    """The migrations of a program that have not finished on data whose cells have `fences`.

    `covered` has the first of them for each table that they convert or drop, and its fence.
    `unrecorded` are the cells whose migrations have no stored digests.
    """

    def __init__(
        self,
        spec: ProgramSpec,
        schema: Schema,
        fences: Mapping[str, Fence],
        unrecorded: Container[str] = (),
    ) -> None:
        self._spec = spec
        self._schema = schema
        self._fences = fences
        self._unrecorded = unrecorded
        self.covered: dict[str, tuple[int, Fence]] = {}
        for cell, migration in self._pending():
            path, number = cell.soma_path, migration.number
            for name in schema.migrated({path: number - 1}, {path: number}):
                self.covered[name] = number, fences[path]

    def _pending(self) -> Iterator[tuple[type[Cell], MigrationSpec]]:
        """Yield the unfinished migrations, the last one first."""
        for cell in self._spec.all_cells:
            for migration in reversed(cell.soma_migrations or ()):
                if migration.number > self._fences[cell.soma_path].done:
                    yield cell, migration

    def covers(self, difference: Difference) -> bool:
        """Return whether a migration converts or drops the rows that a difference concerns."""
        if difference.impact == Impact.REUSED_IDS or difference.subject == STREAMED_FILES:
            return False
        return difference.table in self.covered

    def in_use(self, schemas: Sequence[Schema]) -> list[Schema]:
        """Return recorded schemas without the forms that rows no longer have, or have never had."""
        started = {path: fence.started for path, fence in self._fences.items()}
        done = {path: fence.done for path, fence in self._fences.items()}
        used = []
        for at, old in enumerate(schemas):
            earlier = {*schema.tables for schema in schemas[at + 1 :]}
            unused = schemas[0].migrated(old.migrations, done) | (old.migrated(started) & earlier)
            others = schemas[:at] or schemas[1:]
            tables = {
                name: _with_own_steps(name, table, others) if name in unused else table
                for name, table in old.tables.items()
                if name not in unused or table.workflow
            }
            used.append(replace(old, tables=tables))
        return used

    def remaining(self, old: Schema, found: list[Difference], is_new: bool) -> list[Difference]:
        """Return the differences from `old` that the migrations do not settle.

        A program that `is_new` to the data is also compared with what its conversions expect.
        Raises WrongVersion if it has changed the steps of a migration that is under way.
        """
        self._check_steps(old)
        remaining = [_of_rows_from(0, one) for one in found if not self.covers(one)]
        later = self._schema.migrated(old.migrations)
        for one in filter(self.covers, found):
            # If `old` had the migration too, the rows that it has converted stay as they are.
            number, fence = self.covered[one.table]
            if one.affects and one.table not in later and number <= fence.started:
                remaining.append(_of_rows_from(number if fence.floor < number else 0, one))
        return remaining + (list(self._misfits(old)) if is_new else [])

    def _check_steps(self, old: Schema) -> None:
        """Stored rows and the stored progress depend on the steps that a migration began with."""
        for path, fence in self._fences.items():
            for number, steps in old.steps.get(path, {}).items():
                own = self._schema.steps.get(path, {}).get(number, ())
                is_running = fence.done < number <= fence.started
                has_run = path in self._unrecorded and number <= fence.done and steps
                if (is_running and own != steps) or (has_run and not {*own} <= {*steps}):
                    raise WrongVersion(
                        f"migration {number} of {path} has changed the stored data, so its"
                        f" steps must stay: {', '.join(steps)}. Restore them, and make other"
                        " changes in the next migration",
                        UNAVAILABLE,
                    )

    def _misfits(self, old: Schema) -> Iterator[Difference]:
        """Yield how the rows of `old` differ from what the unstarted migrations expect."""
        expected, first = self._schema, {}
        for cell, migration in self._pending():
            for step in (*migration.rewrites[::-1], *migration.conversions):
                for name in old.tables.keys() & converted_tables(self._spec, cell, step):
                    expected = _before(expected, old, name, cell, step)
                    first[name] = cell.soma_path, migration.number, step
        first = {name: one for name, one in first.items() if one[1] > self._fences[one[0]].started}
        for name, (path, number, _) in first.items():
            if old.converts(name) and (was := old.tables[name]).cell != path:
                text = (
                    f"{expected.tables[name]} has a migration in '{was.cell_name}', and migration"
                    f" {number} of its new cell would convert its rows again"
                )
                advice = "move the slot without its migrations, and add new ones in a later version"
                yield Difference(name, Impact.MISREAD_DATA, text, advice=advice)
        changes = differences(old, expected) if first else ()
        unrelated = Impact.REUSED_IDS, Impact.RENAMED_RECORD, Impact.UNFINISHED_MIGRATION
        for misfit in (change for change in changes if not is_validated_later(old, change)):
            is_misfit = misfit.impact not in unrelated
            if misfit.table in first and is_misfit and misfit.subject != STREAMED_FILES:
                _, number, step = first[misfit.table]
                yield _as_misfit(misfit, number, step)


def _as_misfit(difference: Difference, number: int, step: ConversionSpec) -> Difference:
    """Return a difference from what a step expects, with the advice for its migration."""
    text = f"migration {number} expects {step.old}, but in {difference.text}"
    if step.later:
        advice = (
            "declare the types in its file as the rows are stored, or, if it has run nowhere, write"
            " it again with `soma migrate --write --replace OLD`, where OLD is what is deployed"
        )
        return replace(difference, text=text, fix=None, advice=advice)
    if step.kind or isinstance(difference.migration, ConvertKeys):
        return difference
    advice = "declare the parameters of its conversions as the rows and keys are stored"
    return replace(difference, text=text, advice=advice)


def in_old_forms(spec: ProgramSpec, new: Schema, old: Schema) -> Schema:
    """Return only the tables that migrations since `old` convert, with the types that they take."""
    stored, converted = new, set[str]()
    for cell in spec.all_cells:
        known = old.migrations.get(cell.soma_path, 0)
        pending = (x for x in reversed(cell.soma_migrations or ()) if x.number > known)
        steps = (step for x in pending for step in (*x.conversions, *x.rewrites))
        for step in (step for step in steps if step.on_read or not step.kind):
            for name in old.tables.keys() & converted_tables(spec, cell, step):
                stored = _before(stored, old, name, cell, step)
                converted.add(name)
    return replace(stored, tables={name: stored.tables[name] for name in sorted(converted)})


def _with_own_steps(name: str, table: Table, others: Sequence[Schema]) -> Table:
    """A migration moves only some runs, so a position that no other schema has may be in use."""
    assert table.workflow is not None
    flows = (schema.tables[name].workflow for schema in others if name in schema.tables)
    known = {step.position for flow in flows if flow for step in flow.steps}
    moved = tuple(step.stored for step in table.workflow.steps if step.position in known)
    return replace(table, workflow=replace(table.workflow, moved=moved, skippable=()))


def _of_rows_from(number: int, difference: Difference) -> Difference:
    """Limit a difference to the rows whose stamp is at least `number`, and hide the stamps."""
    if (test := difference.affects) is None or difference.impact == Impact.UNFINISHED_MIGRATION:
        return difference

    def affects(key: Key, stored: Value) -> bool:
        stamp, value = unstamped(stored)
        return stamp >= number and test(key, value)

    return replace(difference, affects=affects)


def _before(
    schema: Schema, old: Schema, name: str, cell: type[Cell], step: ConversionSpec
) -> Schema:
    """Return the schema that a step expects of a table, given the one that it leaves."""
    table = schema.tables.get(name, old.tables[name])
    if step.kind == "jobs":
        stored = cell.soma_handlers[step.source].was or f"{cell.soma_path}.{step.source}"
        own, taken = schema.handlers[stored], schema.handlers[f"{cell.soma_path}.{step.old}"]
        left = schema.handlers.get(f"{cell.soma_path}.{step.new}", own)
        handler = _with_later_parameters(taken, left, own)
        types, (was, now, later) = schema.types, map(_parameter_types, (taken, left, own))
        for param in (param for param in was if param in now and param in later):
            types = declaring_later_fields(types, was[param], now[param], later[param])
        return replace(schema, types=types, handlers={**schema.handlers, stored: handler})
    if table.workflow is not None:
        moved = (*table.workflow.moved, *dict(step.moves))
        table = replace(table, workflow=replace(table.workflow, moved=moved))
    elif step.kind == "state":
        machine = cell.soma_machines[step.source]
        moves = {unmarked(machine.stored(a)): unmarked(machine.stored(b)) for a, b in step.moves}
        table = _with_states(table, moves, next(iter(old.tables[name].states)))
    else:
        declared, kind = parse_type(table.type), parse_type(step.old)
        if step.kind == "keys" and kind.name in ("List", "Any"):
            kind = parse_type(old.tables[name].type).key
        if step.later and name in schema.tables:
            result = parse_type(step.new) if step.target == step.source else kind
            types = declaring_later_fields(schema.types, kind, result, declared.row)
            schema = replace(schema, types=types)
        args = (kind, declared.row) if step.kind == "keys" else (*declared.args[:-1], kind)
        table = replace(table, type=str(declared._replace(args=args)), constrained="")
    return replace(schema, tables={**schema.tables, name: table})


def _with_later_parameters(taken: Signature, left: Signature, own: Signature) -> Signature:
    """Return what a conversion takes, and the parameters that it carries along unseen."""
    known = {*taken.params, *left.params}
    later = {name: x.text for name, x in _parameter_types(own).items() if name not in known}
    return replace(
        own,
        params=(*taken.params, *later),
        types=(*taken.types, *later.values()),
        optional=(*taken.optional, *later),
        constrained=taken.constrained and (*taken.constrained, *later.values()),
    )


def _parameter_types(handler: Signature) -> dict[str, TypeName]:
    return dict(zip(handler.params, map(parse_type, handler.types), strict=False))


def _with_states(table: Table, moves: Mapping[str, str], initial: str) -> Table:
    """Entities without a transition have no row, so they can move only to the new initial state."""
    first = {initial: initial} if moves.get(initial) == next(iter(table.states)) else {}
    return replace(table, states={**first, **table.states, **{one: one for one in moves}})

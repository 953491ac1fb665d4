"""Which differences between two schemas the pending migrations of a program account for."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import replace
from typing import NamedTuple

from ..errors import UNAVAILABLE
from ..migrations.cell_migrations import Fence
from ..migrations.stamps import unstamped
from ..model.migration_spec import MigrationSpec, WrongVersion
from ..model.stored_types import parse_type
from ..storage.rows import Key
from ..txn.cell import Cell
from ..txn.program import ProgramSpec
from ..values import Value
from .comparison import REUSES_IDS, UNFINISHED, Difference, differences
from .model import Schema
from .type_changes import MISNAMES, MISREADS


class Covered(NamedTuple):
    """The first pending migration of a table, and the type that it converts; empty for a drop."""

    number: int
    old: str


class PendingMigrations:
    """The migrations of a program that have not finished on data whose cells have `fences`."""

    def __init__(self, spec: ProgramSpec, schema: Schema, fences: Mapping[str, Fence]) -> None:
        self._spec = spec
        self._schema = schema
        self._fences = fences
        done = {path: fence.done for path, fence in fences.items()}
        self._covered = covered_tables(spec, done)
        self._untouched = {
            name: source
            for name, source in source_tables(spec, done).items()
            if self._fence(name).started == self._fence(name).done
        }
        """The tables whose rows must all have the type that their first conversion expects."""

    def _fence(self, table: str) -> Fence:
        return self._fences[self._schema.tables[table].cell]

    def covers(self, difference: Difference) -> bool:
        """Return whether a migration converts or drops the rows that a difference concerns."""
        return difference.table in self._covered and difference.harm != REUSES_IDS

    def remaining(self, old: Schema, found: list[Difference], is_new: bool) -> list[Difference]:
        """Return the differences from `old` that the migrations do not settle.

        A program that `is_new` to the data is also compared with what its conversions expect.
        Raises WrongVersion if it has changed the steps of a migration that is under way.
        """
        self._check_steps(old)
        remaining = [_of_rows_from(0, one) for one in found if not self.covers(one)]
        later = covered_tables(self._spec, old.migrations)
        for one in filter(self.covers, found):
            # If `old` had the migration too, the rows that it has converted stay as they are.
            if one.affects and one.table not in later and one.table not in self._untouched:
                number = self._covered[one.table].number
                is_stamped = self._fence(one.table).floor < number
                remaining.append(_of_rows_from(number if is_stamped else 0, one))
        return remaining + (misfits(old, self._schema, self._untouched) if is_new else [])

    def _check_steps(self, old: Schema) -> None:
        """Stored rows and the stored progress depend on the steps that a migration began with."""
        for path, fence in self._fences.items():
            for number, steps in old.steps.get(path, {}).items():
                is_running = fence.done < number <= fence.started
                if is_running and self._schema.steps[path].get(number) != steps:
                    raise WrongVersion(
                        f"migration {number} of {path} has begun to change the stored data, so its"
                        f" steps must stay: {', '.join(steps)}. Restore them, and make other"
                        " changes in the next migration",
                        UNAVAILABLE,
                    )


def _of_rows_from(number: int, difference: Difference) -> Difference:
    """Limit a difference to the rows whose stamp is at least `number`, and hide the stamps."""
    if (test := difference.affects) is None or difference.harm == UNFINISHED:
        return difference

    def affects(key: Key, stored: Value) -> bool:
        stamp, value = unstamped(stored)
        return stamp >= number and test(key, value)

    return replace(difference, affects=affects)


def covered_tables(spec: ProgramSpec, done: Mapping[str, int]) -> dict[str, Covered]:
    """Return the tables that are converted or dropped after each cell's migration `done`."""
    found: dict[str, Covered] = {}
    for cell, migration in _pending(spec, done):
        for step in migration.conversions:
            if step.source == step.target:
                found[cell.soma_slots[step.source].table] = Covered(migration.number, step.old)
        for drop in migration.drops:
            found[drop.tables(cell.soma_path)[0]] = Covered(migration.number, "")
    return found


def source_tables(spec: ProgramSpec, done: Mapping[str, int]) -> dict[str, Covered]:
    """Return the tables that conversions read after each cell's migration `done`."""
    return {
        cell.soma_slots[step.source].table: Covered(migration.number, step.old)
        for cell, migration in _pending(spec, done)
        for step in migration.conversions
    }


def _pending(
    spec: ProgramSpec, done: Mapping[str, int]
) -> Iterator[tuple[type[Cell], MigrationSpec]]:
    """Yield the migrations after each cell's migration `done`, the last one first."""
    for cell in spec.all_cells:
        for migration in reversed(cell.soma_migrations or ()):
            if migration.number > done.get(cell.soma_path, 0):
                yield cell, migration


def _before_migrations(schema: Schema, sources: Mapping[str, Covered]) -> Schema:
    """Return the schema that the pending conversions expect of the stored rows."""
    tables = dict(schema.tables)
    for name, (_, old) in sources.items():
        declared = parse_type(tables[name].type)
        expected = declared._replace(args=(*declared.args[:-1], parse_type(old)))
        tables[name] = replace(tables[name], type=str(expected), constrained="")
    return replace(schema, tables=tables)


def misfits(old: Schema, new: Schema, sources: Mapping[str, Covered]) -> list[Difference]:
    """Return how the rows of `old` differ from what the pending conversions of `new` expect."""
    found = []
    for name in (name for name in sources if name in old.tables and old.converts(name)):
        if (was := old.tables[name]).cell != new.tables[name].cell:
            text = (
                f"{new.tables[name]} has a migration in '{was.cell_name}', and migration"
                f" {sources[name].number} of its new cell would convert its rows again"
            )
            advice = "move the slot without its migrations, and add new ones in a later version"
            found.append(Difference(name, MISREADS, text, advice=advice))
    for one in differences(old, _before_migrations(new, sources)) if sources else ():
        number, expected = sources.get(one.table, (0, ""))
        if expected and one.harm not in (REUSES_IDS, MISNAMES, UNFINISHED):
            advice = "declare the slot's keys and the conversion's parameter as they are stored"
            text = f"migration {number} expects {expected}, but in {one.text}"
            found.append(replace(one, text=text, advice=advice))
    return found

"""Rejects a version whose new defaults make a rule false for the stored rows (design/schemas.md).

A default gives every stored row a value, as a conversion does, so it is judged like one.
"""

from collections.abc import Iterator, Mapping
from functools import partial
from typing import NamedTuple

from ..base import limits
from ..errors import UNAVAILABLE
from ..jobs.transactions import transact
from ..model.migration_spec import WrongVersion
from ..model.stored_types import StoredField, StoredTypes, TypeName
from ..storage.hints import yield_to_requests
from ..txn.slots.unique_fields import field_path
from ..txn.transaction import CURRENT
from .model import Schema
from .rehearsal import Fences, read_fences, try_on_migrated_copy
lazy from ..executor.app import App
lazy from ..rules.constraint import Constraint
lazy from ..rules.status import Status, advance, violations_text

_WAY_OUT = "give the rows their values in a migration, or add the rule in a later deploy"


class _NewDefault(NamedTuple):
    """The default of `field`, which is below the field `root` of a table's rows, or is that."""

    table: str
    root: str
    field: str
    is_new_field: bool


async def check_new_defaults(app: App, old: Schema) -> None:
    """Raise WrongVersion if stored rows violate a rule that reads a default which `old` lacks."""
    if app.rules is None or not (defaults := list(_new_defaults(app, old))):
        return
    migrated = set(_migrated_tables(await read_fences(app)))
    causes: dict[Constraint, _NewDefault] = {}
    for default in (default for default in defaults if default.table not in migrated):
        for constraint in _readers(app, default):
            # An unchanged rule cannot name a new field, so its violations are old ones.
            if not (default.is_new_field and constraint.digest in (old.rules or ())):
                causes.setdefault(constraint, default)
    if causes:
        by_digest = {constraint.digest: default for constraint, default in causes.items()}
        tables = [*constraint.tables for constraint in causes]
        trial, problem = partial(_validate, by_digest), "the new defaults cannot be checked"
        await try_on_migrated_copy(app, trial, problem, _WAY_OUT, tables)


def _new_defaults(app: App, old: Schema) -> Iterator[_NewDefault]:
    types = app.spec.types
    for decl in (*cell.soma_slots.values() for cell in app.cells.values()):
        if decl.table not in old.tables:
            continue
        row = decl.declared.row
        for record in types.reachable(row):
            for field, is_new in _fields_with_new_defaults(types, old.types, record):
                roots = [field.name] if record.name == row.name else _roots(types, row, record)
                name = f"{record.name}.{field.name}"
                yield from (_NewDefault(decl.table, root, name, is_new) for root in roots)


def _fields_with_new_defaults(
    types: StoredTypes, old: StoredTypes, declared: TypeName
) -> Iterator[tuple[StoredField, bool]]:
    """Yield each such field of a record type, and whether the field is new too."""
    if (record := types.records.get(declared.name)) is None:
        return
    for before in (other for other in old.records.values() if other.stored == record.stored):
        had = {field.stored: field for field in before.fields}
        for field in (field for field in record.fields if field.default is not None):
            if field.stored not in had or had[field.stored].default is None:
                yield field, field.stored not in had


def _roots(types: StoredTypes, row: TypeName, inner: TypeName) -> list[str]:
    """Return the fields of a row that may hold a record type, or "" if the row has no fields."""
    if row.name not in types.records:
        return [""]
    return [
        field.name
        for field in types.records[row.name].fields
        if any(part.name == inner.name for part in types.reachable(field.declared))
    ]


def _migrated_tables(fences: Fences) -> Iterator[str]:
    """Yield the tables that a pending migration writes. That one checks the rules itself."""
    for cell, fence in fences.items():
        for migration in (x for x in cell.migrations.values() if x.number > fence.done):
            for step in (*migration.conversions, *migration.rewrites):
                yield cell.cell.soma_table(step.target)
            for used in (used for used in migration.backfill_slots if used.is_written):
                yield cell.peers[used.cell].cell.soma_table(used.slot)


def _readers(app: App, default: _NewDefault) -> Iterator[Constraint]:
    """Yield the rules, invariants, foreign keys and `unique`s that may read a default."""
    assert app.rules is not None
    for constraint, rule in app.rules.declared.items():
        for read in (*part.reads for part in rule.parts):
            used = {*(read.uses or ()), read.field, *read.further_fields}
            is_used = read.uses is None or not default.root or default.root in used
            if read.table == default.table and is_used:
                yield constraint
    for constraint, fields in app.rules.unique.items():
        roots = (field_path(field)[0] for field in fields)
        if constraint.tables[0].name == default.table and default.root in roots:
            yield constraint


async def _validate(causes: Mapping[str, _NewDefault], copy: App) -> None:
    """Raise WrongVersion if a copy's rows violate a constraint that has one of some digests."""

    async def step(constraint: Constraint, status: Status) -> Status:
        CURRENT.get().row_limit = 0
        return await advance(constraint, status, limits.VALIDATION_ROWS)

    assert copy.rules is not None
    for constraint in (one for one in copy.rules.constraints if one.digest in causes):
        status = Status()
        while not status.done:
            status = await transact(copy, copy.top_level[0], partial(step, constraint, status))
            await yield_to_requests()
        if status.violations:
            is_secret = any(table.rules.encrypted for table in constraint.tables)
            rows = violations_text(constraint, status, 0 if is_secret else limits.RULE_SHOWN_KEYS)
            field = causes[constraint.digest].field
            problem = f"the new default of '{field}' leaves {constraint.title} violated by {rows}"
            raise WrongVersion(f"{problem}; nothing was changed: {_WAY_OUT}", UNAVAILABLE)

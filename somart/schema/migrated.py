"""Which differences between two schemas the pending migrations of a program account for."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from typing import NamedTuple

from ..model.stored_types import parse_type
from ..txn.program import ProgramSpec
from .comparison import REUSES_IDS, Difference, differences
from .model import Schema
from .type_changes import MISNAMES


class Covered(NamedTuple):
    """The first pending migration of a table, and the type that it converts; empty for a drop."""

    number: int
    old: str


def covered_tables(spec: ProgramSpec, done: Mapping[str, int]) -> dict[str, Covered]:
    """Return the tables that are converted or dropped after each cell's migration `done`."""
    found: dict[str, Covered] = {}
    for cell in spec.all_cells:
        for migration in reversed(cell.soma_migrations or ()):
            if migration.number <= done.get(cell.soma_path, 0):
                break
            for step in migration.conversions:
                if step.source == step.target:
                    found[cell.soma_slots[step.source].table] = Covered(migration.number, step.old)
            for drop in migration.drops:
                found[drop.tables(cell.soma_path)[0]] = Covered(migration.number, "")
    return found


def _before_migrations(schema: Schema, covered: Mapping[str, Covered]) -> Schema:
    """Return the schema that the pending conversions expect of the stored rows."""
    tables = dict(schema.tables)
    for name, (_, old) in covered.items():
        if old:
            declared = parse_type(tables[name].type)
            expected = declared._replace(args=(*declared.args[:-1], parse_type(old)))
            tables[name] = replace(tables[name], type=str(expected))
    return replace(schema, tables=tables)


def misfits(old: Schema, new: Schema, covered: Mapping[str, Covered]) -> list[Difference]:
    """Return how the rows of `old` differ from what the pending conversions of `new` expect."""
    found = []
    for one in differences(old, _before_migrations(new, covered)):
        number, expected = covered.get(one.table, (0, ""))
        if expected and one.harm not in (REUSES_IDS, MISNAMES):
            advice = "declare the slot's keys and the conversion's parameter as they are stored"
            text = f"migration {number} expects {expected}, but in {one.text}"
            found.append(replace(one, text=text, advice=advice))
    return found

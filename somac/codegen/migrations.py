"""Collects what `templates/cell.py.j2` renders for a cell's migrations."""

from __future__ import annotations

from typing import NamedTuple

from ..frontend import nodes as n
from ..frontend.migrations import conversions_of
from ..frontend.printer import type_text
from ..frontend.program import LIVE_KINDS, sections, slots_of
from ..resolve.copied_fields import copied_fields
from ..resolve.runtime_types import runtime_type
from ..resolve.scale_settings import consistency_of
from .literals import value_of
from .routines import Routines


class Conversion(NamedTuple):
    source: str
    target: str
    method: str
    old: str
    new: str
    keeps: list[str]
    keyed: bool


class Drop(NamedTuple):
    name: str
    properties: list[tuple[object, ...]]


class Migration(NamedTuple):
    number: int
    conversions: list[Conversion]
    drops: list[Drop]
    hold: bool


def migrations_of(routines: Routines, cell: n.Cell) -> list[Migration] | None:
    """Return a cell's migrations, or None if no version of it can have any."""
    declared = sections(cell, n.Migration)
    if routines.program.edition is None or cell.kind not in LIVE_KINDS:
        return None
    if consistency_of(cell) not in (None, "strong"):
        return None
    if not (declared or any(map(routines.is_persistent, slots_of(cell).values()))):
        return None
    return [
        Migration(
            migration.number,
            [
                _conversion(routines, cell, step, handler)
                for owner, step, handler in conversions_of(cell)
                if owner is migration
            ],
            [
                Drop(step.name, [(p.name, *map(value_of, p.args)) for p in step.properties])
                for step in migration.steps
                if isinstance(step, n.Drop)
            ],
            migration.hold,
        )
        for migration in declared
    ]


def _conversion(
    routines: Routines, cell: n.Cell, step: n.Conversion, handler: n.Handler
) -> Conversion:
    is_own = step.source == step.target
    return Conversion(
        step.source,
        step.target,
        routines.names.of(cell).handlers[handler.name],
        type_text(handler.params[0].type),
        "Any" if handler.returns is None else runtime_type(handler.returns),
        sorted(copied_fields(routines.program, cell, handler)) if is_own else [],
        len(handler.params) > 1,
    )

"""Checks that a `unique(…)` of a slot can have its effect."""

from __future__ import annotations

from collections.abc import Iterator

from ...frontend import nodes as n
from ...frontend.diagnostics import Diagnostic
from ...frontend.program import slots_of
from ...frontend.spelling import nearest
from ...resolve.scale_settings import consistency_of, is_replicated
from ...resolve.unique_fields import can_enforce_unique, fields_of, unique_fields
from ..context import CheckContext, warning
from .slot_properties import implied_properties

_SCALARS = frozenset({"Int", "Float", "Bool", "Bytes", "Decimal"})


def check_unique(cell: n.Cell, context: CheckContext) -> Iterator[Diagnostic]:
    """Check the consistency level and the fields of each `unique` in a cell."""
    for slot in slots_of(cell).values():
        if not unique_fields(context.program, slot):
            continue
        names = (*(p.name for p in slot.properties), *implied_properties(slot, context.properties))
        for prop in filter(fields_of, slot.properties):
            if not can_enforce_unique(cell, is_replicated(cell, names)):
                yield warning(
                    "W108",
                    f"unique({', '.join(fields_of(prop))}) on '{slot.name}' cannot be enforced"
                    f" with `consistency: {consistency_of(cell)}`: nodes accept writes"
                    " independently",
                    prop,
                    f"move slot '{slot.name}' into a cell with `consistency: strong`, or remove"
                    " `unique`",
                )
            yield from _unknown_fields(slot, prop, context)


def _unknown_fields(slot: n.Slot, prop: n.Property, context: CheckContext) -> Iterator[Diagnostic]:
    row = slot.type.args[-1].name if slot.type.args else ""
    record = context.program.records.get(row)
    if record is None and row not in _SCALARS:
        return
    known = [field.name for field in record.fields] if record else []
    for name in fields_of(prop):
        if name not in known:
            near = nearest(name, known)
            fix = f"write `{near}`" if near else f"name a field of the rows of '{slot.name}'"
            yield warning(
                "W109", f"unique on '{slot.name}': {row} has no field '{name}'", prop, fix
            )

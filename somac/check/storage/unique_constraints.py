"""Checks that a `unique(…)` of a slot can have its effect, and stays within its tenant."""

from collections.abc import Iterator

from somart.core.values.scalars import PRIMITIVES

from ...frontend import nodes as n
from ...frontend.base.spelling import nearest
from ...frontend.declarations.foreign_keys import KEY, foreign_keys
from ...frontend.declarations.tenant_slots import GLOBAL, has_global_field, tenant_path
from ...frontend.diagnostics import Diagnostic
from ...frontend.program import Program, slots_of
from ...resolve.access.tenants import tenant_of
from ...resolve.annotations.scale_settings import consistency_of, is_replicated
from ...resolve.annotations.unique_fields import (
    can_enforce_unique,
    field_path,
    fields_of,
    unique_fields,
)
from ..context import CheckContext, diagnose, error

_SCALARS = frozenset(PRIMITIVES) - {"String"}


def check_unique(cell: n.Cell, context: CheckContext) -> Iterator[Diagnostic]:
    """Check the consistency level and the fields of each `unique` in a cell."""
    for slot in slots_of(cell).values():
        if not unique_fields(context.program, slot):
            continue
        for prop in filter(fields_of, slot.properties):
            if not can_enforce_unique(cell, is_replicated(context.program, cell, slot)):
                yield diagnose(
                    "W108",
                    f"unique({', '.join(fields_of(prop))}) on '{slot.name}' cannot be enforced"
                    f" with `consistency: {consistency_of(cell)}`: nodes accept writes"
                    " independently",
                    prop,
                    f"move slot '{slot.name}' into a cell with `consistency: strong`, or remove"
                    " `unique`",
                )
            unknown = list(_unknown_fields(slot, prop, context))
            yield from unknown or _omitted_tenant(context.program, cell, slot, prop)


def _omitted_tenant(
    program: Program, cell: n.Cell, slot: n.Slot, prop: n.Property
) -> Iterator[Diagnostic]:
    """Report a constraint whose rejection would reveal a value of another tenant."""
    tenant, path = tenant_of(program), tenant_path(slot)
    if tenant is None or path is None or slot is tenant.slot or prop.is_global:
        return
    # A foreign key stays within its tenant, and so determines it.
    keys = (key for key in foreign_keys(cell) if key.slot is slot)
    paths = [path, *(x.path for x in keys if (parent := x.parent(program)) and tenant_path(parent))]
    fields = fields_of(prop)
    if any(f"{one}.".startswith(f"{field}.") for one in paths for field in fields):
        return
    listed = ", ".join(fields)
    message = (
        f"unique({listed}) on '{slot.name}' spans all tenants, so it rejects and reveals the"
        " values of another one"
    )
    if columns := [one for one in paths if not one.startswith(KEY)]:
        fix = f"write `unique({columns[0]}, {listed})`"
    else:
        fix = f"include a field that has `references(field -> {tenant.slot.name})`"
    accept = f"write `unique({listed}, {GLOBAL})`"
    if has_global_field(program, slot):
        accept = f"rename the field `{GLOBAL}` and {accept}"
    yield error("E552", "other", message, prop, f"{fix}; if it should span them, {accept}")


def _unknown_fields(slot: n.Slot, prop: n.Property, context: CheckContext) -> Iterator[Diagnostic]:
    for field in fields_of(prop):
        if found := _problem(slot, field, context):
            yield diagnose("W109", f"unique on '{slot.name}': {found[0]}", prop, found[1])


def _problem(slot: n.Slot, field: str, context: CheckContext) -> tuple[str, str] | None:
    """Return why the rows of a slot cannot have a field, and the fix."""
    records, (names, is_lowercase) = context.program.records, field_path(field)
    owner = slot.type.args[-1].name if slot.type.args else ""
    for depth, name in enumerate(names):
        if owner not in (*records, *_SCALARS) and not (depth and owner in ("String", "List")):
            return None
        known = (
            {one.name: one.type.name for one in records[owner].fields} if owner in records else {}
        )
        if name not in known:
            near = nearest(name, known)
            fix = f"write `{near}`" if near else f"name a field of the rows of '{slot.name}'"
            return f"{owner} has no field '{name}'", fix
        owner = known[name]
    if is_lowercase and owner in (*records, *context.program.sums, *_SCALARS, "List", "Map"):
        return f"`lowercase` takes a String, got {owner}", f"write `{'.'.join(names)}`"
    return None

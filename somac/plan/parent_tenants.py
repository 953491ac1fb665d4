"""Finds the foreign keys that imply the tenant of a row (design/access-control.md).

    orders: Map<Int, Order> [tenant(org), references(event -> events)]

All orders of one event have the `org` of that event. A query with `o.event == e` can therefore test
the caller's membership once, for `events[e].org`.
"""

from collections.abc import Iterator
from typing import NamedTuple

from ..frontend import nodes as n
from ..frontend.declarations.foreign_keys import fields_of, foreign_keys
from ..frontend.declarations.tenant_slots import tenant_path
from ..resolve.annotations.scale_settings import is_replicated, is_shared_slot, shards_of
from ..resolve.annotations.slot_annotations import slot_annotations
from ..resolve.annotations.unique_fields import can_enforce_unique
from ..resolve.code.name_resolution import FoundSlot
from .code import Code, Source
from .columns import ColumnFinder


class ParentTenant(NamedTuple):
    """A foreign key in `column`, which keeps the `tenant` column equal to `fields` of a parent."""

    column: str
    tenant: str
    parent: FoundSlot
    fields: tuple[str, ...]


def parent_tenants(code: Code, slot: FoundSlot) -> Iterator[ParentTenant]:
    """Yield the foreign keys of a slot that refer to the key of another slot of its tenant."""
    program, (cell, declared) = code.program, slot
    own_path = tenant_path(declared)
    if own_path is None or not _is_reliable(code, slot):
        return
    for key in foreign_keys(cell):
        if key.slot is not declared or key.target_field or key.path == own_path:
            continue
        target = key.parent(program)
        fields = fields_of(path) if target and (path := tenant_path(target)) else None
        column, tenant = _column(code, slot, key.path), _column(code, slot, own_path)
        if target is None or fields is None or not (column and tenant):
            continue
        parent = next(x for x in [slot, *program.slots_for(cell, key.target)] if x[1] is target)
        is_beside = is_shared_slot(program, *parent) == is_shared_slot(program, *slot)
        if is_beside and _is_reliable(code, parent):
            yield ParentTenant(column, tenant, parent, tuple(fields))


def tenant_column(code: Code, slot: FoundSlot) -> str:
    """Return the column that has the tenant of a slot's rows, or "" if no index can have one."""
    path = tenant_path(slot[1])
    return _column(code, slot, path) if path and slot[1].type.name == "Map" else ""


def _is_reliable(code: Code, slot: FoundSlot) -> bool:
    """Return whether commits check every change of a slot, and one database has it in the clear."""
    cell, declared = slot
    annotations = slot_annotations(code.program, declared)
    if annotations.expires or annotations.evicts or annotations.encrypted:
        return False
    is_checked = can_enforce_unique(cell, is_replicated(code.program, cell, declared))
    return is_checked and declared.type.name == "Map" and declared.name not in shards_of(cell)


def _column(code: Code, slot: FoundSlot, path: str) -> str:
    """Return the column of a `ForeignKey.path` that is an Int or a String, or else ""."""
    fields = fields_of(path)
    finder = ColumnFinder(code, Source(slot, "keys" if fields is None else "values"))
    found = finder.row
    for name in fields or ():
        found = finder.field(found, name)
    if fields is None and (position := path.partition("[")[2][:-1]):
        found = finder.element(found, n.Int(int(position)))
    return finder.column(found) if found and found.type.kind in ("Int", "String") else ""

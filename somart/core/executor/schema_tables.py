"""Declares the tables of the stored schema (design/schemas.md)."""

from ..backends.placement import ADDED_FIELDS, SCHEMA, checks_records
from ..model.slot_properties import SlotRules
lazy from ..storage.interface import TableHandle
lazy from ..txn.host import Host

OWN_SCHEMA = "#own_schema"
KEY, DIGEST = "schema", "digest"
"""The keys of the record and of its program's digest, which is all that most starts read."""
SLOT, MACHINE, JOBS = "slot", "machine", "jobs"


def kind_of_table(name: str) -> str | None:
    """Return what a stored table is by its name, or None for one of the runtime's own."""
    cell, _, last = name.rpartition(".")
    if cell.endswith(".#machine") and "#" not in last:
        return MACHINE
    if "#" in cell or not cell:
        return None
    if last == "#outbox":
        return JOBS
    return None if "#" in last else SLOT


def is_shared(table: TableHandle) -> bool:
    """Return whether all nodes see the same rows of a table."""
    return table.strong or (table.remote and not table.merges_increments)


def declare_added_fields(app: Host) -> TableHandle | None:
    """Return the table of added fields, if the program needs it."""
    rules = SlotRules(persistent=app.persistent)
    return app.engine.table(ADDED_FIELDS, rules) if checks_records(app.spec) else None


def declare_schema_tables(app: Host) -> list[TableHandle]:
    """Return the table of the schema and, if all nodes share that, one for this node's own data."""
    rules = SlotRules(persistent=app.persistent)
    first = app.engine.table(SCHEMA, rules)
    return [first, app.engine.table(OWN_SCHEMA, rules)] if is_shared(first) else [first]

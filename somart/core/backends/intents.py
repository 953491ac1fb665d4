"""The stored form of an intent: local writes that wait for the other half of their commit."""

from collections.abc import Callable, Mapping
from typing import Any

from ..context.call_context import CallContext
from ..protocols.key_versions import ABSENT, KeyState, decode_version, encode_version
from ..storage.rows import IncrementEntry, Key, TableEntry, TransitionEntry
from ..storage.table_writes import TableWrites
from .tables.table import Table

Writes = Mapping[Table, TableWrites]


def encode_writes(writes: Writes) -> list[list[Any]]:
    """Return the writes to durable tables as a storable value."""
    return [
        [table.name, key, _encode(entry)]
        for table, pending in writes.items()
        if table.durable
        for key, entry in pending.data.items()
    ]


def decode_writes(rows: list[list[Any]], known: Callable[[str], Table | None]) -> Writes:
    """Reverse `encode_writes`, leaving out the tables that the program no longer has."""
    writes: dict[Table, TableWrites] = {}
    for name, key, encoded in rows:
        if (table := known(name)) is not None:
            writes.setdefault(table, TableWrites()).put(key, _decode(key, encoded))
    return writes


def _encode(entry: TableEntry | None) -> dict[str, Any] | None:
    if entry is None:
        return None
    found = {"value": entry.value, "written": entry.written, "expires": entry.expires}
    if isinstance(entry, TransitionEntry):
        found["moves"] = [
            [state, at, cause.cell, cause.handler, cause.by, node]
            for _, state, at, cause, node in entry.transitions
        ]
    elif isinstance(entry, IncrementEntry):
        found["added"] = [entry.amount, entry.default]
        if (base := entry.base) is not None:
            value = [] if base.value is ABSENT else [base.value]
            found["base"] = [encode_version(base.version), *value]
    return found


def _decode(key: Key, found: dict[str, Any] | None) -> TableEntry | None:
    if found is None:
        return None
    if "moves" in found:
        transitions = [
            (key, s, at, CallContext(*cause), node) for s, at, *cause, node in found["moves"]
        ]
        return TransitionEntry(found["value"], found["written"], transitions)
    if "added" not in found:
        return TableEntry(found["value"], found["written"], found["expires"])
    version, *value = found.get("base", [None])
    base = None if version is None else KeyState(decode_version(version), *value)
    amount, default = found["added"]
    return IncrementEntry(found["value"], amount, default, base)

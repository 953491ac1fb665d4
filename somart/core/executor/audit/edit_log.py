"""The stored records of operators' writes: who changed which fields of a row, when and how."""

import secrets
from collections.abc import Iterator, Mapping
from functools import cached_property, partial
from itertools import count, islice
from typing import Any, NamedTuple

from ...backends.placement import EDITS, EPHEMERAL_EDITS, LOCAL_EDITS, inherited_edit_tables
from ...base import limits
from ...base.key_digest import key_digest
from ...model.slot_properties import SlotRules
from ...storage.fetching import gather
from ...storage.interface import KeyRange, TableHandle
from ...storage.rows import Key, TableEntry
from ...txn.cell import Cell
from ...txn.host import Host
from ...txn.transaction import CURRENT, fetched
from ...values import equals_strictly
from ...values.slot_keys import unescaped
from .slot_view import Row, SlotView, display_text, slot_views

FORMAT = 1
CREATED, CHANGED, DELETED = "created", "changed", "deleted"
BULK = "bulk"
"""The action of a record that only counts the `rows` of a slot that have no record of their own."""
PURGED, TOO_LARGE = "purged", "too large"
"""The reasons for which a record's values may be `omitted`."""

_DIGEST_KEY = "digest key"

Record = dict[str, Any]


class Author(NamedTuple):
    """An operator, and the tool `via` which they write."""

    by: str
    via: str


class EditLog:
    """The edit records of an app. Create it before the store opens, and use it in transactions."""

    def __init__(self, app: Host, cells: Mapping[str, Cell]) -> None:
        self._app = app
        self.views = slot_views(cells)
        names = {view: _table_name(view) for view in self.views.values()}
        # The records from before a slot was `encrypted` have its values.
        encrypted = {name for view, name in names.items() if view.slot.rules.encrypted}
        self.tables = {
            view: self._table(name, view.slot.rules.persistent, name in encrypted)
            for view, name in names.items()
        }
        inherited = [
            self._table(name, app.is_persistent(cell), cell.soma_path + EDITS in encrypted)
            for cell in cells.values()
            for name in inherited_edit_tables(app.spec, type(cell))
        ]
        self.all_tables = list(dict.fromkeys([*self.tables.values(), *inherited]))
        self._sequence = count()

    def _table(self, name: str, is_persistent: bool, encrypted: bool) -> TableHandle:
        rules = SlotRules(
            is_persistent, encrypted=encrypted, ttl=limits.EDIT_RETENTION_MS, transient=True
        )
        return self._app.engine.table(name, rules)

    def pending_writes(self) -> Iterator[tuple[SlotView, Key, TableEntry | None]]:
        """Yield the keyed rows of slots that the current transaction writes or deletes."""
        for table, pending in CURRENT.get().writes.items():
            if view := self._by_table.get(table.name):
                yield from ((view, key, entry) for key, entry in pending.data.items())

    @cached_property
    def _by_table(self) -> dict[str, SlotView]:
        return {view.decl.table: view for view in self.views.values()}

    async def record(self, author: Author) -> None:
        """Add the records for the writes of the current transaction to it."""
        transaction = CURRENT.get()
        writes = list(islice(self.pending_writes(), limits.EDITS_RECORDED))
        reads = [partial(view.get, transaction.base, key) for view, key, _ in writes]
        old_rows = await fetched(gather, reads)
        unrecorded = {view: _written_rows(view) for view in self.views.values()}
        times = {view: _version_times(view) for view in self.views.values()}
        now = self._app.engine.clock()
        budget = limits.EDIT_CHARS
        for (view, key, entry), old in zip(writes, old_rows, strict=True):
            unrecorded[view] -= 1
            new = None if entry is None else view.row(entry)
            record = describe_change(view, old, new)
            if not record["fields"] and (old is None) == (new is None):
                continue
            size = sum(len(part or "") for field in record["fields"] for part in field)
            if size > budget:
                record |= {"fields": [], "omitted": TOO_LARGE}
            else:
                budget -= size
            self._store(view, key, times[view].get(unescaped(key), now), author, record)
        for view, rows in unrecorded.items():
            if rows:
                self._store(view, None, now, author, {"action": BULK, "rows": rows, "fields": []})

    def _store(
        self, view: SlotView, key: str | None, at: int, author: Author, change: Record
    ) -> None:
        migrations = view.cell.soma_migrations or ()
        record = {
            "format": FORMAT,
            "slot": view.decl.table,
            "key": key,
            "migration": max((migration.number for migration in migrations), default=0),
            "at": at,
            **author._asdict(),
            **change,
        }
        # The values of a slot must not outlive its `ttl`, or its history, here.
        rules = view.slot.rules
        lifetime = min(filter(None, (limits.EDIT_RETENTION_MS, rules.ttl, rules.history_retention)))
        position = f"{at:015} {next(self._sequence):09} {self._app.new_key()[:8]}"
        entry = TableEntry(record, at, at + lifetime)
        CURRENT.get().write(self.tables[view], _prefix(view, key) + position, entry)

    def records(self, view: SlotView, key: str | None, limit: int) -> list[Record]:
        """Return the newest records of a stored key, or the `BULK` ones for None, newest first."""
        prefix = _prefix(view, key)
        newest = KeyRange(prefix, f"{prefix}~", limit, last=True)
        own = self.tables[view]
        has_moved = view.decl.table.rpartition(".")[0] != view.cell.soma_path
        tables = self.all_tables if has_moved else [own]
        pages = gather(partial(CURRENT.get().scan, table, newest) for table in tables)
        records = {
            # Each cell numbers its own migrations, and this cell's have all followed the move.
            position: entry.value if table is own else {**entry.value, "migration": 0}
            for table, page in zip(tables, pages, strict=True)
            for position, entry in page
        }
        latest = (records[position] for position in sorted(records, reverse=True)[:limit])
        return [record for record in latest if _applies(view, record)]

    def purged(self, record: Record | bytes) -> Record | bytes | None:
        """Return what `soma purge` leaves of a record: no values, and nothing of a deleted row."""
        if isinstance(record, bytes):  # the digest key
            return record
        view = self._by_table.get(record["slot"])
        if view is None or not _applies(view, record):
            return None
        if record["action"] == BULK:
            return record
        if view.get(CURRENT.get(), record["key"]) is None:
            return None
        # The keys of an untyped Map are data too.
        declared = {field.name for field in view.record.fields} if view.record else set()
        names = [[name, None, None] for name, *_ in record["fields"] if name in declared]
        return {**record, "fields": names, "omitted": PURGED}

    def digest_key(self, view: SlotView) -> bytes:
        """Return a secret that the nodes which share a slot have in common."""
        transaction, table = CURRENT.get(), self.tables[view]
        if (entry := transaction.get(table, _DIGEST_KEY)) is None:
            now = self._app.engine.clock()
            entry = TableEntry(secrets.token_bytes(32), now, now + limits.EDIT_RETENTION_MS)
            transaction.write(table, _DIGEST_KEY, entry)
        return bytes(entry.value)


def describe_change(view: SlotView, old: Row | None, new: Row | None) -> Record:
    """Return the `action`, and the `fields` that differ as a name and two masked strings."""
    before, after = view.fields(old), view.fields(new)
    shown_before, shown_after = view.shown(old), view.shown(new)
    fields = [
        [name, display_text(shown_before.get(name)), display_text(shown_after.get(name))]
        for name in before | after
        if not equals_strictly(before.get(name), after.get(name))
    ]
    if new is None:
        return {"action": DELETED, "fields": fields}
    return {"action": CREATED if old is None else CHANGED, "fields": fields}


def _table_name(view: SlotView) -> str:
    """Return the name of a table that is as durable and as widely shared as the slot's own."""
    table = view.slot.table
    if table.strong or table.remote or table.merges_increments:
        suffix = EDITS
    elif not view.slot.rules.persistent:
        suffix = EPHEMERAL_EDITS
    else:
        is_local = any(prop.name == "local" for prop in view.decl.props)
        suffix = LOCAL_EDITS if is_local else EDITS
    return view.cell.soma_path + suffix


def _prefix(view: SlotView, key: str | None) -> str:
    return key_digest(ascii((view.decl.table, key))) + " "


def _applies(view: SlotView, record: Record) -> bool:
    """Return whether a record's key still means the same row: no `convert keys` has followed."""
    return not any(
        migration.number > record["migration"] and view.decl.name in migration.rekeyed
        for migration in view.cell.soma_migrations or ()
    )


def _written_rows(view: SlotView) -> int:
    writes, tables = CURRENT.get().writes, (view.slot.table, view.slot.log)
    return sum(len(writes[table].data) for table in tables if table in writes)


def _version_times(view: SlotView) -> dict[str, int]:
    """Return when the transaction has replaced each key of a `versioned` slot.

    An edit record gets the same time, by which a row's history tells that both are one change.
    """
    writes, history = CURRENT.get().writes, view.slot.history
    if history is None or history.table not in writes:
        return {}
    entries = filter(None, writes[history.table].data.values())
    return {entry.value["key"]: entry.value["replaced_at"] for entry in entries}

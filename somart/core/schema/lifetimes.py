"""Applies a changed `ttl` to stored rows, since every reader goes by a row's own expiry time."""

import json
from typing import Any, Protocol, cast

from ..base import limits
from ..executor.schema_tables import is_shared
from ..storage.interface import AnyStore, KeyRange, TableHandle
from ..storage.lifetime import Lifetime
from ..storage.rows import Item, TableEntry
from ..txn.transaction import CURRENT
from .model import Schema
lazy from ..executor.app import App

PENDING = "lifetimes"
"""The key of the row with the tables that remain to be rewritten, and the position in each."""


class ReplicaRows(Protocol):
    """The part of `Replica` that is used here. Importing it would vendor the cluster's modules."""

    def page(self, table: str, after: str | None) -> list[Item]: ...

    def retime(self, table: str, page: list[Item], lifetime: Lifetime, time: int) -> bool: ...


def replica_of(store: AnyStore) -> ReplicaRows:
    """Return the replica of a store that has `eventual` or `causal` tables."""
    replica: ReplicaRows = cast(Any, store).shared.replica
    return replica


class Lifetimes:
    """The rewrite of the slots whose schema is in `table`. Its methods need a transaction."""

    def __init__(self, app: App, table: TableHandle) -> None:
        self._app, self._table = app, table
        bound = (getattr(c, x.attribute) for c in app.cells.values() for x in c.soma_slots.values())
        slots = (getattr(one, "local", one) for one in bound)
        self._slots = {one.name: one for slot in slots for one in (slot.table, slot.log)}

    def plan(self, old: Schema, new: Schema, only_extensions: bool = False) -> None:
        """Note the slots whose lifetime has changed, or was not recorded.

        With `only_extensions`, no row will expire earlier, so the old version may keep running.
        """
        pending, is_known = self._pending(), old.rules is not None
        for name, table in self._slots.items():
            was, now = (one.tables.get(name.removesuffix("#log")) for one in (old, new))
            if not (was and now and was.kept) or is_shared(table) != is_shared(self._table):
                continue
            if is_known and was.ttl == now.ttl and was.expires_existing >= now.expires_existing:
                continue
            is_longer = was.ttl is not None and (now.ttl is None or now.ttl > was.ttl)
            if only_extensions and not is_longer:
                continue
            shortens = now.expires_existing and not only_extensions
            work = {"ttl": now.ttl, "shortens": shortens, "known": is_known}
            pending[name] = work | {"time": self._app.engine.clock(), "after": None}
        if pending:
            self._store(pending)

    def _pending(self) -> dict[str, dict[str, Any]]:
        entry = CURRENT.get().get(self._table, PENDING)
        return {} if entry is None else dict(json.loads(entry.value))

    def next_table(self, own: Schema) -> str | None:
        """Return a table to rewrite. What a failed deploy has planned with its `ttl` is skipped."""
        for name, work in self._pending().items():
            declared = own.tables.get(name.removesuffix("#log"))
            if name in self._slots and declared is not None and declared.ttl == work["ttl"]:
                return name
        return None

    def step(self, own: Schema) -> bool:
        """Rewrite a page of rows, and return whether more remain."""
        transaction, pending = CURRENT.get(), self._pending()
        if (name := self.next_table(own)) is None:
            return False
        if self._app.migrations is not None:
            self._app.migrations.unwrap(transaction)
        transaction.unchecked, table, work = True, self._slots[name], pending[name]
        lifetime = Lifetime(work["ttl"], work["shortens"], work["known"])
        if table.merges_increments:  # an ordinary write could undo a concurrent one
            replica = replica_of(self._app.engine)
            page = replica.page(name, work["after"])
            if replica.retime(name, page, lifetime, work["time"]):
                # That commit may be lost: wait for the disk, and then check the page again.
                return self._store(pending)
        else:
            page = transaction.scan(table, KeyRange(work["after"], limit=limits.VALIDATION_ROWS))
            for key, entry in page:
                if (new := lifetime.applied(entry, work["time"])) is not entry:
                    transaction.write(table, key, new)
        had_ttl = work["known"] or work["ttl"] or any(entry.expires for _, entry in page)
        if len(page) == limits.VALIDATION_ROWS and (had_ttl or work["after"]):
            work["after"] = page[-1][0]
        else:
            del pending[name]
        return self._store(pending)

    def _store(self, pending: dict[str, dict[str, Any]]) -> bool:
        entry = TableEntry(json.dumps(pending)) if pending else None
        CURRENT.get().write(self._table, PENDING, entry)
        return bool(pending)

"""Adds and drains databases while nodes serve, and needs no program for it (design/postgres.md).

One change of the placement names the target layout, transactions move the rows page by page, and a
second change makes the target current. Nodes write moving rows to their target, so one pass is
enough, and a pass can be repeated.
"""

import json
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial
from typing import NamedTuple

import trio

from ...core.backends.placement import IN_FIRST, REFERENCE
from ...core.backends.sqlite.encryption import SEALED
from ...core.base import limits
from ...core.base.worker_threads import Work, in_thread
from ...core.errors import UNAVAILABLE, UNKNOWN, SomaError
from ...core.model.slot_properties import SlotRules
from ...core.node.database_url import FIRST, DatabaseUrl
from ...core.storage.indexes import index_of
from ...core.storage.interface import Conflict
from ...core.storage.rows import Key, TableEntry
from ...core.txn.event_hub import EventHub
from ..store.batches.member import Member, Outcome
from ..store.batches.node_state import NodeState
from ..store.cached.cache import version_of
from ..store.connections.connection import Blocking, connect
from ..store.layout.meta import read_meta
from ..store.layout.table import PostgresTable, Write
from .databases import Databases
from .identity import claim, identity_at, new_identity, require_prepared_transactions
from .layout import Layout, Names, Placement, in_order
from .participants import Shard
from .table_kinds import MOVABLE

_KEYS = """select key, length(value) from soma.rows where table_id = $1 and key >= $2
order by key limit $3"""
_INDEXES = """select name, array(
    select distinct definition from soma.indexes where table_id = t.id and not retired
) from soma.tables t where not log"""
_LIVE_NODES = "select name, report from soma.nodes where expires > soma.now()"


@dataclass
class Progress:
    """The rows that have been `scanned` of about `total`, and those that were `moved`."""

    total: int = 0
    scanned: int = 0
    moved: int = 0


class _Sealed(NamedTuple):
    content: bytes


class _OpaqueTable(PostgresTable):
    """A table whose encrypted rows are copied as they are. They are in no index."""

    def decode(
        self, key: Key, version: int, kind: str, content: bytes, written: int, expires: int
    ) -> TableEntry:
        if kind == SEALED:
            return TableEntry(_Sealed(content), written, expires, version)
        return super().decode(key, version, kind, content, written, expires)

    def encode(self, key: Key, entry: TableEntry) -> tuple[str, bytes]:
        value = entry.value
        return (SEALED, value.content) if type(value) is _Sealed else super().encode(key, entry)


class Resharding:
    """Changes the databases of `url`. Its methods raise SomaError, and can then be repeated."""

    def __init__(
        self, url: DatabaseUrl, added: Sequence[DatabaseUrl], notify: Callable[[str], None]
    ) -> None:
        self.progress = Progress()
        self.has_begun = False
        self._added = added
        self._notify = notify
        self._indexes: dict[str, list[str]] = {}
        self._meta: dict[str, str] = {}
        node = NodeState(None, limits.SHARD_MOVE_CACHE_BYTES)
        self.databases = Databases(url, node, self._set_up, _quiet)

    def _set_up(self, shard: Shard, connection: Blocking) -> None:
        if shard.name == FIRST:
            self._meta = read_meta(connection)
            self._indexes = dict(connection.execute(_INDEXES).fetchall())
        for name in set(self._indexes).difference(shard.tables):
            table = shard.tables[name] = _OpaqueTable(name, SlotRules(persistent=True), False)
            for text in self._indexes[name]:
                with suppress(ValueError):  # the nodes of a later version add it themselves
                    table.declared.append(index_of(text))
        shard.open(connection)

    async def run(self, drained: Sequence[str] = (), accepted: Sequence[str] = ()) -> Placement:
        """Accept stale shards, finish an interrupted change, then add and drain databases."""
        databases, failure = self.databases, None
        await in_thread(Work.DATABASE, self._open)
        try:
            async with trio.open_nursery() as nursery:
                await databases.start(nursery, EventHub())
                try:
                    await self._reshard(drained, accepted)
                except SomaError as error:  # not as a group of exceptions
                    failure = error
                nursery.cancel_scope.cancel()
        finally:
            databases.close()
        if failure is not None:
            raise failure
        return databases.placement

    def _open(self) -> None:
        """Open the shards. An interrupted run may have made members of the added databases."""
        urls, given = self.databases.urls, set()
        if self._added:
            for url in urls:
                with suppress(SomaError):  # reported below if it is a member
                    given.add(identity_at(url))
        for url in self._added:  # fails now for a misspelled URL, which later looks like an outage
            if not (identity := identity_at(url)) or identity not in given:
                urls.append(url)
                given.add(identity)
        self.databases.open()

    async def _reshard(self, drained: Sequence[str], accepted: Sequence[str]) -> None:
        databases = self.databases
        for one in accepted:
            shard = databases.shards.get(await self._name_of(one, "--accept-stale"))
            if shard is not None and shard.stale:
                await databases.positions.accept(shard)
                self._notify(
                    f"shard {shard.name} is in use again, without the commits that it lost"
                )
        for name in databases.placement.members:
            databases.get(name)
        leaving = [await self._name_of(one, "--drain") for one in drained]
        if FIRST in leaving:
            raise SomaError("the first database cannot be drained: it has the unsharded memory")
        await self._retried(self._settle)
        await self._finish_move()
        await self._retried(partial(self._begin_move, leaving))
        await self._finish_move()
        await databases.recover()
        await databases.drain()

    async def _settle(self) -> None:
        """Wait until an earlier attempt's change of the placement is decided everywhere."""
        placement = self.databases.placement
        await self.databases.commit({n: _member() for n in placement.members}, placement)

    async def _retried(self, step: Callable[[], Awaitable[None]]) -> None:
        deadline = trio.current_time() + limits.SHARD_MOVE_SECONDS
        while True:
            try:
                return await step()
            except Conflict:
                failure = SomaError("the same rows keep changing", UNAVAILABLE)
            except SomaError as error:
                if error.kind not in (UNAVAILABLE, UNKNOWN):
                    raise
                failure = error
                await trio.sleep(limits.POSTGRES_RETRY_SECONDS)
            if trio.current_time() > deadline:
                raise failure
            await self.databases.refresh(self.databases.placement.members)

    # --- the target -------------------------------------------------------------------------------

    async def _name_of(self, given: str, option: str) -> str:
        """Return the name of the database that has this name, or to which this URL leads."""
        placement = self.databases.placement
        identity = await self._identity_at(DatabaseUrl(given)) if "://" in given else None
        for name, known in placement.identities.items():
            if given == name or identity == known:
                return name
        members = ", ".join(placement.members)
        raise SomaError(f"{option} takes the URL or the number of a shard: one of {members}")

    async def _identity_at(self, url: DatabaseUrl) -> str:
        """Identify a database. A URL without credentials stands for the only one printed so."""
        alike = [one for one in self.databases.urls if str(one) == url.secret]
        return await in_thread(Work.DATABASE, identity_at, alike[0] if len(alike) == 1 else url)

    def _kinds(self, layout: Layout) -> dict[str, str]:
        """Return the changes of kind that the last started program waits for."""
        wanted = json.loads(self._meta.get("facts", "{}")).get("distribution", layout.tables)
        kinds = {name: wanted.get(name, IN_FIRST) for name in self._indexes}
        return {name: kind for name, kind in kinds.items() if (layout.kind(name), kind) in MOVABLE}

    async def _begin_move(self, leaving: Sequence[str]) -> None:
        databases, old = self.databases, self.databases.placement
        if old.target is not None:
            return
        joined, added = await in_thread(Work.DATABASE, self._claim_added, old)
        names = tuple(name for name in in_order(old.members, added) if name not in leaving)
        target = Layout(names, old.current.tables).with_tables(self._kinds(old.current))
        if target == old.current:
            return
        announced = old
        if added:  # nodes must find a new database, also because it decides the next change
            announced = replace(
                joined,
                identities=old.identities,
                joining={**old.joining, **{name: joined.identities[name] for name in added}},
                join_deadline=databases.node.clock() + 2000 * limits.SHARD_JOIN_SECONDS,
            )
            await databases.change(old, announced)
        await self._wait_for_nodes(joined, names)
        for name in added:
            await databases.attach(name, joined)
        joining = {name: one for name, one in old.joining.items() if name not in added}
        moving = replace(joined, number=announced.number + 1, target=target, joining=joining)
        await databases.change(announced, moving)

    def _claim_added(self, old: Placement) -> tuple[Placement, Names]:
        """Give identities to the new databases. Return the next placement, and their names."""
        joined, first = replace(old, number=old.number + 1), self.databases.first.url
        added: list[str] = []
        # One that an earlier attempt has announced keeps its name, unless later ones have joined.
        last = max(map(int, old.identities))
        announced = {identity: name for name, identity in old.joining.items() if int(name) > last}
        for url in self._added:
            identity = identity_at(url)
            if identity in (joined.identities[name] for name in (*old.members, *added)):
                continue
            if (name := announced.get(identity)) is None:
                name = str(max(map(int, joined.addresses)) + 1)
                identity = new_identity(old.identities[FIRST])
            joined = replace(
                joined,
                identities={**joined.identities, name: identity},
                addresses={**joined.addresses, name: url.address},
            )
            with connect(first) as connection:
                require_prepared_transactions(connection, first)
            claim(url, self._meta["program"], joined, name)
            added.append(name)
        return joined, tuple(added)

    async def _wait_for_nodes(self, placement: Placement, names: Names) -> None:
        """Wait until every live node reports that it reaches the databases `names`."""
        deadline = trio.current_time() + limits.SHARD_JOIN_SECONDS
        while cut_off := [
            f"node '{node}' cannot reach shard {name} (postgresql://{placement.addresses[name]})"
            for node, report in await self.databases.first.pool.execute(_LIVE_NODES)
            for name in names
            if placement.identities[name] not in _reached_by(node, report)
        ]:
            if trio.current_time() > deadline:
                raise SomaError(
                    f"{'; '.join(cut_off)}: restart each such node with that database's URL after "
                    "its other ones, and run this command again"
                )
            await trio.sleep(limits.POSTGRES_RETRY_SECONDS)

    # --- moving rows ------------------------------------------------------------------------------

    async def _finish_move(self) -> None:
        databases = self.databases
        if (moving := databases.placement).target is None:
            return
        self.has_begun = True
        tables = {*moving.current.tables, *moving.target.tables}
        work = [(table, name) for table in sorted(tables) for name in _sources(moving, table)]
        if unknown := tables.difference(self._indexes):
            await self._require_unregistered(unknown)
        work = [(table, name) for table, name in work if table in self._indexes]
        self.progress.total += sum(databases.get(n).tables[table].estimate for table, n in work)
        for table, name in work:
            await self._move_table(table, name)
        await self._retried(partial(self._end_move, moving.target.databases))

    async def _require_unregistered(self, tables: set[str]) -> None:
        query = "select from soma.tables where name = any($1::text[])"
        if await self.databases.first.pool.execute(query, sorted(tables)):
            raise SomaError("a new version of the program has started meanwhile")

    async def _end_move(self, names: Names) -> None:
        old = self.databases.placement
        if old.target is not None and old.target.databases == names:
            new = replace(old, number=old.number + 1, current=old.target, target=None)
            await self.databases.change(old, new)

    async def _move_table(self, table: str, source: str) -> None:
        start: bytes | None = b""

        async def step() -> None:
            nonlocal start
            assert start is not None
            start = await self._move_page(table, source, start)

        while start is not None:
            await self._retried(step)

    async def _move_page(self, table: str, source: str, start: bytes) -> bytes | None:
        """Move some rows from the key `start` on. Return the next key, or None at the end."""
        placement, shard = self.databases.placement, self.databases.get(source)
        page = await shard.pool.execute(
            _KEYS, shard.tables[table].id, start, limits.SHARD_MOVE_KEYS
        )
        keys, size, scanned = [], 0, 0
        for stored, length in page:
            scanned, start = scanned + 1, stored + b"\0"
            if placement.destinations(table, key := stored.decode()) != (source,):
                keys.append(key)
                size += length
            if len(keys) == limits.SHARD_MOVE_ROWS or size > limits.POSTGRES_BATCH_BYTES:
                break
        if keys:  # a node may have started, or lost a database, since the move began
            await self._wait_for_nodes(placement, placement.final.databases)
        self.progress.moved += await self._move_rows(placement, table, source, keys)
        self.progress.scanned += scanned
        return start if page else None

    async def _move_rows(
        self, placement: Placement, table: str, source: str, keys: list[str]
    ) -> int:
        own = self.databases.get(source).tables[table]
        found = await self.databases.get(source).fetcher.fetch([(own, key) for key in keys])
        rows = {row: entry for row, entry in found.entries.items() if entry is not None}
        members = {source: _member()}
        for (_, key), entry in rows.items():
            members[source].reads[own, key] = version_of(entry)
            names = placement.destinations(table, key)
            if source not in names:
                members[source].writes.append(Write(own, key, None, True))
            for name in set(names).difference(placement.current.holders(table, key)):
                part = self.databases.get(name).tables[table]
                members.setdefault(name, _member()).writes.append(Write(part, key, entry, None))
        if len(members) > 1:
            await self.databases.commit(members, placement)
        return 0 if placement.final.kind(table) == REFERENCE else len(rows)


def _reached_by(node: str, report: str) -> list[str]:
    """Return the identities in a node's report. Raises SomaError if it cannot follow a move."""
    found = json.loads(report or '{"sharded": true, "reaches": []}')
    if not found.get("sharded"):  # it does not read the placement, and would miss rows
        raise SomaError(f"node '{node}' runs a program without `shard`: upgrade or stop it first")
    return list(found["reaches"])


def _sources(placement: Placement, table: str) -> Names:
    """Return the databases from which rows of a table have to be moved or copied."""
    current, final = placement.current, placement.final
    is_growing = not set(final.databases).issubset(current.databases)
    if current.kind(table) != final.kind(table):
        return current.holders(table, None)
    if current.kind(table) == REFERENCE:
        return (FIRST,) if is_growing else ()
    return (
        current.databases if is_growing else in_order((*{*current.databases} - {*final.databases},))
    )


def _member() -> Member:
    return Member({}, (), Outcome())


def _quiet(_line: str) -> None:
    """Ignore a log line: what matters to a command becomes its error."""

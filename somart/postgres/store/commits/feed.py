"""Carries events and the keys of changed background work to all nodes.

A commit adds one row to `soma.feed`. Each node polls for the rows that have become visible since
its last snapshot, so none is missed although they do not commit in the order of their ids. The poll
also synchronizes the node's clock and shows whether the database responds.
"""

import json
import time
from collections.abc import Callable, Mapping

import trio

from ....core.base import limits
from ....core.errors import SomaError
from ....core.txn.event_hub import EventHub
from ..batches.event_order import EventOrder, FeedRow, OrderedFeed
from ..batches.node_state import DatabaseClock
from ..connections.connection import GUARD, REPLACED, DatabaseError, Pool, Statement
from ..layout.table import PostgresTable
from .committer import Committer

_IS_ORIGINAL = "xmin = xid::xid"
"""False for the rows of a dump or a logical replica, whose transaction ids mean nothing here."""
_ROW = "id, extract(epoch from at)::float8, events"
SERVER_START = "extract(epoch from pg_postmaster_start_time())::text"
"""Identifies a run of the server. As a timestamp, it would depend on `DateStyle` and `TimeZone`."""

_POLL = f"""
select soma.now(), pg_current_snapshot()::text, {SERVER_START}, f.*
from soma.require_primary() left join (
    select case when origin <> $2 then changes end, {_ROW} from soma.feed
    where (xid >= pg_snapshot_xmax($1::pg_snapshot)
            or xid = any(array(select pg_snapshot_xip($1::pg_snapshot))))
        and xid < pg_snapshot_xmax(pg_current_snapshot()) and {_IS_ORIGINAL}
        and ($3 or origin <> $2 and changes is not null)
    order by id limit {limits.POSTGRES_FEED_ROWS}
) f on true where {GUARD} order by f.id
"""

_RECENT = f"""
with recent as (
    select {_ROW}, not pg_visible_in_snapshot(xid, $1::pg_snapshot) as is_new,
        pg_visible_in_snapshot(xid, $2::pg_snapshot) as is_polled
    from soma.feed
    where at > now() - interval '{limits.POSTGRES_FEED_SECONDS - limits.POSTGRES_SECONDS} s'
        and {_IS_ORIGINAL}
    order by id desc limit {limits.EVENT_HISTORY}
)
select left(md5(soma.instance() || extract(epoch from pg_postmaster_start_time())), 8),
    coalesce((select min(id) - 1 from recent), pg_sequence_last_value('soma.feed_id_seq'), 0), r.*
from (select) one left join recent r on is_polled
"""
"""Returns the source, the horizon and the rows after it that the snapshot $2 includes. A server
that has lost commits reuses their ids, so each run of a server is a source of its own.
"""

_WRITERS = Statement("""
select virtualtransaction from pg_locks
where relation = 'soma.feed_id_seq'::regclass and pid is not null and mode = 'RowExclusiveLock'
    and database = (select oid from pg_database where datname = current_database())
""")
"""Drawing an id locks the sequence until the commit. Prepared transactions have no events."""


class Feed:
    """Follows a database's commits from the snapshot `position`.

    `server` is the start time of the server that took it. `problem` is why the database could not
    be read last time, or "", and `is_replaced` whether that is because it is another one.
    `data_loss` reports that it has lost commits of this process.
    """

    def __init__(
        self,
        pool: Pool,
        tables: Mapping[str, PostgresTable],
        clock: DatabaseClock,
        committer: Committer,
        order: EventOrder,
    ) -> None:
        self._pool = pool
        self._tables = tables
        self._clock = clock
        self._committer = committer
        self._order = order
        self._events = OrderedFeed(self._wake)
        self._woken = trio.Event()
        self._polled = time.monotonic()
        self._tick = 0
        self._busy = 0.0
        self.server: object = None
        self.position = ""
        self.problem = ""
        self.is_replaced = False
        self.data_loss = ""

    def _wake(self) -> None:
        self._woken.set()

    async def run(self, hub: EventHub, notify: Callable[[str], None], is_first: bool) -> None:
        """Poll until cancelled. Progress streams are in the database that `is_first`."""
        self._committer.on_events = lambda: self._wake() if hub.has_subscribers else None
        if is_first:
            hub.on_urgent = self._wake
        self._order.feeds.append(self._events)
        try:
            while True:
                with trio.move_on_after(self._interval(hub, is_first)):
                    await trio.sleep(limits.POSTGRES_URGENT_POLL_SECONDS)
                    await self._woken.wait()
                self._woken = trio.Event()
                await self._try_poll(hub, notify)
                self._events.is_down = bool(self.problem)
                self._order.deliver(hub)
        finally:
            self._order.feeds.remove(self._events)
            hub.history.remove(self._events.source)

    def _interval(self, hub: EventHub, is_first: bool) -> float:
        is_busy = hub.has_subscribers or self._events.waiting or time.monotonic() < self._busy
        if self.problem or not is_busy:
            return limits.POSTGRES_IDLE_POLL_SECONDS
        is_urgent = hub.urgent and is_first
        return limits.POSTGRES_URGENT_POLL_SECONDS if is_urgent else limits.POSTGRES_POLL_SECONDS

    async def _try_poll(self, hub: EventHub, notify: Callable[[str], None]) -> None:
        """Poll, and log when the database fails or turns out to be another one."""
        try:
            await self._poll(hub, notify)
        except SomaError as error:
            is_replaced = isinstance(error, DatabaseError) and error.state == REPLACED
            if not self.problem or (is_replaced and error.message != self.problem):
                notify(f"{'error' if is_replaced else 'warning'}: {error.message}")
            self.problem = error.message
            self.is_replaced = is_replaced

    async def _poll(self, hub: EventHub, notify: Callable[[str], None]) -> None:
        """Read the new rows. The position advances last, so that a failure loses none."""
        order, events = self._order, self._events
        if events.waiting:
            events.observe_writers([one for (one,) in (await self._pool.run(_WRITERS))[0]])
        sent, tick = time.monotonic(), order.tick()
        params = self.position, self._committer.id, bool(events.source)
        (rows,) = await self._pool.run(Statement(_POLL, params))
        now, position, server, *_ = rows[0]
        self._clock.observe(sent, now)
        if has_restarted := self.server != server:
            await self._on_restart(notify)
        is_late = time.monotonic() - self._polled > limits.POSTGRES_FEED_SECONDS / 2
        is_incomplete = has_restarted or is_late or len(rows) == limits.POSTGRES_FEED_ROWS
        order.is_wanted |= hub.has_subscribers
        if order.is_wanted:
            received = order.tick()
            found = [FeedRow(n, at, e, self._tick, received) for *_, n, at, e in rows if n]
            is_skipped = any(row.events and row.id <= events.horizon for row in found)
            if is_incomplete or is_skipped or not events.source:
                found = await self._restart_events(hub, position)
            events.receive(found, tick)
        self.position, self.server, self._polled, self._tick = position, server, sent, tick
        if had_problem := bool(self.problem):  # listeners may read, so it must be available first
            notify(f"the database {self._pool.url} is available again")
            self.problem = ""
            self.is_replaced = False
        if is_incomplete or had_problem:
            for table in self._tables.values():
                table.notify(None)
        for changes in filter(None, (row[3] for row in rows)):
            self._busy = sent + limits.POSTGRES_REFRESH_SECONDS
            for name, keys in json.loads(changes).items():
                if name in self._tables:
                    for key in keys:
                        self._tables[name].notify(key)

    async def _on_restart(self, notify: Callable[[str], None]) -> None:
        """Allow for a restarted, promoted or recovered server, which may lack recent commits."""
        counters = [table.ids for table in self._tables.values() if table.ids is not None]
        for counter in counters:
            counter.discard()
        for counter in counters:
            await counter.restore_counter()
        if await self._committer.has_lost_commits():
            self.data_loss = (
                f"the database {self._pool.url} has lost acknowledged commits: it was restored to "
                "an earlier time, or a lagging standby was promoted"
            )
            notify(f"error: {self.data_loss}")

    async def _restart_events(self, hub: EventHub, position: str) -> list[FeedRow]:
        """Follow the events from the oldest retained row. Return the rows up to a snapshot."""
        rows = await self._pool.execute(_RECENT, self.position, position)
        source, horizon, *_ = rows[0]
        self._order.restart(hub, self._events, source, horizon)
        ticks = self._tick, self._order.tick()
        return [
            FeedRow(n, at, events, *ticks, is_new) for *_, n, at, events, is_new, _ in rows if n
        ]

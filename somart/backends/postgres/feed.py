"""Carries events and the keys of changed background work to the other nodes.

A commit adds one row to `soma.feed`. Each node polls for the rows that have become visible since
its last snapshot, so none is missed although they do not commit in the order of their ids. The poll
also synchronizes the node's clock and shows whether the database responds.
"""

from __future__ import annotations

import json
import time
from collections.abc import Callable, Mapping

import trio

from ...base import limits
from ...errors import SomaError
from ...storage.rows import Event as Emitted
from ...txn.event_hub import Event, EventHub
from ...values.json_codec import from_json, to_json
from .connection import Pool, Statement
from .table import PostgresTable

_POLL = f"""
select soma.now(), pg_current_snapshot()::text, pg_postmaster_start_time(), f.changes, f.events
from soma.require_primary() left join (
    select id, changes, events from soma.feed
    where (xid >= pg_snapshot_xmax($1::pg_snapshot)
            or xid = any(array(select pg_snapshot_xip($1::pg_snapshot))))
        and xid < pg_snapshot_xmax(pg_current_snapshot()) and origin <> $2
    order by id limit {limits.POSTGRES_FEED_ROWS}
) f on true order by f.id
"""


def encode_event(event: Emitted) -> str:
    return to_json([event.name, list(event.args), event.published])


class DatabaseClock:
    """The server's time, carried forward by this machine's monotonic clock between polls."""

    def __init__(self) -> None:
        self._offset = time.time() - time.monotonic()

    def __call__(self) -> int:
        return int((time.monotonic() + self._offset) * 1000)

    def observe(self, sent: float, server_ms: int) -> None:
        """Correct the clock as little as a response to a request `sent` at that time requires."""
        earliest, latest = (server_ms - 1) / 1000 - time.monotonic(), (server_ms + 1) / 1000 - sent
        self._offset = min(max(self._offset, earliest), latest)


class Feed:
    """Follows the other nodes' commits from the snapshot `position`.

    `problem` is why the database could not be read last time, or "". Progress streams are in the
    database that `is_first`.
    """

    def __init__(
        self,
        pool: Pool,
        tables: Mapping[str, PostgresTable],
        clock: DatabaseClock,
        origin: int,
        is_first: bool,
    ) -> None:
        self._pool = pool
        self._tables = tables
        self._clock = clock
        self._origin = origin
        self._is_first = is_first
        self._polled = time.monotonic()
        self._busy = 0.0
        self._server: object = None
        self.position = ""
        self.problem = ""

    async def run(self, hub: EventHub, tell: Callable[[str], None]) -> None:
        """Poll until cancelled. `tell` is called when the database fails and when it is back."""
        while True:
            with trio.move_on_after(self._interval(hub)) as pause:
                if self._is_first:
                    hub.on_urgent = pause.cancel
                await trio.sleep_forever()
            try:
                await self._poll(hub)
            except SomaError as error:
                if not self.problem:
                    tell(f"warning: {error.message}")
                self.problem = error.message
            else:
                if self.problem:
                    tell(f"the database {self._pool.url} is available again")
                self.problem = ""

    def _interval(self, hub: EventHub) -> float:
        if self.problem or not (hub.has_subscribers or time.monotonic() < self._busy):
            return limits.POSTGRES_IDLE_POLL_SECONDS
        is_urgent = hub.urgent and self._is_first
        return limits.POSTGRES_URGENT_POLL_SECONDS if is_urgent else limits.POSTGRES_POLL_SECONDS

    def _check_server(self, started: object) -> None:
        """A server that has been restarted, promoted or recovered may lack the latest commits."""
        for table in self._tables.values() if self._server not in (None, started) else ():
            if table.ids is not None:
                table.ids.discard()
        self._server = started

    async def _poll(self, hub: EventHub) -> None:
        sent = time.monotonic()
        (rows,) = await self._pool.run(Statement(_POLL, (self.position, self._origin)))
        self._clock.observe(sent, rows[0][0])
        self.position = rows[0][1]
        self._check_server(rows[0][2])
        is_late = time.monotonic() - self._polled > limits.POSTGRES_FEED_SECONDS / 2
        self._polled = sent
        if is_late or self.problem or len(rows) == limits.POSTGRES_FEED_ROWS:
            for table in self._tables.values():
                table.notify(None)
        for *_, changes, events in rows:
            if changes:
                self._busy = sent + limits.POSTGRES_REFRESH_SECONDS
            for name, keys in json.loads(changes).items() if changes else ():
                for key in keys if name in self._tables else ():
                    self._tables[name].notify(key)
            if events and hub.has_subscribers:
                found = from_json(events.decode("utf-8", "surrogatepass"))
                hub.show([Event(name, tuple(args), published) for name, args, published in found])

"""The live nodes of a database and the lease of their leader, which runs the timers.

Each node sends one statement a second, and all times are the database's, so neither session state
nor synchronized clocks are needed. The oldest capable node takes an ended lease. Two leaders
could not repeat a transaction, since each checks its due time; the lease keeps them from
calling other services twice.
"""

import secrets
from collections.abc import Callable
from contextlib import suppress
from typing import NamedTuple

import trio

from ....core.base import limits
from ....core.base.loop_health import LoopHealth
from ....core.errors import SomaError
lazy from ..connections.connection import Pool, Rows

TABLES = """
-- `report` holds the node's errors, for the dashboards of the others.
create table soma.nodes (
    id bigint primary key,
    name text not null,
    address text not null,
    started bigint not null,
    expires bigint not null,
    report text
) with (fillfactor = 50);

-- Nodes have been running without a break from `epoch` until at least `renewed`.
create table soma.lease (
    holder bigint not null,
    term bigint not null,
    acquired bigint not null,
    renewed bigint not null,
    expires bigint not null,
    epoch bigint not null
);
insert into soma.lease values (0, 0, 0, 0, 0, 0);

-- Random keys that all nodes share. A UUID has 122 bits from the server's secure generator.
create table soma.secrets (name text primary key, value bytea not null);
insert into soma.secrets
    select name, sha256(uuid_send(gen_random_uuid()) || uuid_send(gen_random_uuid()))
    from unnest(array['sessions', 'commands']) name;

-- Records that a node is alive, and renews or takes the lease. Returns the live nodes, oldest
-- first, and the lease beside its holder. `since` is null the first time.
create function soma.heartbeat(
    me bigint, my_name text, my_address text, since bigint, new_report text, lasts bigint
) returns table (id bigint, name text, address text, started bigint,
    term bigint, acquired bigint, epoch bigint)
language plpgsql as $$
#variable_conflict use_column
declare
    moment bigint := soma.now();
begin
    perform set_config('lock_timeout', '2s', true);
    since := coalesce(since, moment);
    insert into soma.nodes as n values (me, my_name, my_address, since, moment + lasts, new_report)
        on conflict (id) do update
        set expires = excluded.expires, report = coalesce(excluded.report, n.report);
    update soma.lease set renewed = moment, expires = moment + lasts where holder = me;
    if not found then
        update soma.lease set holder = me, term = term + 1, acquired = moment, renewed = moment,
            expires = moment + lasts, epoch = case when since <= renewed then epoch else moment end
        where expires <= moment and not exists (
            select from soma.nodes n where n.expires > moment and (n.started, n.id) < (since, me)
        );
        if found then
            delete from soma.nodes where id in (
                select id from soma.nodes where expires < moment - 3600000 for update skip locked
            );
        end if;
    end if;
    return query select n.id, n.name, n.address, n.started, l.term, l.acquired, l.epoch
        from soma.nodes n left join soma.lease l on l.holder = n.id and l.expires > moment
        where n.expires > moment order by n.started, n.id;
end $$;
"""

_STAND_ASIDE = """
with me as (
    insert into soma.nodes as n
    values ($1::bigint, $2::text, $3::text, soma.now(), soma.now() + $5::bigint, $4::text)
    on conflict (id) do update set started = excluded.started, expires = excluded.expires,
        report = coalesce(excluded.report, n.report)
    returning *
), released as (
    update soma.lease set holder = 0, expires = 0, renewed = soma.now() where holder = $1
)
select n.id, n.name, n.address, n.started, l.term, l.acquired, l.epoch
from (table me union all select * from soma.nodes where id <> $1 and expires > soma.now()) n
left join soma.lease l on l.holder = n.id and n.id <> $1 and l.expires > soma.now()
order by n.started, n.id
"""
"""The heartbeat of a node that cannot lead. It stays the youngest, so that another leads."""
_AWAIT_STANDBY = "select from pg_stat_activity where wait_event = 'SyncRep'"

_LOOP = "the heartbeat that timers depend on"

_HEARTBEAT = """
select * from soma.heartbeat($1::bigint, $2::text, $3::text, $4::bigint, $5::text, $6::bigint)
"""
# A node that leaves between two leaders still proves that the cluster has not stopped.
_LEAVE = """
with gone as (delete from soma.nodes where id = $1::bigint returning started)
update soma.lease set holder = 0, expires = 0, renewed = soma.now()
where holder = $1::bigint or holder = 0 and renewed >= (select started from gone)
"""
_REPORT = "select report from soma.nodes where name = $1::text order by started desc limit 1"
_REPORTS = "select id, name, report from soma.nodes where expires > soma.now() order by started, id"
_OTHERS = "select name, report, expires > soma.now() from soma.nodes where id <> $1::bigint"
_SECRET = "select value from soma.secrets where name = $1::text"


class LiveNode(NamedTuple):
    """A node whose last heartbeat is recent. `address` is that of its HTTP server, if any."""

    id: int
    name: str
    address: str
    started: int


class Lease(NamedTuple):
    """The leader's lease. `epoch` is when the cluster last started with no node running."""

    holder: LiveNode
    term: int
    acquired: int
    epoch: int


class Leadership:
    """One node's heartbeats, and its view of the live nodes and the lease."""

    def __init__(self, pool: Pool, name: str, address: str, log: Callable[[str], None]) -> None:
        self._pool = pool
        self._log = log
        self.loops = LoopHealth()
        self.is_capable: Callable[[], bool] = lambda: True
        self.on_heartbeat: Callable[[], None] = lambda: None
        self._beating = trio.Lock()
        self.me = LiveNode(secrets.randbits(62) + 1, name, address, 0)
        self.nodes = [self.me]
        self.lease: Lease | None = None
        self._leads_until = 0.0
        self._elected = trio.Event()
        self._report = ""
        self.failure = ""

    @property
    def held(self) -> Lease | None:
        """The lease, if this node holds it and it certainly has not ended."""
        return self.lease if trio.current_time() < self._leads_until else None

    async def wait_until_leader(self) -> None:
        """Return once this node holds the lease."""
        while self.held is None:
            await self._elected.wait()

    async def run(self, report: Callable[[], str]) -> None:
        """Send a heartbeat every second, until cancelled. Call `leave` afterwards."""
        while True:
            await trio.sleep(limits.HEARTBEAT_MS / 1000)
            await self.try_beat(report())

    async def try_beat(self, report: str) -> None:
        """Send one heartbeat. A failure is logged, and is in `failure` until one succeeds."""
        try:
            await self.beat(report)
        except SomaError as error:
            self.loops.failed(_LOOP, error)
            if not self.failure:
                cause = await self._cause()
                self._log(f"warning: cluster: cannot send a heartbeat: {error}{cause}")
            self.failure = str(error)
        else:
            if self.failure:  # a session stays read-only if its role or database was at its start
                self._pool.group.close_idle(keep=1)
            self.loops.succeeded(_LOOP)
            self.failure = ""

    async def beat(self, report: str) -> None:
        """Send one heartbeat. Raises SomaError."""
        async with self._beating:
            await self._beat(report)

    async def _cause(self) -> str:
        """Return what explains a timeout, if the server shows it."""
        with suppress(SomaError):
            if await self._pool.execute(_AWAIT_STANDBY):
                return " (commits are waiting for a synchronous standby)"
        return ""

    async def _send(self, report: str | None) -> Rows:
        me = self.me
        if not self.is_capable():
            self._leads_until = 0.0
            return await self._pool.execute(_STAND_ASIDE, *me[:3], report, limits.LEASE_MS)
        return await self._pool.execute_alone(
            _HEARTBEAT, *me[:3], me.started or None, report, limits.LEASE_MS
        )

    async def _beat(self, report: str) -> None:
        me, sent, led = self.me, trio.current_time(), self.lease
        changed = None if report == self._report else report
        self._report = ""  # unknown, if this fails
        rows = await self._send(changed)
        self._report = report
        self.nodes = [LiveNode(*row[:4]) for row in rows]
        self.me = next(node for node in self.nodes if node.id == me.id)
        self.on_heartbeat()
        leases = (Lease(LiveNode(*row[:4]), *row[4:]) for row in rows if row[4] is not None)
        lease = self.lease = next(leases, None)
        self._leads_until = 0.0
        if lease is not None and lease.holder.id == me.id:
            self._leads_until = sent + (limits.LEASE_MS - limits.LEASE_MARGIN_MS) / 1000
            self._elected.set()
            self._elected = trio.Event()
        if lease is not None and lease != led:
            self._log(f"cluster: the leader is '{lease.holder.name}'")

    async def leave(self) -> None:
        """Give up the lease and leave the live nodes. If that fails, both expire by themselves."""
        self._leads_until = 0.0
        with trio.move_on_after(limits.HEARTBEAT_MS / 1000) as scope, suppress(SomaError):
            scope.shield = True
            await self._pool.execute(_LEAVE, self.me.id)

    async def secret(self, name: str) -> bytes:
        """Return a key that all nodes share. Raises SomaError."""
        rows = await self._pool.execute(_SECRET, name)
        if not rows:
            raise SomaError(f"the row '{name}' of soma.secrets is missing")
        return bytes(rows[0][0])

    async def live_reports(self) -> list[tuple[int, str, str]]:
        """Return the id, name and report of each live node, oldest first. Raises SomaError."""
        return [(row[0], row[1], row[2] or "") for row in await self._pool.execute(_REPORTS)]

    async def others(self) -> list[tuple[str, str | None, bool]]:
        """Return the name, report and liveness of each node that has not left."""
        return [(row[0], row[1], row[2]) for row in await self._pool.execute(_OTHERS, self.me.id)]

    async def report_of(self, name: str, _address: str) -> str | None:
        """Return the last report of a node, or None if it cannot be read."""
        try:
            rows = await self._pool.execute(_REPORT, name)
        except SomaError:
            return None
        return rows[0][0] if rows else None

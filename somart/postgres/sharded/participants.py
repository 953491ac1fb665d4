"""A shard, and the steps of `two_phase.py` as SQL on it.

A decision is a row of `DECISIONS` in the deciding database: the names of the prepared databases,
or an empty string for "abort".
"""

import re
import secrets
from collections.abc import AsyncIterator, Collection, Sequence
from contextlib import AsyncExitStack, asynccontextmanager
from functools import partial
from math import ceil

import trio

from ...core.base import limits
from ...core.errors import UNAVAILABLE, UNKNOWN, SomaError
from ...core.model.slot_properties import SlotRules
from ...core.storage.interface import Conflict
from ...core.storage.rows import TableEntry
from ..store.administration.catalog import DECISIONS, PLACEMENT, PLACEMENT_KEY
from ..store.batches.batch import Batch
from ..store.batches.locks import table_lock
from ..store.batches.member import Member, Outcome
from ..store.commits.committer import OUT_OF_MEMORY
from ..store.connections.connection import (
    BEGIN,
    COMMIT,
    GUARD,
    LOCK_TIMEOUT,
    Blocking,
    Connection,
    DatabaseError,
    Pool,
    Statement,
)
from ..store.connections.connection_limit import Use
from ..store.database import Database
from ..store.layout.table import PostgresTable, Write
from . import two_phase
from .two_phase import TransactionId
lazy from ...core.node.database_url import DatabaseUrl
lazy from ..store.batches.node_state import NodeState

_ROLLBACK = Statement("rollback")
_TIMEOUTS = """select set_config('lock_timeout', $1, true),
    set_config('idle_in_transaction_session_timeout', '2s', true)"""
_LOCK = "select pg_advisory_xact_lock($1::bigint)"
_FORGET_COMMITTER = "delete from soma.committers where id = $1"

_GID = re.compile(r"soma:(\w+):(\d+):(\d+):\d+")
_PREPARED = f"""select gid, extract(epoch from clock_timestamp() - prepared)::float8
from pg_prepared_xacts where database = current_database() and {GUARD}"""
_LOCKS_OF = """
select l.classid::bigint << 32 | l.objid::bigint, bool_or(l.mode = 'ExclusiveLock')
from pg_prepared_xacts p
    join pg_locks x on x.transactionid = p.transaction and x.pid is null
    join pg_locks l on l.virtualtransaction = x.virtualtransaction and l.pid is null
where p.gid = any($1::text[]) and l.locktype = 'advisory' group by 1
"""
_TABLE = f"(select id from soma.tables where name = '{DECISIONS}')"
_LOCK_DECISIONS = f"select soma.lock(array[$1::bigint | {_TABLE}], array[true])"
_ABORT = f"""
insert into soma.rows as r (table_id, key, version, kind, value, written, expires)
values ({_TABLE}, $1, 1, 'string', '', 0, soma.now() + {limits.SHARD_ABORT_MS})
on conflict (table_id, key) do update set written = 0 returning r.value <> ''
"""
_COMMITS = f"""select key, value from soma.rows where table_id = {_TABLE} and value <> ''
and {GUARD} order by key limit {limits.POSTGRES_FEED_ROWS}"""
_FORGET = f"""delete from soma.rows where ctid = any(array(
    select ctid from soma.rows where table_id = {_TABLE} and key = any($1::bytea[])
        and value <> '' for update skip locked))"""
_SETTLED_PLACEMENT = """select version from soma.rows where table_id = {table} and key = '{key}'
and case when exists (
    select from pg_prepared_xact()
    where dbid = (select oid from pg_database where datname = current_database())
) then false else not exists (
    select from (
        select txid_snapshot_xip(txid_current_snapshot()) union all
        select generate_series(first, first + age((first & 4294967295)::text::xid) - 1)
        from txid_snapshot_xmax(txid_current_snapshot()) first
    ) unseen(id) where txid_status(id) = 'committed'
) end"""
"""The placement's number, if no transaction was prepared at the time of the statement's snapshot.

Another database may show such a transaction already. It is still prepared, or has ended since the
snapshot. The server cannot tell whether a finished one was prepared, so any such commit counts.
"""
_DECISION_RULES = SlotRules(persistent=True, ttl=limits.SHARD_ABORT_MS, transient=True)


class Shard(Database):
    """A database among several. `trouble` is why it has not been opened yet.

    `stale` is set while it is older than the others (`positions.py`).
    """

    def __init__(self, url: DatabaseUrl, node: NodeState, name: str) -> None:
        super().__init__(url, node, name)
        self.part_pool = Pool(url, limits.SHARD_CONNECTIONS, self.pool.group, Use.LOCKS)
        self.pools.append(self.part_pool)
        self.stale = ""
        self.failure = f"the database {url} has not been opened"
        self.drained = trio.Event()
        self.tables[PLACEMENT] = PostgresTable(PLACEMENT, SlotRules(persistent=True), False)
        self.tables[DECISIONS] = PostgresTable(DECISIONS, _DECISION_RULES, False)
        self.placement_row = self.tables[PLACEMENT], PLACEMENT_KEY
        self.guards.append(self.placement_row)
        self.snapshots.pause = partial(paused_commits, [self])

    def open(self, connection: Blocking) -> None:
        super().open(connection)
        self.statements.placement_query = _SETTLED_PLACEMENT.format(
            table=self.tables[PLACEMENT].id, key=PLACEMENT_KEY
        )

    @property
    def problem(self) -> str:
        """Why it cannot be used, or ""."""
        return self.failure or self.feed.problem or self.stale


def _gid(transaction: TransactionId, database: str) -> str:
    """Return the name of a prepared transaction, which must be unique in its server."""
    return f"soma:{transaction.token}:{transaction.decider}:{transaction.timeout}:{database}"


def _ending(gid: str, commit: bool) -> Statement:
    return Statement(f"{'commit' if commit else 'rollback'} prepared '{gid}'")


def _key(token: str) -> str:
    return f"__{token}"  # reserved keys are not counted


class DatabasePart:
    """A `two_phase.Part`. Its member keeps its place in the queue of its database's committer."""

    def __init__(self, shard: Shard, member: Member) -> None:
        self.name = shard.name
        self.shard = shard
        self.member = member
        self.borrowed = AsyncExitStack()
        self._at_front = trio.Event()
        self._connection: Connection | None = None
        self._committer_id = secrets.randbits(63)
        self._gid = ""

    def enqueue(self, is_last: bool, first: bool) -> None:
        member = self.member
        member.is_part = member.is_held = True
        if not is_last:
            member.on_front = self._at_front.set
            member.outcome.when_done(self._at_front.set)
        self.shard.committer.add(member, first)

    async def lock(self) -> None:
        member, batch = self.member, Batch([self.member], self.shard.node.cache)
        with trio.move_on_after(limits.POSTGRES_SECONDS) as waiting:
            await self._at_front.wait()
            if member.outcome.failure is not None:
                raise member.outcome.failure
            self.shard.committer.check_unblocked(member)
            borrow = self.shard.part_pool.connection()
            self._connection = await self.borrowed.enter_async_context(borrow)
        if waiting.cancelled_caught:
            raise Conflict
        try:
            outdated = await self._apply(batch)
        except DatabaseError as error:
            raise Conflict if error.state == LOCK_TIMEOUT else error from None
        if outdated:
            found = batch.reads.outdated(outdated, self.shard.node.cache)
            raise found.conflict_of(member) or Conflict

    async def _apply(self, batch: Batch) -> list[int]:
        assert self._connection is not None
        locks, number = batch.locks(limits.POSTGRES_KEY_LOCKS), int(batch.has_effects)
        call = batch.call(self._committer_id, number, locks, limits.SHARD_LOCK_SECONDS)
        ((outdated,),) = (await self._connection.run(BEGIN, *call, seconds=batch.seconds))[1]
        return list(outdated)

    async def prepare(self, transaction: TransactionId) -> None:
        assert self._connection is not None
        self._gid = _gid(transaction, self.name)
        forget = Statement(_FORGET_COMMITTER, (self._committer_id,))
        try:
            await self._connection.run(forget, Statement(f"prepare transaction '{self._gid}'"))
        except DatabaseError as error:
            if error.state != OUT_OF_MEMORY:
                raise
            hint = f"{limits.SHARD_CONNECTIONS} for each node"
            message = f"{error.message} (raise max_prepared_transactions to {hint})"
            raise SomaError(message, UNAVAILABLE) from None

    async def finish(self, commit: bool) -> None:
        if (connection := self._connection) is None:
            return
        if self._gid:
            await connection.run(_ending(self._gid, commit))
        else:
            await connection.run(COMMIT if commit else _ROLLBACK)

    async def decide(self, transaction: TransactionId | None, others: Sequence[str]) -> None:
        member = self.member
        if not member.outcome.done:
            if transaction is not None:
                table, key = self.shard.tables[DECISIONS], _key(transaction.token)
                member.reads[table, key] = 0  # conflicts with an abort that recovery has stored
                member.writes.append(
                    Write(table, key, TableEntry(" ".join(others), 0, 0, 1), False)
                )
            self.shard.committer.release(member)
            await member.outcome.wait()
        if member.outcome.failure is not None:
            raise member.outcome.failure


async def run_parts(parts: Sequence[DatabasePart], outcome: Outcome) -> None:
    """Commit or validate queued parts, and decide `outcome`."""
    members = [part.member for part in parts]
    failure: Exception | None = SomaError("the node stopped during the commit", UNKNOWN)
    try:
        async with AsyncExitStack() as stack:
            for part in parts:
                stack.push_async_exit(part.borrowed)
            if any(member.writes or member.uses or member.local_writes for member in members):
                rows = sum(member.rows_read + len(member.writes) for member in members)
                timeout = limits.SHARD_DECISION_SECONDS + rows // limits.POSTGRES_ROWS_PER_SECOND
                transaction = TransactionId(secrets.token_hex(12), parts[-1].name, ceil(timeout))
                await two_phase.commit(transaction, parts)
            else:
                await two_phase.validate(parts)
        failure = None
    except (Conflict, SomaError) as error:
        failure = error
    finally:
        for part in parts:
            part.shard.committer.settle(part.member, failure)
        outcome.decide(failure)


@asynccontextmanager
async def paused_commits(shards: Sequence[Shard]) -> AsyncIterator[None]:
    """Keep databases from committing during a block. Raises SomaError, at the latest after it.

    Every commit locks the placement's table shared, and a prepared one keeps that lock.
    """
    async with AsyncExitStack() as stack:
        connections = []
        for shard in shards:
            if shard.committer.blocked:  # the wait would stop all commits, and be in vain
                raise SomaError(f"{shard.url} has a transaction in doubt", UNAVAILABLE)
            connections.append(
                connection := await stack.enter_async_context(shard.pool.connection())
            )
            timeouts = Statement(_TIMEOUTS, (f"{limits.SHARD_PAUSE_SECONDS}s",))
            lock = Statement(_LOCK, (table_lock(shard.tables[PLACEMENT]),))
            await connection.run(BEGIN, timeouts, lock)
        yield
        for connection in connections:
            await connection.run(COMMIT)


class DatabaseSite:
    """A `two_phase.Site`."""

    def __init__(self, name: str, pool: Pool) -> None:
        self._name = name
        self._pool = pool

    async def prepared(self) -> dict[TransactionId, bool]:
        (rows,) = await self._pool.run(Statement(_PREPARED))
        found = ((_GID.fullmatch(gid), age) for gid, age in rows)
        return {TransactionId(m[1], m[2], int(m[3])): age > int(m[3]) for m, age in found if m}

    async def verdict(self, transaction: TransactionId) -> bool:
        lock = Statement(_LOCK_DECISIONS, (table_lock(None),))
        abort = Statement(_ABORT, (_key(transaction.token).encode(),))
        return bool((await self._pool.run(BEGIN, lock, abort, COMMIT))[2][0][0])

    async def finish(self, transaction: TransactionId, commit: bool) -> None:
        await self._pool.run(_ending(_gid(transaction, self._name), commit))

    async def commits(self) -> dict[str, list[str]]:
        (rows,) = await self._pool.run(Statement(_COMMITS))
        return {key.decode().removeprefix(_key("")): value.decode().split() for key, value in rows}

    async def forget(self, tokens: Collection[str]) -> None:
        await self._pool.execute(_FORGET, [_key(token).encode() for token in tokens])

    async def locks_of(self, transactions: Collection[TransactionId]) -> dict[int, bool]:
        """Return the locks of prepared transactions, and whether each is exclusive."""
        gids = [_gid(transaction, self._name) for transaction in transactions]
        return dict(await self._pool.execute(_LOCKS_OF, gids)) if gids else {}

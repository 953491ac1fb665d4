"""Sends this node's commits to the database, one batch at a time, and finds out what became of it.

Transactions that finish while a batch is under way form the next one.
"""

from __future__ import annotations

import secrets
from collections import Counter
from collections.abc import Awaitable, Callable, Sequence

import trio

from ...core.backends.tables.row_cache import size_of
from ...core.base import limits
from ...core.errors import STORAGE, UNAVAILABLE, UNKNOWN, SomaError
from ...core.node.database_url import FIRST
from ...core.storage.interface import Conflict
from .batch import Batch, Outdated, notify_changes, take_batch
from .connection import BEGIN, COMMIT, REPLACED, Connection, DatabaseError, Pool, Statement
from .fetcher import Fetcher
from .locks import table_lock
from .member import ForeignConflict, Member, are_conflicting, at_front, split_queue
from .node_state import NodeState
from .turns import Turns
from .write_log import WriteLog

_LOCK_SECONDS = 4
_STEPS_PER_HANDLER = 3
"""The steps of the event loop in which a handler that waits for its cell's lock commits."""
FENCE = "select soma.fence($1, $2)"
OUT_OF_MEMORY, LOCK_TIMEOUT = "53200", "55P03"
_BAD_INPUT = ("22", "54")

_END_STALLED = Statement("""
select pg_terminate_backend(pid) from pg_stat_activity
where datname = current_database() and usename = current_user and wait_event = 'ClientRead'
    and state_change < now() - interval '3 s' and pid in (
        select pid from pg_locks
        where locktype = 'advisory' and classid::bigint >> 16 = x'534F'::int
    )
""")
"""Ends the sessions of nodes that vanished with locks of `locks.py` held and a request half sent.
The server's own timeout for idle transactions applies only between requests.
"""

_IN_DOUBT = (
    "this data in {} is locked by a cross-shard transaction, which cannot end while another "
    "database is unavailable"
)

Reload = Callable[[], Awaitable[None]]


class _InDoubt(Exception):
    """The connection was lost after a batch had been sent."""


class Committer:
    """Commits members in the order in which they are added, while `run` runs.

    `reload` reads the tables' layouts again, after another node has changed one. `blocked` has the
    locks of prepared transactions that nobody can decide now, and whether each is exclusive.
    """

    def __init__(
        self, name: str, pool: Pool, fetcher: Fetcher, node: NodeState, reload: Reload
    ) -> None:
        self.id = secrets.randbits(63)
        self.blocked: dict[int, bool] = {}
        self.applied = 0
        """The number of the last batch that the database has acknowledged."""
        self.writes = 0
        """Counts the commits that have written rows, including parts of cross-shard ones."""
        self.on_events: Callable[[], None] = lambda: None
        self._node = node
        self._loop = "the commit loop" if name == FIRST else f"the commit loop of shard {name}"
        self._name = name
        self._pool = pool
        self._fetcher = fetcher
        self._cache = node.cache
        self._local = node.local_writes
        self._reload = reload
        self._number = 0
        self._last_seconds = 0.0
        self._queue: list[Member] = []
        self._sending: Sequence[Member] = ()
        self._has_held = False
        self._pending: WriteLog | None = None
        self.turns = Turns(pool)
        self._wake = trio.Event()

    def add(self, member: Member, first: bool = False) -> None:
        """Queue a member, whose writes are pending from now on.

        One that goes `first` stays behind all parts: it could be waiting for their locks.
        """
        parts = (n + 1 for n, one in enumerate(self._queue) if one.is_part)
        self._queue.insert(max(parts, default=0) if first else len(self._queue), member)
        for write in member.writes:
            write.table.pending[write.key] = write
        if self._pending is not None:
            self._pending.extend(member.writes)
        self._local.hold(member)
        self._has_held |= member.is_held
        if member.on_front is not None:
            self._advance()
        self._wake.set()

    def _unfinished(self) -> list[Member]:
        return [member for member in (*self._sending, *self._queue) if not member.outcome.done]

    def pending(self) -> WriteLog:
        """Return the writes of the unfinished members."""
        if self._pending is None:
            self._pending = WriteLog(self._cache)
            self._pending.extend(one for member in self._unfinished() for one in member.writes)
        return self._pending

    def release(self, member: Member) -> None:
        """Let a held member be sent like any other."""
        member.is_held = False
        self._wake.set()

    def settle(self, member: Member, failure: Exception | None) -> None:
        """Remove a held member, which has been committed in another way or has failed."""
        if member not in self._queue:
            return
        self._queue.remove(member)
        if failure is None:
            self._succeed(Batch([member], self._cache))
        else:
            self._finish(member, failure)
            kind = ForeignConflict if isinstance(failure, ForeignConflict) else Conflict
            lost = Outdated()
            lost.versions[member.version] = kind(
                member.writes[0].table.name if member.writes else ""
            )
            self._without([], lost)
        self._advance()
        self._wake.set()

    def _advance(self) -> None:
        """Tell the held members that have reached the front."""
        self._find_footprints()
        for member in at_front(self._sending, self._queue) if self._has_held else ():
            notify, member.on_front = member.on_front, None
            assert notify is not None
            notify()

    def _find_footprints(self) -> None:
        for member in self._unfinished() if self._has_held else ():
            if not member.footprint:
                member.footprint = self._footprint(member)

    def _footprint(self, member: Member) -> dict[int, bool]:
        """Return a member's locks, and negative ones that order it after the writes it has read."""
        locks = self._locks_of(member) | {-version: False for version in member.depends}
        locks[-member.version] = member.version > 0
        ranged = {read.tables[0] for read in member.ranges}
        for table in ranged.union(write.table for write in member.writes):
            # Appends may overtake each other. But a part that is to be prepared keeps the log's
            # lock, and could wait in the next database for the one that it has overtaken.
            if table.log:
                locks[table_lock(table)] = table in ranged or member.on_front is not None
        return locks

    def _locks_of(self, member: Member) -> dict[int, bool]:
        return Batch([member], self._cache).locks(limits.POSTGRES_KEY_LOCKS).modes

    def _take(self) -> list[Member]:
        """Remove the next batch from the queue."""
        if not self._has_held:
            return take_batch(self._queue)
        self._find_footprints()
        ready, waiting = split_queue(self._queue)
        taken = take_batch(ready)
        self._queue, self._has_held = ready + waiting, bool(waiting)
        return taken

    def check_unblocked(self, member: Member) -> None:
        """Raise SomaError if a member would wait for one of the `blocked` locks."""
        if self.blocked and are_conflicting(self._locks_of(member), self.blocked):
            raise SomaError(_IN_DOUBT.format(self._pool.url), UNAVAILABLE)

    async def wait_for_writes(self, table: str) -> None:
        """Wait until the last pending write to a table is decided."""
        for member in self._unfinished()[::-1]:
            if any(write.table.name == table for write in member.writes):
                await member.outcome.wait()
                return

    async def drain(self) -> None:
        """Wait until the members that have been added so far are decided, before a shutdown."""
        for member in (*self._sending, *self._queue)[::-1]:
            await member.outcome.wait()

    async def run(self) -> None:
        """Work until cancelled."""
        try:
            while True:
                await self._wake.wait()
                self._wake = trio.Event()
                while self._queue and await self._gather_and_commit():
                    pass
        finally:
            self._fail(self._sending, SomaError("the node stopped during the commit", UNKNOWN))
            self._fail_queue(SomaError("the node has stopped", UNAVAILABLE))

    async def _gather_and_commit(self) -> bool:
        """Commit a batch if there is one, after a short wait for handlers that are still running.

        A round trip costs the node and the server as much as several transactions. The wait is no
        longer than the last one took, so it at most doubles the latency of a commit.
        """
        if not self.turns.wanted:
            with trio.move_on_after(min(self._last_seconds, limits.POSTGRES_GATHER_SECONDS)):
                await self._fetcher.wait_idle()
                size = 1  # a single member shows no sign that others will follow
                while size < (size := len(self._queue)):
                    for _ in range(_STEPS_PER_HANDLER):
                        await trio.lowlevel.checkpoint()
        began = trio.current_time()
        if members := self._take():
            await self._commit(members)
            self._last_seconds = trio.current_time() - began
        return bool(members)

    # --- one batch --------------------------------------------------------------------------------

    async def _commit(self, members: list[Member]) -> None:
        """Decide each member."""
        self._sending = members
        key_locks, tries_flags = limits.POSTGRES_KEY_LOCKS, True
        deadline = trio.current_time() + limits.POSTGRES_SECONDS
        attempts: Counter[int] = Counter()  # by size: a batch that loses a member makes progress
        while (batch := self._batch_of(members)).members:
            members = batch.members
            attempts[len(members)] += 1
            if attempts[len(members)] > limits.POSTGRES_COMMIT_ATTEMPTS:
                self._reject(members, too_many_attempts(self._pool))
                break
            try:
                outdated = await self._send(batch, key_locks, tries_flags)
                if outdated is None:
                    members = self._without_losers(members, await self.turns.rivals(members))
                    tries_flags = False
                    continue
            except _InDoubt:  # sending it again is safe only once the fence has ruled it out
                if await self._settle(batch, applied=False, deadline=deadline):
                    break
                continue
            except SomaError as error:  # the server has rolled it back
                state = error.state if isinstance(error, DatabaseError) else ""
                if state == OUT_OF_MEMORY and key_locks:
                    key_locks = 0  # table locks cover everything that key locks would
                    continue
                if state == LOCK_TIMEOUT and await self._may_get_locks(deadline):
                    continue
                await self._on_rejected(members, error)
                break
            if not outdated:
                await self._settle(batch, applied=True, deadline=deadline)
                break
            # Nothing was written, and the remaining members are validated again.
            members = await self._without_outdated(batch, outdated)
        self._sending = ()
        self._advance()

    async def _may_get_locks(self, deadline: float) -> bool:
        """Return whether a batch that has waited in vain for its locks should be sent again."""
        if self.blocked and trio.current_time() < deadline:
            return True  # without the members that are blocked
        return await self._end_stalled_sessions()

    async def _end_stalled_sessions(self) -> bool:
        """Return whether there were any."""
        try:
            return bool((await self._pool.run(_END_STALLED))[0])
        except SomaError:
            return False

    def _batch_of(self, members: list[Member]) -> Batch:
        members = list(filter(self._is_unblocked, members)) if self.blocked else members
        while (batch := Batch(members, self._cache)).losers:
            members = self._without_losers(batch.members, batch.losers)
        return batch

    def _without_losers(
        self, members: list[Member], losers: Sequence[tuple[Member, Conflict]]
    ) -> list[Member]:
        lost = Outdated()
        for member, conflict in losers:
            lost.versions[member.version] = conflict
            self._finish(member, conflict)
        failed = dict(losers)
        return self._without([member for member in members if member not in failed], lost)

    def _is_unblocked(self, member: Member) -> bool:
        try:
            self.check_unblocked(member)
        except SomaError as error:
            self._finish(member, error)
            return False
        return True

    async def _send(self, batch: Batch, key_locks: int, tries_flags: bool) -> list[int] | None:
        """Return the result of `Batch.call`. Raises SomaError if nothing was written."""
        self._number += 1  # each attempt has its own, so a fenced one cannot arrive late
        number = self._number if batch.has_effects else 0
        # The intent is durable first, so after a crash the fence decides the local writes too.
        await self._local.prepare(self._name, batch.members, self.id, number)
        flags = self.turns.flags_to_try(batch.writes) if tries_flags else ()
        call = batch.call(self.id, number, batch.locks(key_locks), _LOCK_SECONDS, flags)
        async with self._pool.connection() as connection:
            return await _call(connection, call, batch.seconds)

    async def _without_outdated(self, batch: Batch, items: list[int]) -> list[Member]:
        if items == [0]:
            try:
                await self._reload()
            except SomaError as error:
                self._fail(batch.members, error)
                return []
            return batch.members
        return self._without(batch.members, batch.reads.outdated(items, self._cache))

    def _without(self, members: list[Member], outdated: Outdated) -> list[Member]:
        """Fail what is outdated or depends on that, also in the queue. Return the other members."""
        left = self._survivors(members, outdated)
        self._queue = self._survivors(self._queue, outdated)
        for member in self._unfinished():  # a failed write may have hidden an earlier one
            for write in member.writes:
                write.table.pending[write.key] = write
        return left

    def _survivors(self, members: list[Member], outdated: Outdated) -> list[Member]:
        left = []
        for member in members:
            # A held part may be prepared already, so only its own validation can reject its reads.
            find = outdated.inherited_by if member.is_held else outdated.conflict_of
            if (conflict := find(member)) is None:
                left.append(member)
            else:
                outdated.versions[member.version] = conflict
                self._finish(member, conflict)
        return left

    async def _on_rejected(self, members: list[Member], error: SomaError) -> None:
        if error.kind == STORAGE and len(members) > 1:  # one member's data must not fail the others
            for member in members:
                await self._commit([member])
            return
        self._reject(members, error)
        if isinstance(error, DatabaseError) and error.state in ("", REPLACED):  # unreachable
            self._fail_queue(error)

    def _reject(self, members: Sequence[Member], error: SomaError) -> None:
        # A client must not be able to make the node unready by sending data that is too large.
        if not (isinstance(error, DatabaseError) and error.state.startswith(_BAD_INPUT)):
            self._node.loops.failed(self._loop, error)
        self._fail(members, error)

    async def _settle(self, batch: Batch, applied: bool, deadline: float) -> bool:
        """Finish a batch that was `applied`, or may have been. False means: send it again.

        No other batch can be sent before this is done, however long it takes. Its members wait for
        a limited time only.
        """
        give_up = trio.current_time() + limits.POSTGRES_SECONDS
        while True:
            try:
                if not applied and batch.has_effects:
                    ((applied,),) = await self._pool.execute(FENCE, self.id, self._number)
                if applied:
                    await self._local.finish(self._name, batch.members)
                break
            except SomaError as error:
                self._node.loops.failed(self._loop, error)
                self._fail_queue(error)
                if trio.current_time() >= give_up:
                    for member in batch.members:
                        reason = f"the outcome of the commit is unknown: {error.message}"
                        member.outcome.decide(SomaError(reason, UNKNOWN))
                if batch.members[0].outcome.done:  # its own session may be in the fence's way
                    await self._end_stalled_sessions()
            await trio.sleep(limits.POSTGRES_RETRY_SECONDS)
        if applied:
            self.applied = self._number if batch.has_effects else self.applied
            self._succeed(batch)
        elif batch.members[0].outcome.done or trio.current_time() >= deadline:
            await self._end_stalled_sessions()  # it may have been waiting for one
            self._reject(batch.members, DatabaseError(self._pool.url, "the connection was lost"))
        else:
            return False
        return True

    # --- outcomes ---------------------------------------------------------------------------------

    def _succeed(self, batch: Batch) -> None:
        # The cache gets the rows before they stop being pending, so no run sees older ones.
        tick = self._cache.tick()
        for changes in batch.log.all_changes():
            changes.index.markers |= changes.markers
            self._cache.ranges.apply(changes.index, changes.by_key, is_own=True)
        self._node.hints.announce(self._name, batch.log)
        for table, writes in batch.writes.items():
            for key, write in writes.items():
                if not write.is_new_record:
                    size = size_of(write.kind, write.content)
                    self._cache.put((table, key), write.entry, tick, size, is_own=True)
        for member in batch.members:
            self._finish(member, None)
        notify_changes(batch)
        if batch.writes:
            self.writes += 1
            self._node.loops.succeeded(self._loop)
        if any(member.events for member in batch.members):
            self.on_events()

    def _finish(self, member: Member, failure: Exception | None) -> None:
        for write in member.writes:
            if write.table.pending.get(write.key) is write:
                del write.table.pending[write.key]
        self._pending = None
        self._local.release(member)
        member.outcome.decide(failure)

    def _fail(self, members: Sequence[Member], error: SomaError) -> None:
        for member in members:
            self._finish(member, SomaError(error.message, error.kind))

    def _fail_queue(self, error: SomaError) -> None:
        queued, self._queue = self._queue, []
        self._fail(queued, SomaError(error.message, UNAVAILABLE))
        for turn in self.turns.wanted:
            turn.end()


def too_many_attempts(pool: Pool) -> DatabaseError:
    """Return the error for a batch that the database keeps returning unapplied."""
    reason = (
        f"a commit was not applied in {limits.POSTGRES_COMMIT_ATTEMPTS} attempts; if soma.tables "
        "was changed manually, restart the node"
    )
    return DatabaseError(pool.url, reason, rejected=True)


async def _call(connection: Connection, call: Statement, seconds: float) -> list[int] | None:
    """Run `soma.commit` and commit."""
    try:
        rows = (await connection.run(BEGIN, call, COMMIT, seconds=seconds))[1]
    except DatabaseError as error:
        if error.rejected:
            raise
        raise _InDoubt from None
    return list(rows[0][0]) if rows else None

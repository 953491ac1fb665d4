"""The databases of a sharded service as one process uses them, and its view of the placement."""

from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from contextlib import closing, suppress
from functools import partial

import trio

from ...core.base import limits
from ...core.base.worker_threads import Work, in_thread
from ...core.errors import UNAVAILABLE, SomaError
from ...core.node.database_url import FIRST, DatabaseUrl
from ...core.storage.rows import TableEntry
from ..store.administration.catalog import upgrade_schema
from ..store.batches.member import Member, Outcome
from ..store.connections.connection import Blocking, Pool, connect
from ..store.layout.table import Write
from ..store.reads.snapshots import Snapshots
from .identity import (
    check_identity,
    locate,
    match_urls,
    read_placement,
    require_prepared_transactions,
)
from .layout import Names, Placement, in_order
from .participants import DatabasePart, DatabaseSite, Shard, paused_commits, run_parts
from .positions import Positions
from .two_phase import recover
lazy from ...core.txn.event_hub import EventHub
lazy from ..store.batches.node_state import NodeState


class Databases:
    """The members of `placement`. `set_up` declares a shard's tables and opens it."""

    def __init__(
        self,
        url: DatabaseUrl,
        node: NodeState,
        set_up: Callable[[Shard, Blocking], None],
        notify: Callable[[str], None],
    ) -> None:
        self.node = node
        self.placement: Placement
        self.first = Shard(url, node, FIRST)
        self.shards = {FIRST: self.first}
        self.urls = list(url.all)
        self.positions = Positions(self._reachable_members, notify)
        self.shard_fields: Callable[[str], Collection[str]] = lambda _table: ()
        """Returns the fields that are known to equal the shard key in all rows of a table."""
        self._url = url
        self._joinable: list[str] = []
        """The identities of the joining databases that this process has just reached."""
        self._missing: set[str] = set()
        """The databases that recovery needs and that are not yet in `_former`."""
        self._set_up = set_up
        self._notify = notify
        self._snapshots: dict[Names, Snapshots] = {}
        self._former: dict[str, Pool] = {}
        """Connections to joining and drained databases, which may have decided commits."""
        self._changing = trio.Lock()
        self._recovering = trio.Lock()
        """Overlapping rounds would both locate a missing database, and one pool would be lost."""
        self._nursery: trio.Nursery | None = None
        self._events: EventHub

    def get(self, name: str) -> Shard:
        """Return a database. Raises SomaError if it is known to be unavailable."""
        shard = self.shards.get(name)
        if shard is None or shard.problem:
            raise SomaError(shard.problem if shard else f"shard {name} is gone", UNAVAILABLE)
        return shard

    def available(self, names: Iterable[str]) -> list[str]:
        return [name for name in names if name in self.shards and not self.shards[name].problem]

    def reached(self) -> list[str]:
        """Return the identities of the members and joining databases that this process can use."""
        members = self.available(self.placement.members)
        return sorted({*(self.placement.identities[name] for name in members), *self._joinable})

    def _reachable_members(self) -> list[Shard]:
        """Return the members whose positions can be compared. A single database has none."""
        members = self.placement.members
        shards = [self.shards[name] for name in members] if members[1:] else []
        return [shard for shard in shards if not (shard.failure or shard.feed.problem)]

    # --- opening ----------------------------------------------------------------------------------

    def open(self) -> None:
        """Open all members. Raises SomaError, unless a later one is only unavailable."""
        with connect(self._url, self._notify) as connection:
            placement = read_placement(connection, self._url)
        if placement is None:
            raise SomaError(f"no program with `shard` has run on the database {self._url}")
        self.placement = placement
        for name, url in match_urls(self.urls, placement, self._notify).items():
            shard = self.shards.setdefault(name, Shard(url, self.node, name))
            try:
                self._open(shard, placement)
            except SomaError as error:
                if name == FIRST or error.kind != UNAVAILABLE:
                    raise
                self._record_failure(shard, error)
            else:
                shard.failure = ""

    def _open(self, shard: Shard, placement: Placement) -> None:
        # A node starts without a later shard, so it waits only for the first.
        with connect(shard.url, self._notify if shard is self.first else None) as connection:
            check_identity(connection, shard.url, placement, shard.name)
            if len(placement.members) > 1:
                require_prepared_transactions(connection, shard.url)
            upgrade_schema(connection)
            self._set_up(shard, connection)

    def _record_failure(self, shard: Shard, error: SomaError) -> None:
        if shard.failure != error.message:
            self._notify(f"warning: {error.message}")
        shard.failure = error.message

    async def attach(self, name: str, placement: Placement) -> None:
        """Open and start a member that is new or was unavailable. A failure becomes its trouble."""
        if name not in self.shards:
            self.shards[name] = Shard(self._url.at(placement.addresses[name]), self.node, name)
        if (shard := self.shards[name]).failure:
            try:
                shard.url = await self._locate(name, placement)
                await in_thread(Work.DATABASE, self._open, shard, placement)
            except SomaError as error:
                self._record_failure(shard, error)
                return
            await self.positions.check(shard)
            shard.failure = ""
            self._notify(f"shard {name} is {shard.url}")
            await self.nursery.start(self._run_shard, shard)
            for table in shard.tables.values():
                table.notify(None)

    async def _locate(self, name: str, placement: Placement) -> DatabaseUrl:
        """Find a database among the unused URLs, or at its last address with known credentials."""
        address = placement.addresses[name]
        used = {s.url.secret for s in self.shards.values() if not s.failure and s.name != name}
        unused = [url for url in self.urls if url.secret not in used]
        unused.sort(key=lambda url: url.address != address)
        candidates = list(dict.fromkeys([*unused, self._url.at(address)]))
        return await in_thread(Work.DATABASE, locate, candidates, placement, name)

    # --- background work --------------------------------------------------------------------------

    @property
    def nursery(self) -> trio.Nursery:
        if self._nursery is None:
            raise SomaError("a commit on PostgreSQL needs an event loop: call `invoke`, not `call`")
        return self._nursery

    async def start(self, nursery: trio.Nursery, events: EventHub) -> None:
        """Start the tasks of all databases, the recovery, and the watch on the placement."""
        self._nursery, self._events = nursery, events
        for name in self.available(self.shards):
            await nursery.start(self._run_shard, self.shards[name])
        await self.positions.check()
        nursery.start_soon(self._follow_positions)
        nursery.start_soon(self._follow_placement)
        nursery.start_soon(self._recover_forever)

    async def _run_shard(
        self, shard: Shard, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED
    ) -> None:
        """Run a database's tasks until it has been drained, and its last requests have ended."""
        with closing(shard):
            async with trio.open_nursery() as nursery:
                shard.start(nursery, self._events, self._notify)
                nursery.start_soon(shard.maintain)
                task_status.started()
                await shard.drained.wait()
                await trio.sleep(limits.POSTGRES_SECONDS)
                del self.shards[shard.name]
                await trio.sleep(limits.POSTGRES_SCAN_SECONDS)
                nursery.cancel_scope.cancel()

    async def _follow_placement(self) -> None:
        while True:
            await trio.sleep(limits.POSTGRES_REFRESH_SECONDS)
            await self.refresh(self.available(self.placement.members)[:1])
            for name in self.placement.members:
                if self.shards[name].failure:
                    async with self._changing:
                        await self.attach(name, self.placement)
            await self._probe_joining()

    async def _probe_joining(self) -> None:
        """Try the databases that `soma reshard` is waiting to add."""
        placement, reached = self.placement, []
        if self.node.clock() < placement.join_deadline:
            for name in placement.joining:
                with suppress(SomaError):  # the command names the nodes that fail
                    await self._locate(name, placement)
                    reached.append(placement.joining[name])
        self._joinable = reached

    async def _follow_positions(self) -> None:
        while True:
            for _ in range(limits.SHARD_POSITION_UPDATES):
                await trio.sleep(limits.POSTGRES_REFRESH_SECONDS / limits.SHARD_POSITION_UPDATES)
                await self.positions.advance()
            await self.positions.check()

    async def refresh(self, names: Iterable[str]) -> None:
        """Adopt the placement of any of some databases if it is newer."""
        for name in names:
            with suppress(SomaError):  # its feed reports it
                shard = self.get(name)
                found = await shard.fetcher.fetch([shard.placement_row])
                await self.adopt(found.entries[shard.placement_row])

    async def adopt(self, stored: TableEntry | None) -> None:
        """Use a stored placement from now on, if it is newer."""
        if stored is None or stored.revision <= self.placement.number:
            return
        async with self._changing:
            if (placement := Placement.of(stored.value)).number > self.placement.number:
                for name in set(placement.members).difference(self.shards):
                    await self.attach(name, placement)
                for name in set(self.placement.members).difference(placement.members):
                    self.shards[name].drained.set()
                self.placement = placement

    async def _recover_forever(self) -> None:
        while True:
            if len(self.placement.addresses) > 1:
                await self.recover()
            await trio.sleep(limits.SHARD_RECOVERY_SECONDS)

    async def recover(self) -> None:
        """Finish what other processes have left in doubt, and note the locks of the rest."""
        async with self._recovering:
            await self._recover()

    async def _recover(self) -> None:
        known, found = self.placement.addresses, await recover(self.placement.members, self._site)
        if any(one.decider not in known for stuck in found.values() for one in stuck):
            await self.refresh(found)  # a database is being added, and its address is stored
            found = await recover(self.placement.members, self._site)
        if await self._connect_missing():
            found = await recover(self.placement.members, self._site)
        for name, stuck in found.items():
            if name in self.shards:
                with suppress(SomaError):
                    self.shards[name].committer.blocked = await self._site(name).locks_of(stuck)

    async def _connect_missing(self) -> bool:
        """Locate the non-members that recovery has asked for. Return whether any was found."""
        before = len(self._former)
        while self._missing:
            name = self._missing.pop()
            with suppress(SomaError):  # its transactions stay in doubt until the next round
                self._former[name] = Pool(await self._locate(name, self.placement), 1)
        return len(self._former) > before

    def _site(self, name: str) -> DatabaseSite:
        if name in self.placement.members or name not in self.placement.addresses:
            return DatabaseSite(name, self.get(name).pool)
        if name not in self._former:
            self._missing.add(name)
            raise SomaError(f"shard {name} has not been located", UNAVAILABLE)
        return DatabaseSite(name, self._former[name])

    async def drain(self) -> None:
        """Wait until the commits that have been submitted are decided."""
        for shard in list(self.shards.values()):
            await shard.committer.drain()
        await self.positions.advance()

    def close(self) -> None:
        for shard in self.shards.values():
            shard.close()
        for pool in self._former.values():
            pool.close()

    # --- transactions -----------------------------------------------------------------------------

    def snapshots(self, names: Names) -> Snapshots:
        """Return the source of common snapshots of some databases. Raises SomaError."""
        shards = [self.get(name) for name in names]
        if len(shards) == 1:
            return shards[0].snapshots
        if (found := self._snapshots.get(names)) is None:
            found = self._snapshots[names] = Snapshots([one.snapshot_pool for one in shards])
            found.pause, found.nursery = partial(paused_commits, shards), self.nursery
        return found

    def guard(self, members: Mapping[str, Member], placement: Placement) -> None:
        """Make members fail unless their databases still have `placement`. Raises SomaError."""
        for name, member in members.items():  # first, so that a conflict names it
            member.reads = {self.get(name).placement_row: placement.number} | member.reads

    def submit(self, members: Mapping[str, Member], first: Sequence[str] = ()) -> Outcome:
        """Commit guarded members as one transaction. In `first`, they go before other commits."""
        if len(members) == 1:
            ((name, member),) = members.items()
            self.shards[name].committer.add(member, name in first)
            return member.outcome
        nursery = self.nursery
        parts = [DatabasePart(self.shards[name], members[name]) for name in in_order((*members,))]
        for part in parts:
            part.enqueue(part is parts[-1], part.name in first)
        outcome = Outcome(parts[-1].member.outcome.local_ticket)
        nursery.start_soon(run_parts, parts, outcome)
        return outcome

    async def commit(self, members: Mapping[str, Member], placement: Placement) -> None:
        """Commit members that were made under `placement`. Raises Conflict or SomaError."""
        self.guard(members, placement)
        outcome = self.submit(members)
        await outcome.wait()
        if outcome.failure is not None:
            raise outcome.failure

    async def change(
        self, old: Placement, new: Placement, members: Mapping[str, Member] | None = None
    ) -> None:
        """Replace the placement in all databases, in one transaction with `members`."""
        stored = TableEntry(new.value(), 0, 0, new.number)
        members = dict(members or {})
        for name in in_order(old.members, new.members):
            member = members.setdefault(name, Member({}, (), Outcome()))
            member.writes.append(Write(*self.get(name).placement_row, stored, True))
        await self.commit(members, old)
        await self.adopt(stored)

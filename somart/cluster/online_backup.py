"""Backs up a cluster: its memory at one commit, and the high-water marks of its ids."""

from collections.abc import Callable, Iterable, Iterator
from functools import partial

import trio

from ..core.backends.version_rows import VersionInfo
from ..core.errors import UNAVAILABLE, SomaError
from ..core.protocols.wire.messages import Write
from ..standalone.backup import BackupSnapshot
from ..standalone.backup_tables import TableBackup
from .engine import ClusterEngine
from .eventual.remote_reads import await_response
from .eventual.replica_state import entry_of_write, from_wire
lazy from ..core.txn.program import ProgramSpec
lazy from .bootstrap import ClusterNode
lazy from .ids.id_allocator import IdAllocator
lazy from .raft.errors import ConsensusFailure

ALLOCATOR_SECONDS = 3.0
"""How long to wait for the id allocator to grant a block."""

ID_GAP = 1 << 20
"""The number of ids to skip if the allocator is unreachable. It exceeds what all other nodes
together can have obtained in the meantime.
"""

_POLL_SECONDS = 0.02


async def member_backup(spec: ProgramSpec, member: ClusterNode) -> Iterator[bytes]:
    """Return the chunks of a backup of the whole cluster.

    Raises SomaError if it would be incomplete, because this node lacks data or part of a sharded
    slot is unavailable.
    """
    engine = member.engine
    _require_data(member)
    is_current = await _catch_up(member)
    # Check again, because the node may have halted or begun to rejoin while it waited.
    _require_data(member)
    snapshot = _snapshot(spec, member)
    snapshot.stale = not is_current
    for part in snapshot.parts:
        await _fetch_shards(engine, part)
    known = set(engine.shared.ids.counters)
    for name in snapshot.counters:
        if name in known and (highest := engine.log_ids.highest(name)) is not None:
            snapshot.ids[name] = highest
        elif name in known:
            snapshot.ids[name] = await _highest_id(engine.shared.ids, name)
    await engine.wait_durable(snapshot.ticket)
    return snapshot.chunks()


async def recovery_backup(
    spec: ProgramSpec, member: ClusterNode, log: Callable[[str], None]
) -> Iterator[bytes]:
    """Halt a node that has lost its quorum and return the chunks of a backup of its data.

    The backup includes the uncommitted tail of the log. Raises SomaError.
    """
    engine = member.engine
    assert engine.log.service is not None
    engine.halt(
        "`soma cluster recover` is in progress; if it fails, run it again or restart this node"
    )
    engine.log.service.apply_uncommitted()
    snapshot = _snapshot(spec, member)
    for part in snapshot.parts:
        try:
            await _fetch_shards(engine, part)
        except SomaError as error:
            log(f"warning: cluster: '{part.table.name}' keeps only this node's keys: {error}")
    for name in engine.shared.ids.counters:
        highest = engine.log_ids.highest(name)
        snapshot.ids[name] = engine.shared.ids.known(name) if highest is None else highest
    await engine.wait_durable(snapshot.ticket)
    return snapshot.chunks()


def _snapshot(spec: ProgramSpec, member: ClusterNode) -> BackupSnapshot:
    """Capture this node's tables, and the last due time that each strong schedule has served."""
    engine = member.engine
    snapshot = BackupSnapshot(spec, engine.local, member.id, engine.shared, engine.log.revision)
    if (fence := engine.log.fence()) is not None:
        snapshot.ticks = {name: due for name, (due, _) in fence.ticks.items()}
    return snapshot


def _require_data(member: ClusterNode) -> None:
    if why := member.engine.halted or member.missing_data():
        raise SomaError(f"{why}; take the backup from a node that is ready", UNAVAILABLE)


async def _catch_up(member: ClusterNode) -> bool:
    """Wait until every acknowledged write to strong memory is applied here.

    Return True if a quorum has confirmed that. Return False on a voter without a quorum: it still
    has a consistent earlier state, which is worth saving in an outage. Raises SomaError on other
    nodes without a quorum, which may never have had all the data.
    """
    service = member.engine.log.service
    if service is None:
        return True  # the program has no strong memory
    if service.raft.leader and await confirm_read(member):
        return True
    raft = service.raft
    if raft.log.configuration(raft.applied).votes(raft.node) and not raft.lacks_acked_entries:
        return False
    raise SomaError(
        "cannot confirm that this node is up to date: no quorum; take the backup from a node "
        "that is ready",
        UNAVAILABLE,
    )


async def confirm_read(member: ClusterNode) -> bool:
    """Return whether a quorum confirms that this node has applied every acknowledged write."""
    decided = trio.Event()
    failures: list[ConsensusFailure | None] = []

    def ready(failure: ConsensusFailure | None) -> None:
        failures.append(failure)
        decided.set()

    if member.engine.log.unavailable_reason():
        return False
    member.engine.log.read(ready)
    member.wake()
    await decided.wait()
    return failures == [None]


async def _fetch_shards(engine: ClusterEngine, part: TableBackup) -> None:
    """Add the keys of a sharded slot that only other nodes store.

    They are read slightly later than the rest of the snapshot.
    """
    remote, name = engine.remote_fetcher.remote, part.table.name
    if remote is not None and part.table.remote and not remote.has_whole_table(name):
        read = partial(remote.entries, name, True)
        writes: list[Write] = await await_response(read, engine.remote_fetcher.waiter)
        merge_writes(part, writes)
        # A deletion reaches only a key's owners, and not a node that has yet to hand its copy over.
        part.live_keys = {write.key for write in writes}


async def _highest_id(ids: IdAllocator, name: str) -> int:
    """Return an upper bound on the ids that any node had used when the snapshot was taken.

    If it is not known locally, allocate a new block, whose ids were unused at that time.
    """
    highest = ids.highest(name)
    if highest is not None:
        return highest
    before = ids.blocks_end(name)
    ids.fetch_block(name)
    with trio.move_on_after(ALLOCATOR_SECONDS):
        while ids.blocks_end(name) == before:  # noqa: ASYNC110 — the ids know no event loop
            await trio.sleep(_POLL_SECONDS)
        return ids.blocks_end(name)
    return before + ID_GAP


def merge_writes(part: TableBackup, writes: Iterable[Write]) -> None:
    """Merge newer writes from other nodes. Raises SomaError if a value cannot be decoded."""
    for write in writes:
        version = from_wire(write.version)
        known = part.version_info(write.key)
        if known is not None and known.version.stamp >= version.stamp:
            continue
        entry = entry_of_write(write)
        part.fetched[write.key] = VersionInfo(version, write.expires, entry is not None)
        if entry is not None:
            part.entries[write.key] = entry
        else:
            part.entries.pop(write.key, None)

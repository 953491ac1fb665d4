"""Removes deleted data from a member's Raft log and replication logs (design/schemas.md)."""

from collections.abc import Callable
from contextlib import suppress

import msgspec
import trio

from ..core.backends.placement import ANSWERS
from ..core.base import limits
from ..core.errors import UNAVAILABLE, SomaError
from ..core.protocols.wire.raft_messages import Entry
from .eventual.replica_state import EXPIRED_MS
from .online_backup import confirm_read
from .raft.errors import ConsensusFailure
from .raft.proposal import Proposal, RangeProposal, TransactionId, unpack
from .raft.replicated_state import WINDOW_KEYS, CommandOutcome
lazy from .bootstrap import ClusterNode
lazy from .raft.service import ConsensusService


async def await_replication(member: ClusterNode) -> None:
    """Wait until this node has all strong writes, and the others have its eventual ones.

    Raises SomaError.
    """
    if member.engine.log.service is not None:
        await _catch_up(member)
        await _empty_conflict_window(member, member.engine.log.service)
    assert member.core is not None
    journal = member.core.journal
    last = journal.last
    await _wait_until(
        lambda: journal.first > last, "this node's writes have not reached all members"
    )


async def purge_logs(member: ClusterNode) -> None:
    """Discard the applied Raft log, and wait for the collection of tombstones. Raises SomaError."""
    engine, core = member.engine, member.core
    assert core is not None
    now = engine.shared.replica.now()
    tables = [table for table in engine.local.stored() if _is_program_table(table.name)]

    def is_collected() -> bool:
        version_tables = map(engine.shared.versions_of, tables)
        return not any(
            versions is not None and versions.has_deleted(now) for versions in version_tables
        )

    await _forget_expired_keys(member)
    grace = core.config.tombstone_ms / 1000
    await _wait_until(
        is_collected, "not all members have confirmed the deletions", grace, pause=1.0
    )
    core.journal.purge_dropped()
    if (service := engine.log.service) is not None:
        await _catch_up(member)
        await _compact(member, service, service.raft.applied)


async def _forget_expired_keys(member: ClusterNode) -> None:
    """Wait until the versions of expired entries, which have their keys, can go, and drop them."""
    shared, now = member.engine.shared, member.engine.clock()
    latest = 0
    for table in member.engine.local.stored():
        can_expire = table.rules.ttl is not None and _is_program_table(table.name)
        if can_expire and (versions := shared.versions_of(table)) is not None:
            expiries = (info.expires for _, info in versions.moment().items())
            latest = max([latest, *(at for at in expiries if at <= now)])
    if latest:
        await _wait_until(
            lambda: member.engine.clock() > latest + EXPIRED_MS, "", EXPIRED_MS / 1000
        )
    while shared.replica.expire():
        await trio.lowlevel.checkpoint()


async def purge_before_stop(member: ClusterNode) -> None:
    """Discard the Raft log up to its last deletion, if that is possible in a moment.

    Later entries stay, because a member that lacks a discarded one needs a whole snapshot.
    """
    if member.core is not None and not member.engine.halted:
        member.core.journal.purge_dropped()
    service = member.engine.log.service
    if service is None or member.engine.halted or member.engine.log.stalled():
        return
    entries = reversed(service.raft.log.entries)
    last_deletion = next((entry.index for entry in entries if _deletes_program_key(entry)), 0)
    if last_deletion and service.raft.leader:
        with trio.move_on_after(limits.STOP_PURGE_SECONDS), suppress(SomaError):
            await _catch_up(member)
            await _empty_conflict_window(member, service)
    if last_deletion:
        with trio.move_on_after(limits.STOP_PURGE_SECONDS), suppress(SomaError):
            await _compact(member, service, min(last_deletion, service.raft.applied))


def _is_program_table(table: str) -> bool:
    """Return whether the keys of a table are chosen by the program, and not by the runtime."""
    return "#" not in table or ".#machine." in table


def _deletes_program_key(entry: Entry) -> bool:
    """Return whether a log entry deletes a key that the program has chosen."""
    if entry.kind != "data":
        return False
    return any(
        row is None and _is_program_table(table)
        for raw in msgspec.msgpack.decode(entry.data, type=list[bytes])
        for command in unpack(raw)
        if isinstance(command, Proposal)
        for table, _, row in command.writes
    )


async def _catch_up(member: ClusterNode) -> None:
    """Wait until this node has applied every acknowledged write. Raises SomaError."""
    if not await confirm_read(member):
        raise SomaError("cannot confirm that this node is up to date: no quorum", UNAVAILABLE)


async def _empty_conflict_window(member: ClusterNode, service: ConsensusService) -> None:
    """Evict the conflict window if it names a deleted key. Running transactions are retried.

    The window is replicated state, so only a proposal may shrink it: one that fills it alone.
    """
    log, state = member.engine.log, service.state
    program_keys = (row_id for row_id in state.key_revisions if _is_program_table(row_id[0]))
    if all(state.tables.has(*row_id) for row_id in program_keys):
        return
    # More writes than the window holds. They delete a key that does not exist, so no data changes.
    filler = ((ANSWERS, "", None),) * (WINDOW_KEYS + 1)
    outcomes: list[CommandOutcome | ConsensusFailure] = []

    def make(id: TransactionId, oldest: int) -> RangeProposal:
        return RangeProposal(id, oldest, state.revision, (), (), (), filler)

    try:
        log.propose(make, outcomes.append)
    except ConsensusFailure as failure:
        outcomes.append(failure)
    member.wake()
    await _wait_until(lambda: bool(outcomes), "the leader does not respond")
    reason = outcomes[0].rejection if isinstance(outcomes[0], CommandOutcome) else str(outcomes[0])
    if reason:
        raise SomaError(f"the conflict window could not be emptied: {reason}", UNAVAILABLE)


async def _compact(member: ClusterNode, service: ConsensusService, index: int) -> None:
    """Discard the Raft log up to `index`, and wait until that is durable. Raises SomaError."""
    raft = service.raft

    def is_replicated() -> bool:
        return not service.leads or all(
            progress.match >= index for node, progress in raft.progress.items() if node != raft.node
        )

    with trio.move_on_after(limits.STOP_PURGE_SECONDS / 2):  # spares the followers a snapshot
        await _wait_until(is_replicated, "")

    def is_compacted() -> bool:
        service.compact_through(index)
        member.wake()
        return raft.log.snapshot_index >= index

    is_compacted()  # also stores the rows of a log that is already empty
    await trio.sleep(limits.PURGE_STEP_SECONDS)
    await _wait_until(is_compacted, "a member is still loading a snapshot")
    await member.engine.local.wait_durable(member.engine.local.last_ticket)


async def _wait_until(
    condition: Callable[[], bool],
    problem: str,
    grace: float = 0,
    pause: float = limits.PURGE_STEP_SECONDS,
) -> None:
    """Poll `condition` every `pause` seconds until it holds.

    Raises SomaError with the text `problem` after the purge timeout plus `grace` seconds.
    """
    deadline = trio.current_time() + grace + limits.PURGE_SECONDS
    while not condition():
        if trio.current_time() > deadline:
            raise SomaError(f"{problem}: see `soma cluster status`", UNAVAILABLE)
        await trio.sleep(pause)

"""Snapshots can be split anywhere, and match the unchunked format of older versions."""

import msgspec
import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st

from somart.cluster.raft.follower_progress import MAX_INFLIGHT_CHUNKS
from somart.cluster.raft.replicated_state import RevisionChange
from somart.cluster.raft.service import ConsensusService
from somart.cluster.raft.snapshot_chunks import IncomingSnapshot, OutgoingSnapshot
from somart.cluster.raft.snapshot_transfer import YIELD_MS, SnapshotTransfers
from somart.core.protocols.wire.raft_messages import (
    Append,
    AppendReply,
    Entry,
    SnapshotChunk,
    SnapshotReply,
)
from tests.backends.raft.mutant_detectors import chunk_upto, lead, member, turn
from tests.backends.raft.service_cluster import MemoryTables, World

texts = st.text(max_size=40) | st.sampled_from(["x" * size for size in (31, 32, 255, 256)])
keys = st.text(max_size=40) | st.integers(1, 1 << 40)
times = st.sampled_from([0, 1, 200, 60_000, 1 << 41])
rows = st.lists(st.tuples(texts, keys, st.tuples(texts, texts, times, times)), max_size=20)
changes = st.lists(
    st.builds(
        RevisionChange, times, st.lists(st.tuples(texts, keys), max_size=3).map(tuple), st.just(())
    ),
    max_size=8,
)


@pytest.mark.slow
@settings(deadline=None, max_examples=25)
@given(st.binary(max_size=300), changes.map(tuple), rows, st.integers(100, 3_000))
@example(b"", (), [("t", "k", ("x" * 70_000, "string", 0, 0))] * 20, 30_000)
def test_chunks_form_one_consistent_snapshot(state, changes, rows, size) -> None:
    sending = OutgoingSnapshot(1, 1, state, changes, len(rows), iter(rows))
    pieces: list[bytes] = []
    offset, done = 0, False
    while not done:
        piece = sending.read_chunk(offset, size)
        assert piece is not None
        assert sending.read_chunk(offset, size) == piece, "it may be asked for again"
        pieces.append(piece[0])
        offset += len(piece[0])
        done = piece[1]
    assert all(len(piece) == size for piece in pieces[:-1])
    whole = msgspec.msgpack.encode((state, changes, rows))
    assert msgspec.msgpack.decode(b"".join(pieces)) == msgspec.msgpack.decode(whole)
    for blob in (b"".join(pieces), whole):
        receiving, found = IncomingSnapshot(), []
        for begin in range(0, len(blob), size):
            found += receiving.feed(blob[begin : begin + size])
        assert (receiving.state, receiving.changes, found) == (state, changes, rows)


def test_a_snapshot_transfer_is_not_restarted_by_concurrent_writes() -> None:
    """And the log goes on from there, until it has caught up."""
    service = member()
    lead(service)
    raft, tables = service.raft, MemoryTables()
    for number in range(50):
        tables.write("t", f"k{number}", ("v", "string", 0, 0), 1)
    loading = SnapshotTransfers(raft, service.state, tables, chunk_bytes=100)
    progress = raft.progress["c"]
    progress.send_snapshot(0)
    index, offset, done = 0, 0, False
    began = raft.applied
    while not done:
        loading.send("c", index, offset, 0, raft.now)
        *_, (_, chunk) = raft.out.messages
        assert isinstance(chunk, SnapshotChunk)
        assert chunk.index == began
        tables.write("t", f"new{offset}", ("v", "string", 0, 0), 2)
        for node in ("b", "c"):  # the others go on
            raft.propose(b"", raft.now)
            raft.persisted(raft.log.last, raft.term, raft.now)
            raft.step(AppendReply(raft.term, "b", True, raft.log.last, 0, 0, 0), raft.now)
            raft.step(SnapshotReply(raft.term, node, 0, 0, 0), raft.now)
        raft.take()
        assert loading.compaction_limit(10, raft.now) == began
        index, offset, done = chunk.index, offset + len(chunk.data), chunk.done
    assert raft.applied > began + 10
    raft.step(AppendReply(raft.term, "c", True, began, 0, 0, 0), raft.now)
    assert loading.compaction_limit(10, raft.now) == began, "it has yet to catch up"
    raft.step(AppendReply(raft.term, "c", True, raft.applied, 0, 0, 0), raft.now)
    assert loading.compaction_limit(10, raft.now) == raft.applied


def test_a_duplicate_chunk_request_triggers_no_further_requests() -> None:
    """A member that responds before the first chunk has been read appears to have lost it."""
    service = member()
    lead(service)
    for number in range(500):
        service.tables.write("t", f"k{number}", ("v" * 100, "string", 0, 0), 1)
    progress = service.raft.progress["c"]
    progress.send_snapshot(0)
    for _ in range(3):
        progress.awaits_reply = False
        service.raft._send_entries("c")
    sent = [chunk for now in range(100) for chunk in pieces_at(service, now)]
    assert len({chunk.offset for chunk in sent}) == len(sent) == MAX_INFLIGHT_CHUNKS


def pieces_at(service: ConsensusService, now: int) -> list[SnapshotChunk]:
    return [one for _, one in service.poll(now).sends if isinstance(one, SnapshotChunk)]


def times_of_pieces(reading: bool) -> list[int]:
    """When a leader sends the first pieces, if it is polled only when it asks for that."""
    world = World(("a", "b", "c"), 1)
    world.until(lambda: world.leader() is not None)
    world.run(500)
    service, begin = world.leader().service, world.now
    for number in range(500):
        service.tables.write("t", f"k{number}", ("v" * 100, "string", 0, 0), 1)
    if reading:
        service.read(lambda _: None, begin)  # gets no response
    other = next(name for name in world.nodes if name != service.node)
    service.raft.progress[other].send_snapshot(0)
    service.raft._send_entries(other)
    times, now = [], begin
    assert not pieces_at(service, now)
    while len(times) < MAX_INFLIGHT_CHUNKS:
        now = max(now, service.wakeup())
        assert now < begin + world.raft.election_ms
        service.tick(now)
        times += [now for _ in pieces_at(service, now)]
    return [time - times[0] for time in times]


def test_chunk_reads_yield_to_clients_for_a_bounded_time() -> None:
    assert times_of_pieces(reading=False) == [0, 1, 2]
    assert times_of_pieces(reading=True) == [0, YIELD_MS, 2 * YIELD_MS]


def test_chunks_are_not_throttled_when_compaction_is_near(monkeypatch) -> None:
    monkeypatch.setattr("somart.cluster.raft.snapshot_transfer.LOG_BYTES", 1)
    assert times_of_pieces(reading=True) == [0, 1, 2]


def test_the_cost_of_the_first_chunk_is_bounded() -> None:
    window = tuple(RevisionChange(revision, (("t", "k"),), ()) for revision in range(1_000))
    sending = OutgoingSnapshot(1, 1, b"", (*window, object()), 0, iter(()))  # that has no encoding
    assert len(sending.read_chunk(0, 100)[0]) == 100


def test_a_follower_behind_the_compacted_log_is_sent_no_entries_first() -> None:
    service = member()
    lead(service)
    raft = service.raft
    for _ in range(5):
        raft.propose(b"large", raft.now)
    raft.commit = raft.applied = raft.log.last - 2
    raft.compact(raft.applied)
    raft.take()
    progress = raft.progress["c"]
    progress.probe()
    progress.next = raft.log.last + 1
    raft.step(AppendReply(raft.term, "c", False, raft.log.last, 0, 0, 0), raft.now)
    assert (raft.out.early, progress.state) == ([], "snapshot")


def test_obsolete_snapshots_are_removed_from_disk() -> None:
    """Another leader has all entries that follow, and sends no snapshot."""
    service = member()
    whole = chunk_upto(5, 3)
    service.receive(msgspec.structs.replace(whole, data=whole.data[:-1], done=False), 0)
    turn(service)
    entries = tuple(Entry(index, 2, "noop") for index in range(2, 7))
    service.receive(Append(4, "b", 1, 0, 6, 0, entries), 1)
    given_up = service.tables.give_up
    told: list[object] = []
    service.tables.give_up = lambda: told.append(1) or given_up()
    turn(service, 1)
    assert service.raft.applied == 6
    assert not told
    turn(service, service.now + service.config.flush_ms)
    assert told
    service.receive(msgspec.structs.replace(whole, term=4, sender="b"), service.now)
    turn(service, service.now)
    assert service.state.revision == 0, "too late"

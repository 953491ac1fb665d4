"""Cluster invariants.

Each check compares all nodes with the responses that clients received, and returns a message for
each violation.
"""

from collections import deque
from collections.abc import Collection, Iterable, Mapping, Sequence
from typing import Protocol

from ..cluster.eventual.replica_state import Replica, covers, entry_of_write, from_wire, state_of
from ..core.protocols.hash_ring import HashRing
from ..core.protocols.key_versions import ABSENT, KeyState, Version, is_same_write, merge
from ..core.protocols.wire.messages import VersionWire
from .client_operations import ERROR, OK, ClientOperation, RecordedWrite
lazy from ..core.protocols.ring_hash import segment_of

MOST = 5
"""The most messages that one check returns. Further violations are only counted."""

RowId = tuple[str, str]
"""A table name and a key."""


class ReplicaView(Protocol):
    """The interface through which the checks inspect a process."""

    id: str

    @property
    def replica(self) -> Replica: ...

    @property
    def ring(self) -> HashRing:
        """The hash ring as this process sees it."""


def truncate_messages(sentences: Sequence[str]) -> list[str]:
    """Return the first `MOST` messages, followed by a count of the rest."""
    more = len(sentences) - MOST
    return (
        list(sentences)
        if more <= 0
        else [*sentences[:MOST], f"… and {more} more similar violations"]
    )


# --- Writes ---------------------------------------------------------------------------------------


class WriteLedger:
    """The bounds on what replicas may hold.

    They must hold `promised`, the join of all acknowledged writes. They may hold `possible`, the
    join of all writes that reached a commit without an error.
    """

    def __init__(self, operations: Iterable[ClientOperation]) -> None:
        self.promised: dict[RowId, KeyState] = {}
        self.possible: dict[RowId, KeyState] = {}
        self.by: dict[RowId, list[ClientOperation]] = {}
        self._versions: dict[RowId, list[tuple[str, Version]]] = {}
        self.backwards: list[str] = []
        """Messages about writes whose version is missing or does not cover the previous one."""
        for operation in operations:
            if operation.status != ERROR:
                for written in operation.writes:
                    if _advances_version(written):
                        self._add(operation, written)
                    else:
                        self.backwards.append(
                            f"version decreased: c{operation.number} wrote "
                            f"{written.table}[{written.key}] at {written.version} over "
                            f"{written.before}"
                        )

    def _add(self, operation: ClientOperation, written: RecordedWrite) -> None:
        row_id = (written.table, written.key)
        state = KeyState(written.version, written.value)
        _join(self.possible, row_id, state)
        self._versions.setdefault(row_id, []).append((operation.node, written.version))
        if operation.status == OK:
            _join(self.promised, row_id, state)
            self.by.setdefault(row_id, []).append(operation)

    def writers(self, row_id: RowId, held: Version) -> set[str]:
        """Return the nodes whose writes or increments make up the version `held`."""
        return {node for node, one in self._versions[row_id] if is_same_write(one, held)}

    def culprits(self, row_id: RowId, held: Version | None) -> str:
        """Return the names of the calls whose writes to `row_id` are not covered by `held`."""
        lost = [
            f"c{operation.number}"
            for operation in self.by.get(row_id, ())
            for written in operation.writes
            if (written.table, written.key) == row_id
            and (held is None or not covers(held, written.version))
        ]
        return " ".join(dict.fromkeys(lost))


def _advances_version(written: RecordedWrite) -> bool:
    return written.version is not None and (
        written.before is None or covers(written.version, written.before)
    )


def _join(states: dict[RowId, KeyState], row_id: RowId, state: KeyState) -> None:
    known = states.get(row_id)
    states[row_id] = state if known is None else merge(known, state)


def held_state(process: ReplicaView, row_id: RowId) -> KeyState | None:
    """Return a key's state on a process, or None if it has no version there."""
    write = process.replica.write_of(*row_id)
    return None if write is None else state_of(from_wire(write.version), entry_of_write(write))


def lost_writes(
    processes: Sequence[ReplicaView], ledger: WriteLedger, expelled: Collection[str] = ()
) -> list[str]:
    """Report acknowledged writes that are missing on an owner of their key.

    The `expelled` nodes were out of the ring, so their own writes may survive a deletion
    (design/replicas.md).
    """
    wrong = []
    for row_id, promised in ledger.promised.items():
        for process in owners(processes, row_id):
            held = held_state(process, row_id)
            if held is None and ledger.possible[row_id].value is ABSENT:
                continue  # deleted, perhaps by an unacknowledged call, and the tombstone is gone
            may_survive = expelled and promised.value is ABSENT
            if may_survive and (held is None or ledger.writers(row_id, held.version) & {*expelled}):
                continue
            if held is None or not covers(held.version, promised.version):
                calls = ledger.culprits(row_id, None if held is None else held.version)
                wrong.append(
                    f"lost write: {process.id} lacks {row_id[0]}[{row_id[1]}] as written by {calls}"
                )
    return truncate_messages(wrong)


def unexpected_values(processes: Sequence[ReplicaView], ledger: WriteLedger) -> list[str]:
    """Report keys with a version that no commit wrote, or with the wrong value for it."""
    wrong = list(ledger.backwards)
    for row_id, possible in ledger.possible.items():
        for process in owners(processes, row_id):
            held = held_state(process, row_id)
            if held is None:
                continue
            shown = f"{process.id} has {row_id[0]}[{row_id[1]}]"
            if not covers(possible.version, held.version):
                wrong.append(f"unknown write: {shown} at {held.version}, which no call wrote")
            elif held.version == possible.version and held.value != possible.value:
                wrong.append(f"wrong value: {shown} = {held.value!r}, not {possible.value!r}")
    return truncate_messages(wrong)


# --- Placement ------------------------------------------------------------------------------------


def owners(processes: Sequence[ReplicaView], row_id: RowId) -> list[ReplicaView]:
    """Return those of `processes` that own a key."""
    if not processes:
        return []
    copies = processes[0].replica.copies(row_id[0])
    if copies is None:
        return list(processes)
    ids = processes[0].ring.owners(segment_of(row_id[1]), copies)
    return [process for process in processes if process.id in ids]


def divergent_replicas(processes: Sequence[ReplicaView]) -> list[str]:
    """Report tables on which owners disagree, and segments held by nodes that do not own them."""
    rings = {process.ring.ids for process in processes}
    if len(rings) > 1:
        return [f"rings differ: {sorted(rings)}"]
    if not processes:
        return []
    wrong = []
    for table in processes[0].replica.tables:
        copies = processes[0].replica.copies(table)
        if copies is None:
            wrong += _table_divergence(table, processes)
        else:
            wrong += _misplaced_keys(table, copies, processes)
    return truncate_messages(wrong)


def _table_divergence(table: str, processes: Sequence[ReplicaView]) -> list[str]:
    first, wrong = processes[0], []
    mine = _contents(first, table)
    for other in processes[1:]:
        theirs = _contents(other, table)
        wrong += [
            f"replicas differ: {table}[{key}] is {mine.get(key)} on {first.id}, "
            f"{theirs.get(key)} on {other.id}"
            for key in sorted({*mine, *theirs})
            if mine.get(key) != theirs.get(key)
        ]
    return wrong


def _contents(process: ReplicaView, table: str) -> Mapping[str, KeyState]:
    """Return the entries of a table, without tombstones, which each node discards separately."""
    return {
        key: KeyState(version, value) if version else KeyState(Version(value), "without a version")
        for key, (version, value) in process.replica.contents(table).items()
    }


def _misplaced_keys(table: str, copies: int, processes: Sequence[ReplicaView]) -> list[str]:
    wrong = []
    held = {process.id: process.replica.digests(table) for process in processes}
    ring = processes[0].ring
    for segment in sorted({*digests for digests in held.values()}):
        ids = ring.owners(segment, copies)
        owning = [process for process in processes if process.id in ids]
        if len({held[process.id].get(segment, 0) for process in owning}) > 1 and any(
            _live_keys(process, table, segment) != _live_keys(owning[0], table, segment)
            for process in owning
        ):
            wrong.append(f"replicas differ: owners {ids} of segment {segment} of {table}")
        wrong += [
            f"misplaced: {id} holds segment {segment} of {table}, which belongs to {ids}"
            for id, found in held.items()
            if id not in ids and found.get(segment)
        ]
    return wrong


def _live_keys(process: ReplicaView, table: str, segment: int) -> dict[str, VersionWire]:
    """Return a segment's key versions, without tombstones, which each node discards separately."""
    items = process.replica.summary(table, segment)
    return {key: version for key, version in items if process.replica.has_entry(table, key)}


def is_safe_to_lose(victim: ReplicaView, others: Sequence[ReplicaView]) -> bool:
    """Return whether every key of `victim` is also on another process, at least as recent."""
    return all(
        any(other.replica.knows(table, key, version) for other in others)
        for table in victim.replica.tables
        for segment in victim.replica.segments(table)
        for key, version in victim.replica.summary(table, segment)
    )


# --- Ids ------------------------------------------------------------------------------------------


def duplicate_ids(operations: Iterable[ClientOperation]) -> list[str]:
    """Report results of `next_id` that were given to two acknowledged calls."""
    given: dict[tuple[str, int], ClientOperation] = {}
    wrong = []
    for operation in operations:
        if operation.status != OK:
            continue
        for counter, number in dict.fromkeys(one[:2] for one in operation.ids):
            other = given.setdefault((counter, number), operation)
            if other is not operation:
                calls = (
                    f"c{other.number} on {other.node} and c{operation.number} on {operation.node}"
                )
                wrong.append(f"repeated id: next_id of {counter} gave {number} to {calls}")
    return truncate_messages(wrong)


def unordered_ids(operations: Iterable[ClientOperation]) -> list[str]:
    """Report the ids that do not follow time, from the first that the log has provided on."""
    drawn = [
        (operation, counter, number)
        for operation in operations
        if operation.status == OK
        for counter, number, _ in operation.ids
    ]
    ended = deque(sorted(drawn, key=lambda draw: draw[0].ended))
    highest: dict[str, tuple[int, ClientOperation]] = {}
    wrong = []
    for operation, counter, number in sorted(drawn, key=lambda draw: draw[0].began):
        while ended and ended[0][0].ended < operation.began:
            earlier, its_counter, its_number = ended.popleft()
            is_higher = its_counter not in highest or its_number > highest[its_counter][0]
            if its_counter in earlier.ordered_counters and is_higher:
                highest[its_counter] = its_number, earlier
        if counter not in highest:
            continue
        last, earlier = highest[counter]
        if number < last or counter not in operation.ordered_counters:
            wrong.append(
                f"id out of order: next_id of {counter} gave {number} to c{operation.number} on "
                f"{operation.node}, after it gave {last} to c{earlier.number} on {earlier.node}"
            )
    return truncate_messages(wrong)

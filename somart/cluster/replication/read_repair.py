"""Remote reads of a single key, with read repair.

The node queries all owners, takes the newest state and sends it to the owners with an older one.
Table scans are in `remote_scans.py`.
"""

from collections.abc import Callable, Iterable

from ...core.errors import UNAVAILABLE, SomaError
from ...core.protocols import key_versions
from ...core.protocols.ring_hash import segment_of
from ...core.protocols.wire.messages import (
    Get,
    GetReply,
    SyncEntries,
    ValuesReply,
    VectorWire,
    VersionWire,
    Write,
)
from ...core.storage.value_codec import decode, encode
from ..eventual.replica_state import from_wire, to_wire
from ..timer_queue import ScheduledAction
from .segment_digests import lacks
lazy from .read_source import ReadSource

WHOLE_TABLE = -1
"""A pseudo-segment for the whole of a fully replicated table."""

_LISTED = 5


def unavailable(nodes: Iterable[str], table: str, segments: Iterable[int]) -> SomaError:
    """Return the retryable error for segments that no node responded for."""
    slot = table.rpartition(".")[2]
    named = ", ".join(f"'{node}'" for node in sorted(nodes)) or "any node"
    numbers = sorted(segment for segment in segments if segment != WHOLE_TABLE)
    where = ""
    if numbers:
        listed = ", ".join(map(str, numbers[:_LISTED])) + (", …" if len(numbers) > _LISTED else "")
        noun = "segments" if len(numbers) > 1 else "segment"
        where = f" ({noun} {listed})"
    return SomaError(f"cluster: no answer from {named} for slot '{slot}'{where}", UNAVAILABLE)


def newest(mine: Write | None, other: Write | None) -> Write | None:
    """Return the merge of two replicas' states of a key."""
    if mine is None or other is None:
        return mine or other
    if not lacks(mine.version, other.version):
        return mine
    if not lacks(other.version, mine.version):
        return other
    # Each has increments that the other lacks.
    merged = key_versions.merge(_state(mine), _state(other))
    kind, value = (None, "") if merged.value is key_versions.ABSENT else encode(merged.value)
    last = other if other.version.stamp > mine.version.stamp else mine
    version = to_wire(merged.version)
    return Write(mine.table, mine.key, version, kind, value, last.written, last.expires)


def keep_newest(states: dict[str, Write], writes: Iterable[Write], *, with_values: bool) -> None:
    """Add `writes` to `states`, which holds the newest known state of each key."""
    for write in writes:
        known = states.get(write.key)
        if known is None:
            states[write.key] = write
        elif lacks(known.version, write.version):  # merging needs the values
            merged = newest(known, write) if with_values else write
            states[write.key] = merged or write


def _state(write: Write) -> key_versions.KeyState:
    value = key_versions.ABSENT if write.kind is None else decode(write.kind, write.value)
    return key_versions.KeyState(from_wire(write.version), value)


class KeyRead:
    """A read of one key, sent to its owners in parallel."""

    def __init__(
        self,
        reads: ReadSource,
        table: str,
        key: str,
        on_result: Callable[[Write | SomaError | None], None],
    ) -> None:
        self._reads = reads
        self._context = reads.context
        self._table = table
        self._key = key
        self._segment = segment_of(key)
        self._on_result = on_result
        self._newest: Write | None = None
        self._has_authoritative_reply = reads.serves(table, self._segment)
        """Whether a node that has the whole segment, possibly this one, has contributed."""
        self._awaited: dict[str, bool] = {}
        self._versions: dict[str, VersionWire | None] = {}
        """The version that each owner has reported, or None if it does not know the key."""
        self._failed_owners: dict[str, bool] = {}
        self._seen: VectorWire = {}
        self._request = 0
        self._timer: ScheduledAction | None = None

    def begin(self) -> None:
        """Send the read to the connected owners. The result is delivered once, now or later."""
        context = self._context
        owners = dict.fromkeys(
            (
                *context.ready_owners(self._table, self._segment),
                *context.owners(self._table, self._segment),
            )
        )
        owners.pop(context.me, None)
        if context.replica.copies(self._table) is None:  # any one replica suffices
            ready = [
                member
                for member in context.ready_ring.ids
                if member in owners and member in context.linked
            ]
            self._failed_owners.update(dict.fromkeys(owners, True))
            owners = dict.fromkeys(ready[:1])
        for owner in owners:
            if owner in context.linked:
                self._awaited[owner] = True
            else:
                self._failed_owners[owner] = True
        if not self._awaited:
            self._finish()
            return
        self._request = self._reads.context.next_request_id()
        self._reads.open[self._request] = self
        after = self._reads.causality.vector()
        for owner in self._awaited:
            context.send(owner, Get(self._request, self._table, self._key, after))
        self._timer = context.later(context.config.read_timeout_ms, self._finish)
        context.wake()

    def on_response(self, peer: str, message: GetReply | ValuesReply) -> None:
        """Merge an owner's state of the key, and finish once all owners have responded.

        An owner that rejects the read may still send a write, but cannot vouch for the segment.
        """
        if not isinstance(message, GetReply) or peer not in self._awaited:
            return
        del self._awaited[peer]
        self._newest = newest(self._newest, message.write)
        if message.refused:
            self._failed_owners[peer] = True
        else:
            self._has_authoritative_reply = True
            self._versions[peer] = message.write.version if message.write else None
            for origin, number in message.seen.items():
                self._seen[origin] = max(number, self._seen.get(origin, 0))
        if not self._awaited:
            self._finish()

    def lost(self, peer: str) -> None:
        if self._awaited.pop(peer, None):
            self._failed_owners[peer] = True
            if not self._awaited:
                self._finish()

    def _finish(self) -> None:
        """Merge the responses with the local state, or fail if no node has the whole segment."""
        if self._timer is not None:
            self._timer.cancel()
        self._reads.open.pop(self._request, None)
        if not self._has_authoritative_reply:
            nodes = [*self._failed_owners, *self._awaited]
            self._on_result(unavailable(nodes, self._table, [self._segment]))
            return
        # Read the local entry only now: a failed commit may have rolled back an earlier one.
        self._newest = newest(self._context.replica.write_of(self._table, self._key), self._newest)
        self._read_repair()
        self._reads.causality.wait(self._seen, self._on_caught_up)

    def _on_caught_up(self, ok: bool) -> None:
        """Respond once this node has seen everything that the queried owners had (`causal`).

        Responding earlier could expose an effect before its cause.
        """
        if ok:
            self._on_result(self._newest)
        else:
            self._on_result(unavailable(self._versions, self._table, [self._segment]))

    def _read_repair(self) -> None:
        """Write the newest state to the stale owners, including this node if it is one.

        This is skipped under `causal`, where only batches preserve causal order.
        """
        latest, context = self._newest, self._context
        if latest is None or context.causal:
            return
        if context.owns(self._table, self._segment):
            context.replica.merge(context.unseen_writes([latest]))
        for peer, version in self._versions.items():
            is_stale = lacks(version, latest.version)
            if is_stale and context.owned_by(peer, self._table, self._segment):
                context.send(peer, SyncEntries(0, [latest], self._table, [], {}))

"""A transaction between its commit on this node and the decision of consensus."""

from collections.abc import Iterable, Mapping, Sequence

from msgspec.msgpack import encode

from ...core.backends.tables.log_tables import NEW_RECORDS
from ...core.backends.tables.read_set import ReadSet
from ...core.backends.tables.table import Table
from ...core.base import limits
from ...core.base.timer_ticks import Tick
from ...core.storage.approximate_keys import ROUGH, index_key
from ...core.storage.range_reads import RangeRead
from ...core.storage.rows import Key, Move, TransitionEntry
from ...core.storage.table_writes import TableWrites
from ..raft.keepalive import with_keepalive
from ..raft.proposal import (
    APPENDED,
    Emitted,
    Proposal,
    RangeProposal,
    Row,
    Steps,
    TransactionId,
)
from ..raft.replicated_state import WINDOW, WINDOW_KEYS, RevisionChange
from .order_interface import ProposalBuilder
from .raft_driver import RaftSequencer
from .tables import row_of
from .tickets import Outcome, check_row_count

FEW_WRITES = WINDOW_KEYS // WINDOW
"""Proposals that write no more keys never fill the window of changes."""

RowKey = tuple[str, Key]
"""A table's name and a key."""


class PendingTransaction:
    """A transaction's reads and writes, with those of strong memory in the form of a proposal.

    * `at`: the revision up to which its reads are known to be valid.
    * `sources`: the pending transactions whose writes it may have read.
    * `after`: those that must be decided before it, or be in its group. It includes `sources`.
    * `proposals`: how often it has been sent to the sequencer.
    * `in_doubt`: it stands for local writes whose strong half may or may not be committed.
    """

    __slots__ = (
        "after",
        "at",
        "events",
        "in_doubt",
        "keys",
        "outcome",
        "proposals",
        "reads",
        "rows",
        "shapes",
        "size",
        "sources",
        "spans",
        "steps",
        "tick",
        "wholes",
        "writes",
    )

    def __init__(self, reads: ReadSet, writes: Mapping[Table, TableWrites], at: int) -> None:
        self.reads = reads
        self.writes = writes
        self.at = at
        self.outcome = Outcome()
        self.tick: Tick | None = None
        self.events: tuple[Emitted, ...] = ()
        self.keys: dict[RowKey, None] = {}
        """The strong keys that it has read, as an ordered set."""
        self.shapes: tuple[str, ...] = ()
        """The strong tables whose set of keys it has read."""
        self.wholes: tuple[str, ...] = ()
        """The strong tables whose whole contents it has read."""
        self.spans: list[RangeRead] = []
        """Its range reads."""
        self.rows: dict[RowKey, Row | None] = {}
        """Its strong writes. None deletes a key."""
        self.steps: list[Steps] = []
        """The lines that it adds to entity histories."""
        self.size = 0
        self.sources: dict[PendingTransaction, None] = {}
        self.after: dict[PendingTransaction, None] = {}
        self.proposals = 0
        self.in_doubt = False

    @property
    def proposes(self) -> bool:
        """Whether it changes strong memory."""
        return bool(self.rows) or self.tick is not None

    @property
    def needs_quorum(self) -> bool:
        """Whether it changes or has read strong memory."""
        return bool(self.keys or self.shapes or self.spans) or self.proposes

    @property
    def has_local_writes(self) -> bool:
        """Whether it writes any memory that is not strong."""
        return not all(table.strong for table in self.writes)

    def encode_reads(self) -> None:
        """List the strong reads. A range that cannot be listed counts as a read of its tables."""
        reads = self.reads
        remaining_keys = limits.SPAN_KEYS
        # A large cascade outlasts its node's turn. With whole tables, it would never win.
        has_cascade = any(pending.cascaded for pending in self.writes.values())
        spare_bytes = limits.CASCADE_SPAN_BYTES if has_cascade else 0
        for part in reads.parts:
            if not (strong := [table for table in part.tables if table.strong]):
                continue
            span = part.span()
            if span and len(strong) == len(part.tables) and _has_small_bounds(span):
                if len(self.spans) < limits.SPANS and len(span.seen) <= remaining_keys:
                    self.spans.append(span)
                    remaining_keys -= len(span.seen)
                    continue
                if spare_bytes > 0 and (spare_bytes := spare_bytes - len(encode(span))) > 0:
                    self.spans.append(span)
                    continue
            for table in strong:
                reads.add_table(table, span is None or span.values)
        self.keys = {(table.name, key): None for table, key in reads.keys if table.strong}
        if reads.shapes:
            self.shapes = tuple(table.name for table in reads.shapes if table.strong)
            self.wholes = tuple(table.name for table in reads.wholes if table.strong)

    def encode_writes(self, sequencer: RaftSequencer) -> None:
        """Fill `rows`, `steps` and `size` from the strong writes.

        `table.beside` is the transition history of a state machine's table, and None for a slot.
        Raises SomaError for a bad value or too many rows.
        """
        strong = [(table, pending.data) for table, pending in self.writes.items() if table.strong]
        check_row_count(self.writes)
        rows = self.rows
        size = 0
        for table, data in strong:
            name = table.name
            transitions: list[Move] = []
            for key, entry in with_keepalive(sorted(data.items()), sequencer.send_keepalives):
                if entry is not None:
                    row = rows[name, key] = row_of(entry)
                    size += len(row[0])
                    if entry.__class__ is TransitionEntry:
                        transitions += entry.transitions
                # A record that was both appended and deleted by this transaction leaves no write.
                elif not _is_provisional(key):
                    rows[name, key] = None
                    if table.beside is not None:
                        transitions.append(table.beside.ending(key))
            if transitions and table.beside is not None:
                self.steps.append(
                    (name, table.beside.encode_transitions(transitions), table.beside.mark)
                )
        self.size = size + sum([len(key) for _, key in (*rows, *self.keys) if key.__class__ is str])

    def changed_table(self, change: RevisionChange, tables: Mapping[str, Table]) -> str | None:
        """Return a table in which an applied change invalidates a read, or None."""
        for name in change.shapes:
            if name in self.shapes:
                return name
        if not (self.wholes or self.spans) and self.keys.keys().isdisjoint(change.keys):
            return None
        for name, key in change.keys:
            if (name, key) in self.keys or name in self.wholes:
                return name
            for span in self.spans:
                if name == span.table or name == span.machine:
                    state = tables[span.machine].entry(key) if span.machine else None
                    if span.conflicts_with(key, tables[span.table].entry(key), state):
                        return span.table
        return None


def merged_proposal(
    group: Sequence[PendingTransaction],
    sequencer: RaftSequencer,
    marker: tuple[RowKey, Row] | None = None,
) -> ProposalBuilder:
    """Return one proposal with the effect of a group's transactions in their order.

    Their reads must be valid at the current revision. `marker` is one more row to read and write.
    """
    keys: dict[RowKey, None] = {}
    rows: dict[RowKey, Row | None] = {}
    for transaction in group:
        keys.update(transaction.keys)
        rows.update(transaction.rows)
    if marker is not None:
        marker_key, marker_row = marker
        keys[marker_key] = None
        rows[marker_key] = marker_row
    writes = tuple(
        (name, APPENDED if _is_provisional(key) else key, row) for (name, key), row in rows.items()
    )
    shapes = _distinct(*transaction.shapes for transaction in group)
    wholes = _distinct(*transaction.wholes for transaction in group)
    spans = tuple(*transaction.spans for transaction in group)
    steps = tuple(*transaction.steps for transaction in group)
    events = tuple(*transaction.events for transaction in group)
    parts = sequencer.revision, tuple(keys), shapes, wholes, writes, group[0].tick, events
    # Only a `RangeProposal` may shrink the conflict window, so large writes use one too.
    ranged = bool(spans) or len(writes) > FEW_WRITES

    def make(transaction_id: TransactionId, oldest: int) -> Proposal:
        if ranged:
            return RangeProposal(transaction_id, oldest, *parts, spans, steps=steps)
        return Proposal(transaction_id, oldest, *parts, steps=steps)

    return make


def _distinct(names: Iterable[str]) -> tuple[str, ...]:
    return tuple(dict.fromkeys(names))


def _is_provisional(key: Key) -> bool:
    """Return whether `key` is the placeholder of a log record that has no number yet."""
    return key.__class__ is int and key >= NEW_RECORDS


def _has_small_bounds(span: RangeRead) -> bool:
    """Return whether the key at which a range begins, which callers choose, fits into a message."""
    after = span.after
    return after is None or (type(after) in (str, int) and not index_key(after)[1] & ROUGH)

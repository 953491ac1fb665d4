"""Makes a commit atomic that writes both strong and other memory (design/consensus.md).

Its commit point is the strong half. The local half never leaves the node:

1. The local half is stored as an *intent*, under a new id.
2. The proposal also writes that id to this node's row of the strong table `#commits`.
3. When the proposal is applied, one local commit applies the intent and deletes it.

After a crash or a timeout the intent is *in doubt*. A *fence* resolves it: a proposal that rewrites
the node's row, so that the original proposal can no longer be applied. The row then tells whether
it was. A node has one intent at a time.
"""

from collections.abc import Callable, Iterable
from functools import partial
from typing import Any, NamedTuple

from ...core.backends.intents import Writes, decode_writes, encode_writes
from ...core.backends.sqlite.engine import LocalCommit, StandaloneEngine
from ...core.backends.tables.table import Table
from ...core.errors import SomaError
from ...core.storage.interface import DURABLE
from ...core.storage.rows import IncrementEntry, TableEntry, TransitionEntry
from ...core.storage.table_writes import TableWrites
from ..eventual.replicated_memory import ReplicatedStore
from ..raft.errors import ConsensusFailure
from ..raft.proposal import Proposal, Row, TransactionId
from ..raft.replicated_state import CommandOutcome
from .pending_transaction import RowKey
from .raft_driver import RaftSequencer
from .tables import row_of
from .tickets import Outcome, error_of

INTENT = "#intent"
"""The local table whose row `_KEY` is the stored intent."""
_KEY = "open"


class _Intent(NamedTuple):
    node: str
    id: str
    writes: Writes
    stored: bool
    """Whether it has a row on disk, which it needs only if it writes durable memory."""


class LocalHalves:
    """Commits the local writes of this node's groups. Call `open` once the tables are usable."""

    def __init__(
        self, sequencer: RaftSequencer, shared: ReplicatedStore, local: StandaloneEngine
    ) -> None:
        self._sequencer = sequencer
        self._shared = shared
        self._local = local
        self._intent: _Intent | None = None
        self._count = 0
        self._last_ticket = DURABLE
        self._unblock: Callable[[], None] | None = None
        """Set while the intent is in doubt."""
        self.fence: Outcome | None = None
        """The outcome of the fence that is under way, if one is."""
        self._finish_failed = False
        """Whether the commit of `finish` was lost, which has restored the intent's row."""
        self.on_doubt: Callable[[Writes], Callable[[], None]]
        """Blocks the rows of an intent in doubt, and returns a function that unblocks them."""

    @property
    def is_open(self) -> bool:
        """Whether there is an intent."""
        return self._intent is not None or self._finish_failed

    @property
    def in_doubt(self) -> bool:
        """Whether there is an intent that only a fence can resolve."""
        return self._unblock is not None

    def open(self, intents: Table, markers: Table) -> None:
        """Take up the intent that the previous process left, if there is one."""
        self.intents, self._markers = intents, markers
        self._recover()

    def commit(self, writes: Writes) -> int:
        """Commit local writes and return their ticket. Raises SomaError."""
        return self._shared.commit(LocalCommit(self._local.hints(), writes))

    def begin(self, writes: Writes, then: Callable[[SomaError | None], None]) -> None:
        """Open an intent, and call `then` when it is durable or cannot be stored."""
        self._count += 1
        rows = encode_writes(writes)
        name = f"{self._shared.origin}.{self._shared.boot}.{self._count}"
        intent = self._intent = _Intent(self._shared.node_id, name, writes, bool(rows))
        # The marker must not change before the previous intent's deletion is durable.
        ticket = self._last_ticket
        try:
            if rows:
                ticket = self.commit(self._intent_writes([intent.node, intent.id, rows]))
        except SomaError as error:
            then(error)
            return
        self._last_ticket = DURABLE
        self._shared.on_durable(ticket, lambda _stored: then(self._failure_of(ticket)))

    def _failure_of(self, ticket: int) -> SomaError | None:
        try:
            self._local.check(ticket)
        except SomaError as error:
            return error
        return None

    def marker(self) -> tuple[RowKey, Row]:
        """Return the row that the intent's proposal must read and write."""
        assert self._intent is not None
        return (self._markers.name, self._intent.node), row_of(TableEntry(self._intent.id))

    def finish(self) -> int:
        """Apply the intent, whose proposal is committed. Returns a ticket; raises SomaError."""
        intent, self._intent = self._intent, None
        assert intent is not None
        if not intent.stored:
            return self.commit(intent.writes)
        ticket = self._last_ticket = self.commit({**intent.writes, **self._intent_writes(None)})
        self._shared.on_durable(ticket, self._on_finished)
        return ticket

    def _on_finished(self, stored: bool) -> None:
        self._finish_failed = self._finish_failed or not stored

    def abandon(self) -> None:
        """Delete the intent, whose proposal will never be applied."""
        intent, self._intent = self._intent, None
        if intent is not None and intent.stored and not self._finish_failed:
            try:
                self.commit(self._intent_writes(None))
            except SomaError:  # a fence resolves it after the next start
                return

    def _intent_writes(self, value: list[Any] | None) -> Writes:
        """Return the writes that store an intent, or delete it if `value` is None."""
        pending = TableWrites()
        pending.put(_KEY, None if value is None else TableEntry(value))
        return {self.intents: pending}

    # --- intents in doubt -------------------------------------------------------------------------

    def _recover(self) -> None:
        """Load the stored intent, if there is one, and treat it as in doubt."""
        self._finish_failed = False
        entry = self._local.hints().get(self.intents, _KEY)
        if entry is None:
            return
        node, name, rows = entry.value
        writes = decode_writes(rows, self._local.known)
        self._intent = _Intent(node, name, writes, stored=True)
        self.doubt()

    def doubt(self) -> None:
        """Record that the outcome of the intent's proposal is unknown."""
        assert self._intent is not None
        self._unblock = self.on_doubt(self._intent.writes)

    def resolve(self) -> bool:
        """Propose a fence if one is needed and possible, and return whether that was done."""
        if self._finish_failed and self._intent is None:
            self._recover()
        intent, sequencer = self._intent, self._sequencer
        if intent is None or not self.in_doubt or self.fence or sequencer.rejection():
            return False
        marker = self._local.hints().get(self._markers, intent.node)
        last_committed_id = "" if marker is None else marker.value
        row_id = (self._markers.name, intent.node)
        at = sequencer.revision

        # The fence rewrites the row unchanged. It is applied only if the row has not changed since
        # `at`, and the original proposal, which has read that row too, is rejected afterwards.
        def make(transaction_id: TransactionId, oldest: int) -> Proposal:
            write = (*row_id, row_of(TableEntry(last_committed_id)))
            return Proposal(transaction_id, oldest, at, (row_id,), (), (), (write,))

        self.fence = Outcome()
        try:
            sequencer.propose(make, partial(self._on_fenced, last_committed_id == intent.id))
        except ConsensusFailure:
            self.fence = None
        return self.fence is not None

    def _on_fenced(self, applied: bool, outcome: CommandOutcome | ConsensusFailure) -> None:
        """Handle a fence's outcome. `applied`: the marker showed that the intent had committed."""
        fence, self.fence = self.fence, None
        assert fence is not None
        if isinstance(outcome, CommandOutcome) and not outcome.rejection:
            self._resolve_intent(applied)
        fence.decide(error_of(outcome) if isinstance(outcome, ConsensusFailure) else None)

    def _resolve_intent(self, applied: bool) -> None:
        """Apply or delete the intent in doubt, and unblock its rows."""
        unblock, self._unblock = self._unblock, None
        assert unblock is not None
        try:
            if applied:
                self.finish()
            else:
                self.abandon()
        except SomaError as error:
            self._local.notify(
                f"error: the local writes of a committed transaction failed: {error}"
            )
        unblock()


def merge_local_writes(transactions: Iterable[Writes]) -> dict[Table, TableWrites]:
    """Return the combined effect of transactions, in order, on the tables that are not strong."""
    merged: dict[Table, TableWrites] = {}
    for writes in transactions:
        for table, pending in writes.items():
            if not table.strong:
                into = merged.setdefault(table, TableWrites())
                for key, entry in pending.data.items():
                    into.put(key, _combined(into.data[key], entry) if key in into.data else entry)
    return merged


def _combined(old: TableEntry | None, new: TableEntry | None) -> TableEntry | None:
    """Return the one write that has the effect of `old` followed by `new` on the same key."""
    if isinstance(new, IncrementEntry):
        if isinstance(old, IncrementEntry):
            return IncrementEntry(new.value, old.amount + new.amount, old.default, old.base)
        return TableEntry(new.value)  # an increment of a plain write is a plain write
    if isinstance(new, TransitionEntry) and isinstance(old, TransitionEntry):
        return TransitionEntry(new.value, new.written, (*old.transitions, *new.transitions))
    return new

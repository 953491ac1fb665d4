"""Lets the only member of a Raft group commit as a standalone node does (design/consensus.md).

While the bypass is open, the log is empty and the tables are its snapshot. A member that joins gets
that snapshot, so it needs no entry for the commits that are in it.
"""

from collections.abc import Callable
from functools import partial

from ...core.backends.sqlite.database import Changes
from ...core.backends.sqlite.engine import LocalReader, StandaloneEngine
from ...core.backends.tables.reader import TableReader
from ...core.backends.tables.table import Table
from ...core.base import limits
from ...core.base.timer_ticks import TICK, Tick
from ...core.errors import DEPOSED, SomaError, too_many_bytes
from ...core.model.slot_properties import is_history
from ...core.storage.interface import DURABLE, Commit
from ...core.storage.readers import size_advice
from ...core.storage.value_codec import encode
from ..eventual.replicated_memory import ReplicatedStore
from ..raft.log_storage import write_applied
from ..raft.service import ConsensusService
from .raft_driver import RaftSequencer
from .tickets import check_row_count

_LOST = "its disk failed while another node was joining; repair the disk and restart this node"

_FRAMING = 4
"""The bytes of a deletion in the log, besides its table and key."""


class LogBypass:
    """Opens once the lone member's log is idle, and closes permanently when the group changes."""

    def __init__(
        self,
        log: RaftSequencer,
        shared: ReplicatedStore,
        local: StandaloneEngine,
        halt: Callable[[str], None],
        wake: Callable[[], None],
    ) -> None:
        self._log = log
        self._shared = shared
        self._local = local
        self._halt = halt
        self._wake = wake
        self.is_open = False
        self._was_alone = False
        self._has_ended = False

    def poll(self, has_pending: bool) -> None:
        """Open or close. This precedes each poll of the group, and so each entry and snapshot."""
        service = self._log.service
        if self._has_ended or service is None:
            return
        # A former member may have all entries, and would then get no snapshot. One that left before
        # this process began lacks at least the first entry of its term.
        if not service.is_alone or (self.is_open and not service.leads):
            self._close(service)
            return
        self._was_alone = True
        if not (self.is_open or has_pending) and service.empty_log():
            self.is_open = True
            self._local.check_size = _check_size
            self._local.take_over_deferred_tables()

    def _close(self, service: ConsensusService) -> None:
        """End the bypass permanently, pausing the log until the direct commits are durable."""
        was_open = self.is_open
        self.is_open = False
        self._has_ended = True
        self._local.check_size = None
        if self._was_alone:
            logs = (name for name, table in self._log.tables.tables.items() if table.log)
            service.state.note_record_numbers(logs)
            service.compact_through(0)  # stores them no later than the next entry
        commits = self._local.commits
        if was_open and commits.settled < commits.last:
            # No entry or snapshot may build on a commit that the disk can still lose.
            self._log.is_paused = True
            commits.on_durable(commits.last, self._on_drained)
        else:
            self._local.owns_deferred_tables = False

    def _on_drained(self, stored: bool) -> None:
        """Resume the log once the direct commits are stored, or halt if they were lost."""
        self._log.is_paused = self._local.owns_deferred_tables = False
        if not stored:  # waiting proposals may have read the lost writes
            self._halt(_LOST)
        self._wake()

    def commit(self, transaction: Commit[Table, TableReader]) -> int:
        """Commit a transaction whose reads are valid, and return its ticket. Raises SomaError."""
        if (tick := TICK.get()) is None:
            return self._shared.commit(transaction)
        return self._commit_tick(transaction, tick)

    def _commit_tick(self, transaction: Commit[Table, TableReader], tick: Tick) -> int:
        """Store the due time that a timer has served atomically with its writes."""
        service, local = self._log.service, self._local
        schedule, due, term, _ = tick
        assert service is not None
        state = service.state
        if state.has_served(tick):
            raise SomaError("this tick has already run", DEPOSED)
        restore = partial(self._restore_tick, schedule, state.ticks.get(schedule))
        state.ticks[schedule] = due, term
        if self._log.stores:
            write_applied(local.attached, state, service.raft.applied)
        try:
            ticket = self._shared.commit(transaction)
        except BaseException:
            local.attached.clear()
            restore(stored=False)
            raise
        if local.attached:  # the transaction stored nothing, so the tick needs its own commit
            ticket = local.enqueue({}, [])
        if ticket != DURABLE:
            local.commits.on_durable(ticket, restore)
        return ticket

    def _restore_tick(self, schedule: str, earlier: tuple[int, int] | None, stored: bool) -> None:
        """If a tick's commit was lost, put the schedule back to its `earlier` position."""
        if not stored and self._log.service is not None:
            ticks = self._log.service.state.ticks
            if earlier is None:
                ticks.pop(schedule, None)
            elif schedule in ticks:  # several ticks may be lost together
                ticks[schedule] = min(ticks[schedule], earlier)


def _check_size(transaction: Commit[Table, LocalReader], changes: Changes) -> None:
    """Apply the log's limits, so that a program does not begin to fail when a node joins."""
    check_row_count(transaction.writes)
    size = exempt_size = 0
    for table, pending in transaction.writes.items():
        if not table.strong:
            continue
        written = 0
        for key, entry in pending.data.items():
            if entry is not None:
                stored = (changes.get((table.name, key)) or encode(entry.value))[1]
                content = stored.encode() if isinstance(stored, str) else stored
                written += len(str(key)) + len(content)
        if is_history(table.name):
            exempt_size += written
        else:
            size += written
        if cascaded := pending.cascaded:
            exempt_size += sum(map(len, cascaded)) + len(cascaded) * (len(table.name) + _FRAMING)
    if size > limits.STRONG_BYTES:
        raise too_many_bytes(size, limits.STRONG_BYTES)
    if size + exempt_size > limits.STRONG_BYTES_WITH_HISTORY:
        advice = size_advice(transaction.writes)
        raise too_many_bytes(size + exempt_size, limits.STRONG_BYTES_WITH_HISTORY, advice)

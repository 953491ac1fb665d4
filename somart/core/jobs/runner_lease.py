"""A process's lease on its attempts, and the detection of dead runners (design/jobs.md).

No clocks are compared. A runner is dead if its row has not changed while another node's own clock
advanced by the length of the lease. Part of that time follows a challenge, which proves that the
store accepts writes, so an outage does not make all runners look dead.
"""

import math
from collections.abc import Callable, Hashable, Iterator
from functools import partial
from zlib import crc32

lazy import trio

from ..base import limits
from ..executor.transaction_loop import lock_free
from ..txn.outbox.job_outbox import ATTEMPT
from ..txn.outbox.ledger_records import RunnerRecord
from ..txn.transaction import prefetch
from .attempt_ledger import ACCEPTING, PAUSED, STOPPED, AttemptLedger
from .transactions import commit
lazy from ..executor.app import App
lazy from .outbox_feed import JobRef


def monotonic() -> float:
    return trio.current_time()


class RunnerLease:
    """This process's registration in a ledger. In one that is not shared, it needs none."""

    def __init__(self, app: App, ledger: AttemptLedger) -> None:
        self._app = app
        self._ledger = ledger
        self.id = app.new_key()[:16]
        self.state = ACCEPTING if app.runs_jobs else PAUSED
        self._beats = 0
        self._renewed = -math.inf if ledger.is_shared else math.inf

    @property
    def is_valid(self) -> bool:
        """Whether no other node can have taken over this runner's attempts since its renewal."""
        return monotonic() < self._renewed + (limits.LEASE_MS - limits.LEASE_MARGIN_MS) / 1000

    @property
    def is_aging(self) -> bool:
        """Whether a runner with attempts should renew its lease."""
        return monotonic() >= self._renewed + limits.HEARTBEAT_MS / 1000

    @property
    def is_misstated(self) -> bool:
        """Whether its row is missing, challenged or has another state."""
        row = self._ledger.runners.get(self.id)
        return self._ledger.is_shared and (row is None or row.challenged or row.state != self.state)

    @lock_free
    def write_renewal(self) -> float:
        """Renew the lease in the current transaction. Pass the result to `confirm` afterwards."""
        self._beats += 1
        self._ledger.put_runner(self.id, RunnerRecord(self._app.node, self.state, self._beats))
        return monotonic()

    def confirm(self, written: float) -> None:
        """Note that a renewal has committed."""
        assert written <= monotonic(), "a lease counts from before its renewal has committed"
        self._renewed = max(self._renewed, written)

    async def renew(self) -> None:
        """Renew the lease, waiting for as long as the store is unavailable. Raises SomaError."""
        self.confirm(await commit(self._app, self._ledger.owner, self.write_renewal))


class RunnerMonitor:
    """Watches the other runners of a ledger, and abandons the attempts of those that are dead."""

    def __init__(self, app: App, ledger: AttemptLedger, me: str) -> None:
        self._app = app
        self._ledger = ledger
        self._me = me
        self._seen: dict[str, float] = {}
        """When this node saw each runner's row change."""
        self._activity = -math.inf
        self._accepting: list[str] = []

    def on_runner(self, runner: str) -> bool:
        """Note that a runner's row has changed. Return whether the sharing of jobs has."""
        runners, before = self._ledger.runners, self._accepting
        self._seen[runner] = monotonic()
        if runner not in runners:
            del self._seen[runner]
        self._accepting = sorted(name for name, row in runners.items() if row.state == ACCEPTING)
        return self._accepting != before

    def on_activity(self) -> None:
        """Note that jobs are being run."""
        self._activity = monotonic()

    # --- Sharing jobs -----------------------------------------------------------------------------

    def _position(self, name: Hashable, offset: int = 0) -> int:
        """Return this runner's place, from 0, in the order in which runners are offered `name`."""
        if len(self._accepting) < 2 or self._me not in self._accepting:
            return 0
        first = crc32(str(name).encode("utf-8", "surrogatepass")) + offset
        return (self._accepting.index(self._me) - first) % len(self._accepting)

    def delay_of(self, ref: JobRef) -> int:
        """Return for how many ms a job without limits is left to other runners."""
        return min(self._position(ref.key), limits.STEAL_STEPS) * limits.STEAL_MS

    def turn_at(self, concurrency_key: Hashable, now: int) -> int:
        """Return when this runner's next turn at a key begins, or `now` during its turn.

        One runner at a time starts a key's jobs, so that their claims do not conflict.
        """
        period = now // limits.KEY_TURN_MS
        position = self._position(concurrency_key, period)
        return (period + position) * limits.KEY_TURN_MS if position else now

    # --- Dead runners -----------------------------------------------------------------------------

    def due_steps(self) -> Iterator[tuple[str, Callable[[], None]]]:
        """Yield the runners that are silent or dead, each with the transaction to run."""
        ledger = self._ledger
        busy = {record.runner for record in ledger.attempts.values()}
        for runner in sorted((busy | ledger.runners.keys()) - {"", self._me}):
            row = ledger.runners.get(runner)
            if row is None or self._is_dead(runner, row):
                yield runner, partial(self._evict, runner, row)
            elif not row.challenged and self._is_silent(runner, row, runner in busy):
                yield runner, partial(self._challenge, runner, row)

    def _is_dead(self, runner: str, row: RunnerRecord) -> bool:
        if row.node == self._app.node and not self._ledger.table.remote:
            return True  # this process has taken over its data directory
        return row.challenged and self._silence(runner) >= limits.CHALLENGE_MS

    def _is_silent(self, runner: str, row: RunnerRecord, is_busy: bool) -> bool:
        """Return whether to challenge a runner. An idle cluster writes nothing."""
        if is_busy or row.state == STOPPED:
            return self._silence(runner) >= limits.LEASE_MS - limits.CHALLENGE_MS
        return (self._activity - self._seen[runner]) * 1000 >= limits.IDLE_RUNNER_MS

    def _silence(self, runner: str) -> float:
        return (monotonic() - self._seen[runner]) * 1000

    def _challenge(self, runner: str, row: RunnerRecord) -> None:
        if self._ledger.runner(runner) == row:
            self._ledger.put_runner(runner, row._replace(challenged=True))

    def _evict(self, runner: str, row: RunnerRecord | None) -> None:
        """Delete a runner and abandon its attempts.

        An attempt is blamed if it was the runner's only suspect, or its only attempt. The latter
        does not apply to a transaction, which a crash leaves without any effect.
        """
        assert runner != self._me, "a runner never evicts itself"
        ledger = self._ledger
        if ledger.runner(runner) != row:
            return
        own = [ref for ref, hint in ledger.attempts.items() if hint.runner == runner]
        prefetch((ledger.table, ledger.key_of(ATTEMPT, ref)) for ref in own)
        stored = ((ref, ledger.attempt(ref)) for ref in own)
        found = [(ref, record) for ref, record in stored if record and record.runner == runner]
        suspects = sum(record.suspect for _, record in found)
        for ref, record in found:
            blamed = suspects == 1 if record.suspect else len(found) == 1 and record.outside
            ledger.put_attempt(ref, record._replace(runner="", blamed=blamed))
        if row is not None:
            ledger.put_runner(runner, None)

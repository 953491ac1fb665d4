"""A node's duties towards a ledger: to keep its lease, and to recover the jobs of dead runners."""

from collections.abc import Awaitable, Callable, Container, Iterator
from functools import partial
from itertools import islice

from ..base import limits
from ..txn.outbox.ledger_records import AttemptRecord
from ..txn.transaction import CURRENT
from .attempt_ledger import ACCEPTING, STOPPED, AttemptLedger
from .runner_lease import RunnerLease, RunnerMonitor
from .transactions import commit
lazy from ..executor.app import App
lazy from .outbox_feed import JobRef

Duty = tuple[object, Callable[[], Awaitable[object]]]
"""A name, and a step that is not begun again while one of that name is running."""


class LedgerMaintenance:
    """A ledger, this process's lease in it, and its view of the other runners."""

    def __init__(self, app: App, ledger: AttemptLedger) -> None:
        self._app = app
        self.ledger = ledger
        self.lease = RunnerLease(app, ledger)
        self.monitor = RunnerMonitor(app, ledger, self.lease.id)
        self.finished_elsewhere: dict[JobRef, None] = {}
        """Jobs that are gone, but whose retry state this node still stores."""

    @property
    def may_claim(self) -> bool:
        """Whether this node takes part in running the ledger's jobs."""
        return self.lease.state == ACCEPTING

    @property
    def awaits_deadline(self) -> bool:
        """Whether time alone can add to `duties`: a lease ages, or a runner stays silent."""
        runners = self.ledger.runners.values()
        is_doubtful = any(row.challenged or row.state == STOPPED for row in runners)
        return is_doubtful or bool(self.ledger.attempts)

    def duties(
        self,
        running: Container[JobRef],
        recover: Callable[[JobRef, AttemptRecord], Awaitable[None]],
    ) -> Iterator[Duty]:
        """Yield what is to be done now. `running` are the jobs that this node has taken."""
        ledger, lease = self.ledger, self.lease
        transact = partial(partial, commit, self._app, ledger.owner)
        is_busy = False
        for ref, record in ledger.attempts.items():
            if not record.runner:
                yield ref, partial(recover, ref, record)
            elif record.runner == lease.id:
                is_busy = True
                if ref not in running:  # its outcome could not be stored
                    yield ref, partial(recover, ref, record)
        if lease.is_misstated or (is_busy and lease.is_aging):
            yield lease, lease.renew
        for runner, step in self.monitor.due_steps():
            yield (ledger, runner), transact(step)
        if self.finished_elsewhere:
            yield ledger, self._forget_finished

    async def _forget_finished(self) -> None:
        refs = list(islice(self.finished_elsewhere, limits.HINTS_PER_TURN))

        def forget() -> None:
            for ref in refs:
                if CURRENT.get().get(*ref) is None:
                    self.ledger.put_retry(ref, None)

        await commit(self._app, self.ledger.owner, forget)
        for ref in refs:
            del self.finished_elsewhere[ref]

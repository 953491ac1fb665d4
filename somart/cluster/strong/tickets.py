"""The tickets of operations that wait for consensus, and the errors that they can end in."""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field

from ...core.backends.tables.table import Table
from ...core.base import limits
from ...core.errors import NO_QUORUM, UNKNOWN, SomaError, too_large, too_many_bytes
from ...core.model.slot_properties import is_history
from ...core.storage.interface import DURABLE, Conflict
from ...core.storage.table_writes import TableWrites
from ..eventual.remote_reads import Waiter
from ..raft.errors import ConsensusFailure, ProposalTooLarge


@dataclass(slots=True, eq=False)
class Outcome:
    """What becomes of the operation behind a negative ticket."""

    local_ticket: int = DURABLE
    """A local commit that must be durable too."""
    failure: SomaError | Conflict | None = None
    done: bool = False
    committed: bool = False
    """Whether strong memory has changed, so that no later failure is definite."""
    listeners: list[Callable[[], object]] = field(default_factory=list)

    def decide(self, failure: SomaError | Conflict | None = None) -> None:
        """Record the result and notify the listeners."""
        self.failure = failure
        self.done = True
        listeners, self.listeners = self.listeners, []
        for notify in listeners:
            notify()

    async def wait(self, waiter: Callable[[], Waiter]) -> None:
        """Return once the result is known."""
        if not self.done:
            event = waiter()
            self.listeners.append(event.set)
            await event.wait()


class Tickets:
    """Numbers the outcomes that have not been collected yet.

    These tickets are negative, to tell them from those of local commits.
    """

    def __init__(self) -> None:
        self._outcomes: dict[int, Outcome] = {}
        self._last = 0

    def issue(self, outcome: Outcome) -> int:
        """Return a new ticket for an outcome."""
        self._last -= 1
        self._outcomes[self._last] = outcome
        return self._last

    def when_decided(self, ticket: int, notify: Callable[[], None]) -> bool:
        """See `Store.when_decided`."""
        if ticket >= 0 or (outcome := self._outcomes[ticket]).done:
            return False
        outcome.listeners.append(notify)
        return True

    def collect(self, ticket: int) -> Outcome:
        """Return the outcome of a ticket, which is then no longer valid."""
        return self._outcomes.pop(ticket)


def too_many_rows(count: str) -> SomaError:
    """Return the error of a transaction that writes too many strong rows. `count` has a unit."""
    return too_large(count, f"{limits.STRONG_ROWS:,}")


def check_row_count(writes: Mapping[Table, TableWrites]) -> None:
    """Raise SomaError for too many strong rows. Those of histories and cascades do not count."""
    count = sum(
        pending.direct
        for table, pending in writes.items()
        if table.strong and not is_history(table.name)
    )
    if count > limits.STRONG_ROWS:
        raise too_many_rows(f"{count:,} rows")


def lacks_quorum(failure: SomaError | Conflict | None) -> bool:
    """Return whether an operation has waited for a quorum in vain."""
    return isinstance(failure, SomaError) and failure.kind in (NO_QUORUM, UNKNOWN)


def not_attempted_error() -> SomaError:
    """Return the error of a transaction that waited for another one that found no quorum."""
    return SomaError("no quorum: the transaction was not attempted", NO_QUORUM)


def error_of(failure: ConsensusFailure, advice: str = limits.SMALLER_STEPS) -> SomaError:
    """Return the error that a program sees for a failure of consensus."""
    if isinstance(failure, ProposalTooLarge):
        return too_many_bytes(failure.size, failure.most, advice)
    return SomaError(str(failure), NO_QUORUM if failure.definite else UNKNOWN)

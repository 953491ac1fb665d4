"""What a node on PostgreSQL keeps for itself, however many databases it uses."""

import time
from collections.abc import Callable
from itertools import count
from pathlib import Path
from random import Random, SystemRandom

from ....core.backends.intents import Writes
from ....core.backends.sqlite.engine import StandaloneEngine
from ....core.backends.tables.read_set import ReadSet
from ....core.backends.tables.reader import TableReader
from ....core.base.loop_health import LoopHealth
from ....core.errors import SomaError
from ....core.node.database_url import connections_from_environment
from ....core.storage.interface import DURABLE
from ..cached.cache import Cache
from ..cached.commit_hints import CommitHints
from .event_order import EventOrder
from .local_writes import LocalWrites
from .member import Outcome
from .row_holds import RowHolds
from .size_limit import SizeLimit


class DatabaseClock:
    """The server's time, carried forward by this machine's monotonic clock between polls."""

    def __init__(self) -> None:
        self._offset = time.time() - time.monotonic()

    def __call__(self) -> int:
        return int((time.monotonic() + self._offset) * 1000)

    def observe(self, sent: float, server_ms: int) -> None:
        """Correct the clock as little as a response to a request `sent` at that time requires."""
        earliest, latest = (server_ms - 1) / 1000 - time.monotonic(), (server_ms + 1) / 1000 - sent
        self._offset = min(max(self._offset, earliest), latest)


class NodeState:
    """A node's own tables, its row cache and its tickets. Those of a database are negative.

    `data` is the directory of persistent local tables, and `cache` bounds the memory for rows.
    `connections` is the limit for each database; by default, the environment decides it.
    """

    def __init__(self, data: Path | None, cache: int, connections: int | None = None) -> None:
        self.connections = connections or connections_from_environment()
        self.clock = DatabaseClock()
        self.size_limit = SizeLimit()
        self.events = EventOrder()
        self.replaces_views = True
        """Whether opening a database replaces its SQL views, or leaves that to the deploy."""
        self.loops = LoopHealth()
        local_cache = 0 if data is None else cache // 2
        self.local = StandaloneEngine(data, clock=self.clock, cache=local_cache or cache)
        self.local_writes = LocalWrites(self.local)
        self.holds = RowHolds()
        self.cache = Cache(cache - local_cache)
        self.hints = CommitHints(self.cache)
        self._outcomes: dict[int, Outcome] = {}
        self._tickets = count(-1, -1)
        self._versions = Random(SystemRandom().getrandbits(128))

    def open(self, fence: Callable[[str, int, int], bool]) -> None:
        """Open the local tables. `fence` tells if a batch was applied in the named database."""
        self.local.open()
        try:
            self.local_writes.recover(fence)
        except BaseException:
            self.local.close()
            raise

    def new_version(self) -> int:
        """Return the version for the rows of one transaction."""
        return self._versions.getrandbits(63) or 1

    def local_reader(self) -> TableReader:
        """Return the reader of local tables for a run."""
        return TableReader(self.clock, ReadSet())

    def check_local(self, reader: TableReader, writes: Writes) -> int:
        """Validate the use of local tables, and return the ticket of what was read from them."""
        if (reads := reader.reads) or writes:
            self.local_writes.check(reads or ReadSet(), writes)
        return self.local.confirm(reader)

    # --- tickets ----------------------------------------------------------------------------------

    def ticket(self, outcome: Outcome) -> int:
        self._outcomes[ticket := next(self._tickets)] = outcome
        return ticket

    def take_outcome(self, ticket: int) -> Outcome:
        """Return the outcome of any ticket, which can then no longer be waited for."""
        if ticket < DURABLE:
            return self._outcomes.pop(ticket)
        (outcome := Outcome(ticket)).decide()
        return outcome

    def failed_ticket(self, failure: SomaError) -> int:
        (outcome := Outcome()).decide(failure)
        return self.ticket(outcome)

    async def wait_durable(self, ticket: int, /) -> None:
        """See `Store.wait_durable`. A ticket of the database can be waited for once."""
        if ticket < DURABLE:
            outcome = self._outcomes.pop(ticket)
            await outcome.wait()
            if outcome.failure is not None:
                raise outcome.failure
            ticket = outcome.local_ticket
        if ticket != DURABLE:
            await self.local.wait_durable(ticket)

    def when_decided(self, ticket: int, notify: Callable[[], None]) -> bool:
        """See `Store.when_decided`."""
        outcome = self._outcomes.get(ticket)
        if outcome is None or outcome.done:
            return False
        outcome.when_done(notify)
        return True

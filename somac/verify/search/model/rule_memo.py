"""Remembers the results of a rule. Most steps change no slot that it reads."""

from collections.abc import Callable, Sequence

from somart.core.txn.transaction import CURRENT

lazy from .program_state import ModelWorld, State

RESULTS_MAX = 20_000
"""Maximum number of results that are kept for one rule."""
ROW_COST = 10
"""The nominal microseconds that it takes to check a rule for one row."""
READ_COST = 3
"""The nominal microseconds that a rule adds to each read of a key or row."""


class RuleMemo:
    """The results of a rule without `_id`, by the state without the rows of `unread` slots."""

    def __init__(self, world: ModelWorld, unread: frozenset[str]) -> None:
        self._world = world
        self._unread = unread | {"#names", "#next_id"}
        self._ignored: set[int] = set()
        self._classified = 0
        self._results: dict[State, str] = {}

    def result(self, state: State, find_violation: Callable[[Sequence[str]], str]) -> str:
        """Return why the rule is violated in a state that the transaction shows, or ""."""
        world = self._world
        # Classify the facts that have been interned since the last call.
        for number in range(self._classified, len(world.facts)):
            if world.facts[number].table.name.rpartition(".")[2] in self._unread:
                self._ignored.add(number)
        self._classified = len(world.facts)
        key = state - self._ignored
        if key in self._results:
            return self._results[key]
        if len(self._results) > RESULTS_MAX:
            self._results.clear()
        transaction = CURRENT.get()
        reads_before = transaction.rows_read
        reason = find_violation(())
        # A rule over pairs reads each row many times.
        reads = transaction.rows_read - reads_before
        world.meter.work += max(ROW_COST * len(key), READ_COST * reads)
        if not world.stubs.draws:  # It may have read a setting.
            self._results[key] = reason
        return reason

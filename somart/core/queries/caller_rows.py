"""Lets a query start from its caller's rows, if most of its own are hidden (design/storage.md).

Under `t.owner == user || t.assignee == user`, a query for the tickets of a project reads the
project's range. If the user has fewer tickets than it has had to skip, it reads theirs instead.
"""

from ..base import limits
from ..model import query as q
from ..storage.index_ranges import IndexUnusable
from ..txn.slots.prepared_queries import PreparedQuery
from ..txn.slots.range_selectors import Operands
from ..txn.slots.slot import Slot
from .joins import Partners, partners_of


class CallerRace:
    """Reads the keys that some `clauses` of a policy select, in step with a query's hidden rows.

    The `winner` is the same query for just those rows, with its operands.
    """

    def __init__(self, slot: Slot, part: str, steps: tuple[q.Step, ...], clauses: q.Clauses):
        self._slot, self._part, self._steps, self._clauses = slot, part, steps, clauses
        self._keys: Partners | None = None
        self._is_usable = True
        self.winner: tuple[PreparedQuery, Operands] | None = None

    async def after_hidden(self, hidden: int) -> None:
        """Note how many rows have been hidden in all. Raises IndexUnusable if there is a winner."""
        if hidden < limits.QUERY_PROBE_KEYS or not self._is_usable:
            return
        try:
            self._keys = self._keys or partners_of(self._slot, self._clauses)
            # The query's next page is twice as long as what it has skipped.
            if not await self._keys.are_at_most(2 * hidden):
                return
        except IndexUnusable:
            self._is_usable = False
            return
        template, operands = q.template_of([(*clause, q.OPAQUE) for clause in self._clauses])
        self.winner = self._slot.queries.prepared(self._part, self._steps, template), operands
        raise IndexUnusable

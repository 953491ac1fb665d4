"""The prepared queries of a slot, by their shapes (design/storage.md)."""

from collections.abc import Mapping
from functools import lru_cache

from ...base import limits
from ...model import query as q
from ...model.index_spec import IndexSpec
from ...model.query_plan import Index, Layout, PackagedPaths, Plan, shape_of
from .prepared_queries import PreparedQuery, Queried
from .range_selectors import RangeSelectors
from .slot_index import SlotIndex


class SlotQueries:
    """Binds the compiler's `plans` (`model/plan_file.py`) to a slot, each on its first use."""

    def __init__(
        self,
        slot: Queried,
        indexes: Mapping[IndexSpec, SlotIndex],
        plans: PackagedPaths,
        key: q.Columns,
        sharded: bool,
    ) -> None:
        self._slot, self._plans = slot, plans
        stored = {Index(*(tuple(map(str, x)) for x in spec)): indexes[spec] for spec in indexes}
        self.layout = Layout(key, tuple(stored), sharded)
        self.selectors = RangeSelectors(stored, slot.key_bounds)
        self.prepared = lru_cache(limits.QUERY_PLANS)(self._prepared)
        self.shaped = lru_cache(limits.QUERY_PLANS)(self._shaped)

    def plan(self, steps: tuple[q.Step, ...], clauses: tuple[q.Criteria, ...]) -> Plan:
        """Return the compiler's plan. Without one, as for `soma eval`, the planner makes it now."""
        decode = self._plans.get(q.Shape(steps, clauses).normalized())
        return Plan(self.layout, steps, clauses, decode() if decode else None)

    def _prepared(
        self, part: str, steps: tuple[q.Step, ...], template: q.Template
    ) -> PreparedQuery:
        clauses = q.countable(list(template), steps, q.UNIT)
        plan = self.plan(steps, shape_of(clauses))
        return PreparedQuery(self._slot, self.selectors, part, plan, tuple(clauses))

    def _shaped(self, part: str, shape: q.Shape) -> PreparedQuery:
        """Return the query of a shape, with an operand for each comparison in turn."""
        clauses = [[q.Comparison(x.column, x.op, ...) for x in clause] for clause in shape.clauses]
        template, _ = q.template_of(clauses)
        return self.prepared(part, shape.steps, template)

"""The prepared queries of a slot, by their shapes (design/storage.md)."""

from __future__ import annotations

from collections.abc import Mapping
from functools import lru_cache

from ...base import limits
from ...model import query as q
from ...model.index_spec import IndexSpec
from ...model.plan_text import parse_paths, parse_shape, shape_text
from ...model.query_plan import Clause, Index, Layout, Plan, shape_of
from .prepared_queries import PreparedQuery, Queried
from .range_selectors import RangeSelectors
from .slot_index import SlotIndex


class SlotQueries:
    """Binds the compiler's `plans` (`model/plan_text.py`) to a slot, each on its first use."""

    def __init__(
        self,
        slot: Queried,
        indexes: Mapping[IndexSpec, SlotIndex],
        plans: Mapping[str, str],
        key: q.Columns,
        sharded: bool,
    ) -> None:
        self._slot, self._plans = slot, plans
        stored = {Index(*(tuple(map(str, x)) for x in spec)): indexes[spec] for spec in indexes}
        self.layout = Layout(key, tuple(stored), sharded)
        self.selectors = RangeSelectors(stored, slot.key_bounds)
        self.prepared = lru_cache(limits.QUERY_PLANS)(self._prepared)
        self.named = lru_cache(limits.QUERY_PLANS)(self._named)

    def plan(self, steps: tuple[q.Step, ...], clauses: tuple[Clause, ...]) -> Plan:
        """Return the compiler's plan. Without one, as for `soma eval`, the planner makes it now."""
        text = self._plans.get(shape_text(steps, clauses))
        paths = parse_paths(text, self.layout.indexes) if text else None
        return Plan(self.layout, steps, clauses, paths)

    def _prepared(
        self, part: str, steps: tuple[q.Step, ...], template: q.Template
    ) -> PreparedQuery:
        clauses = q.countable(list(template), steps, q.UNIT)
        plan = self.plan(steps, shape_of(clauses))
        return PreparedQuery(self._slot, self.selectors, part, plan, tuple(clauses))

    def _named(self, part: str, shape: str) -> PreparedQuery:
        """Return the query of a `shape_text`, with an operand for each comparison in turn."""
        steps, clauses = parse_shape(shape)
        template, _ = q.template_of([[(*one, ...) for one in clause] for clause in clauses])
        return self.prepared(part, steps, template)

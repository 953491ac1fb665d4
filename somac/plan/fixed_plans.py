"""Finds the queries that have one plan whatever their operands, and need none of their lambdas."""

from typing import NamedTuple

from somart.core.model.query import UNEQUAL, Comparison, Shape, Split

from ..frontend import nodes as n
from ..frontend.program import Program
from ..resolve.code.call_syntax import literal_string
from ..resolve.code.name_resolution import FoundSlot
from ..typecheck.rules.orders import DIRECTIONS
from .columns import Term, inlined_terms
from .conditions import parts_of
from .isolated_cells import plans_for
from .pipelines import Instance, Run
from .stages import Stage

_ONE = n.Int(1)
_SINGLE = ("find", "first")
_METHODS = ("filter", "any", "count", "len", "sort_by", "take", *_SINGLE)


class FixedPlan(NamedTuple):
    """The arguments of `somart.core.queries.planned_reads.DirectQuery`."""

    slot: FoundSlot
    part: str
    shape: Shape
    operands: tuple[Term, ...]
    limit: n.Expr | None
    is_single: bool


def fixed_plan(program: Program, instance: Instance, run: Run) -> FixedPlan | None:
    """Return the plan of a query that is one expression, with pure operands."""
    pipeline, node = run.pipelines[0], run.node
    while id(node) in instance.stages:
        node = instance.stages[id(node)][0]
    stages = [stage for _, stage in pipeline.stages]
    if (
        run.pipelines[1:]
        or pipeline.source is None
        or run.last
        or node is not pipeline.read
        or not all(map(_is_fixed, stages))
    ):
        return None
    plans = plans_for(program, pipeline.source.slot[0])
    case = next((case for case in plans.cases(run) if not case.is_restricted), None)
    if not (case and stages and case.source.part in ("values", "keys")):
        return None
    if not (plan := plans.plan(case)).is_direct:
        return None
    operands = tuple(x.operand for clause in case.clauses for x in clause)
    terms = (*inlined_terms(plans.code, operand) for operand in operands)
    if any(plans.code.effects_in(term.body, term.node) for term in terms):
        return None
    is_single = stages[-1].method in _SINGLE
    limit = _ONE if is_single else stages[-1].args[0] if stages[-1].method == "take" else None
    shape = Shape(pipeline.steps, plan.clauses).normalized()
    return FixedPlan(case.source.slot, case.source.part, shape, operands, limit, is_single)


def _is_fixed(stage: Stage) -> bool:
    directions = (literal_string(key.direction) for key, _ in stage.keys if key.direction)
    # The ranges for `!=` depend on whether its operand is `()`.
    has_options = stage.choices or any(
        isinstance(one, Split) or (isinstance(one, Comparison) and one.op == UNEQUAL)
        for one in parts_of(stage.condition)
    )
    return stage.method in _METHODS and not has_options and DIRECTIONS.keys() >= set(directions)

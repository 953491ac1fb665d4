"""Explains a failed induction: the step that fails, and the write at which it does."""

from ....frontend.source import Span
from ..invariants.descriptions import Model
from ..invariants.properties import Property
from ..invariants.queries import GOAL, GroundQuery, InductionQuery
from ..results import Approximation, Obstacle
from ..smt import terms as t
from ..smt.solver import Solver
from ..smt.terms import Term
from ..symbolic.execution import Write
from ..symbolic.steps import Step


def explain(
    rule: Property,
    step: Step,
    query: InductionQuery,
    ground: GroundQuery,
    solver: Solver,
) -> Obstacle:
    """Describe the solver's counterexample."""
    model = Model(solver, ground.script)
    involved = list(model.deciding(ground.terms[0]))
    handler = "" if step.body is None else step.name
    if query.is_for_other_process:
        local = ", ".join(f"`{x}`" for x in t.tables_of(rule.violation) if x in step.local)
        message = f"each process has its own {local}, and `{step.name}` may run on another one"
        return Obstacle("unmodelled", message, rule.span)
    # The solver sees no summands but those of a few keys, so any of them may be the cause.
    sums = t.subterms(term for term in t.subterms([query.after[0]]) if term.op == "sum")
    symbols = (term.data for term in (*involved, *sums) if term.op == "apply")
    names = {one.version if one.role == "column" else one.name for one in symbols}
    message = f"{step.name} may break it" if step.body is None else f"`{step.name}` may break it"
    write = _culprit(rule, step, involved, model) if step.body else rule.span
    # Later gaps are often operations on the result of the first.
    for gap in (gap for name, gap in (rule.run.gaps | step.run.gaps).items() if name in names):
        note = Approximation(gap.what, gap.span)
        return Obstacle("unmodelled", message, write, handler, note=note)
    if step.fills is not None:
        advice = "" if rule.enforced else ": mark it `[enforced]`, or constrain the slot's type"
        return Obstacle("induction", f"{message}{advice}", rule.span)
    return Obstacle("induction", message, write, handler)


def _culprit(rule: Property, step: Step, involved: list[Term], model: Model) -> Span | None:
    """Return the last write that runs in the counterexample, if possible to a row of the rule."""
    tables = t.tables_of(rule.violation)
    keys = [x.args[0] for x in involved if t.has_role(x, "column")]

    def relevance(write: Write) -> tuple[bool, bool]:
        key = model.value(write.key) if write.key and model.knows(write.key) else None
        return model.knows(GOAL) and key == model.value(GOAL), key in map(model.value, keys)

    writes = [
        write
        for write in reversed(step.run.now.writes)
        if write.node and write.table.name in tables
        if not model.knows(write.guard) or model.value(write.guard)
    ]
    node = max(writes, key=relevance).node if writes else None
    if node is None and step.body is not None:
        node = step.body.handler or step.body.root
    return None if node is None else node.span

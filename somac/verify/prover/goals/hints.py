"""Explains a failed induction: the write that it fails at, and a rule that would help."""

from collections.abc import Iterable, Iterator, Mapping, Sequence

from ....frontend.program import Program
from ....frontend.source import Span
from ..invariants.descriptions import Model, RulePrinter, describe_failure
from ..invariants.properties import KEY, Property
from ..invariants.queries import GOAL, Fact, GroundQuery, InductionQuery
from ..memory_model.tables import Table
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
    tables: Mapping[str, Table],
) -> Obstacle:
    """Describe the solver's counterexample."""
    model = Model(solver, ground.script)
    involved = list(model.deciding(ground.terms[0]))
    call, state = describe_failure(step, involved, model, tables, rule.uses_id)
    handler = "" if step.body is None else step.name
    if query.is_for_other_process:
        local = ", ".join(f"`{x}`" for x in t.tables_of(rule.violation) if x in step.local)
        message = f"each process has its own {local}, and `{step.name}` may run on another one"
        return Obstacle("unmodelled", message, rule.span)
    # The solver sees no summands but those of a few keys, so any of them may be the cause.
    sums = t.subterms(term for term in t.subterms([query.after[0]]) if term.op == "sum")
    symbols = (term.data for term in (*involved, *sums) if term.op == "apply")
    names = {one.version if one.role == "column" else one.name for one in symbols}
    message = may_break(step)
    write = culprit(rule, step, involved, model) if step.body else rule.span
    # Later gaps are often operations on the result of the first.
    for gap in (gap for name, gap in (rule.run.gaps | step.run.gaps).items() if name in names):
        note = Approximation(gap.what, gap.span)
        return Obstacle("unmodelled", message, write, call, state, handler, note=note)
    if step.fills is not None:
        advice = "" if rule.enforced else ": mark it `[enforced]`, or constrain the slot's type"
        return Obstacle("induction", f"{message}{advice}", rule.span)
    return Obstacle("induction", message, write, call, state, handler)


def may_break(step: Step) -> str:
    """Return all that a failed induction shows, until a node confirms its example."""
    name = step.name if step.body is None else f"`{step.name}`"
    return f"{name} may break it"


def culprit(rule: Property, step: Step, involved: list[Term], model: Model) -> Span | None:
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


def suggestions(
    program: Program, facts: Iterable[Fact], steps: Sequence[Step], tables: Mapping[str, Table]
) -> Iterator[tuple[Fact, str]]:
    """Yield the facts about rows that a rule could exclude, each with the source of that rule."""
    for fact in facts:
        if fact.scope != "states" or not all(
            _has_source(program, x, tables) for x in t.subterms([fact.term])
        ):
            continue
        results = (
            t.substitute(step.result.state.resolve(fact.term), KEY, write.key)
            for step in steps
            for write in step.run.now.writes
            if write.table.name == fact.home and write.key
        )
        if t.TRUE not in results:  # Otherwise the rule would reject each call of some handler.
            yield fact, RulePrinter(tables, fact.home).rule(fact.term)


def _has_source(program: Program, term: Term, tables: Mapping[str, Table]) -> bool:
    if t.has_role(term, "column"):
        is_own = tables[term.data.name].kind == "slot" and not program.is_generated(term.data.name)
        return is_own and not term.args[1:]
    if term.op == "apply":
        return term.data.name.split()[0] in ("tuple", "component", "lowercase", "len")
    if term.op == "constant":  # A String may stand for a variant, and a fraction for a Decimal.
        return term.sort != "String" and term.data == int(term.data)
    return term.op != "ite"

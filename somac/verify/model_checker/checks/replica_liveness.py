"""Liveness and other path properties, checked on replicas that run forever.

`eventually`, `always`, `after … eventually` and CTL formulas are model checked again on the graph
from `unbounded_model`, as observed by one replica. Properties that fail on one node are skipped,
and those that cannot be checked are reported as such. Convergence is always checked first, whatever
the user declares.
"""

from collections.abc import Iterator, Sequence
from typing import Any, NamedTuple, cast

from ..logic.ctl import Formula
from ..logic.fairness import FairnessConstraint
from ..logic.kripke import Kripke
from ..logic.model_cache import ModelCache, anonymize_formula, shape
from ..logic.model_checker import CtlChecker
from ..logic.state_space import Trace, choices_of, walk
from ..machines.properties import MachineProperties, TemporalProperty
from ..machines.report_format import format_states
from ..machines.state_graph import MachineGraph
from ..replicas.generic_replica_model import RUNS, log_results
from ..replicas.replica_liveness_model import (
    REPLICAS,
    Endless,
    always_converges,
    find_divergence,
    model_of,
    product_of,
    unbounded_model,
)
from ..replicas.replica_model import describe_action, transitions_taken
from .temporal import constraints

CONVERGE = "all replicas converge after calls and partitions stop"
LINES_MAX = 20  # Maximum lines per diagram, since fair cycles are long.


class LivenessResult(NamedTuple):
    """The result for one property, under its name in the report.

    `reason` says why it was not checked. `diagram` is a counterexample, and `taken` lists the
    transitions that calls take in it. If all are empty, the property holds.
    """

    property: str
    reason: str = ""
    diagram: tuple[str, ...] = ()
    taken: tuple[tuple[int, int], ...] = ()


def check_liveness(
    fsm: MachineGraph, props: MachineProperties, consistency: str, memory: ModelCache
) -> Iterator[LivenessResult]:
    """Check convergence, and each path property that holds on one node, on two replicas."""
    fair = constraints(fsm.graph, props.fair)
    checker = CtlChecker(fsm.graph, fair)
    wanted = [(text, formula) for d in props.properties for text, formula in _formula(fsm, d)]
    wanted = [(text, formula) for text, formula in wanted if checker.holds(formula)]
    formulas = [formula for _, formula in wanted]
    converge = check_convergence(memory, consistency)
    if converge and (all(map(_counts_steps, formulas)) or _one_log(consistency, memory)):
        outcome: Any = [1, None, *[None] * len(formulas)]
    else:
        cache_key = [
            "endless",
            consistency,
            shape(fsm.graph),
            [sorted(found.edges) for found in fair],
            [anonymize_formula(formula, fsm.graph) for formula in formulas],
        ]
        outcome = memory.recall(
            cache_key, lambda: _model_check(fsm.graph, consistency, fair, formulas, converge)
        )
    if outcome is None:
        texts = [text for text, _ in wanted]
        if converge:
            yield LivenessResult(CONVERGE)
        properties = texts if converge else [CONVERGE, *texts]
        for text in properties:
            yield LivenessResult(
                text, "the two-replica model of this state machine has too many states"
            )
        return
    window, differing, *refuted = outcome
    model = model_of(fsm.graph, consistency, window)
    yield _liveness_result(CONVERGE, model, differing)
    for (text, formula), against in zip(wanted, refuted, strict=True):
        if _counts_steps(formula):
            yield LivenessResult(
                text, "EX and AX count steps, which replicas take at different times"
            )
        else:
            yield _liveness_result(text, model, against)


def check_convergence(memory: ModelCache, consistency: str) -> bool:
    """Return whether replicas converge for every state machine."""
    return bool(memory.recall(["settles", consistency], lambda: always_converges(consistency)))


def _one_log(consistency: str, memory: ModelCache) -> bool:
    """Return whether every replica behaves like a single node, apart from stuttering.

    This is so if the log is a path of the state machine and each replica follows it. A formula
    without EX or AX then holds on replicas because it holds on one node.
    """
    return consistency == "strong" and log_results(memory, RUNS[-1], False) is not None


def _model_check(
    graph: Kripke,
    consistency: str,
    fair: Sequence[FairnessConstraint],
    formulas: Sequence[Formula],
    converge: bool,
) -> list[Any] | None:
    """Return the result to cache, or None if there are too many states.

    The result is the model's window, then the counterexample (or None) for convergence and for each
    formula. A counterexample is a `IndexPath` and the index where its loop starts.
    """
    found = unbounded_model(graph, consistency)
    if found is None:
        return None
    model = cast(Any, found[0])

    def encode(against: tuple[Trace[Any], int | None] | None) -> list[Any] | None:
        if against is None:
            return None
        return [choices_of(model.initial(), model.steps, against[0]), against[1]]

    outcome = [model.window, None if converge else encode(find_divergence(*found))]
    product = product_of(*found, [f.edges for f in fair]) if formulas else None
    for formula in formulas:
        at = (
            None
            if _counts_steps(formula) or not product
            else product.first_violating_state(formula)
        )
        outcome.append(
            encode(product.counter_example(formula, at)) if product and at is not None else None
        )
    return outcome


def _liveness_result(text: str, model: Endless, against: list[Any] | None) -> LivenessResult:
    """Build a property's result from its cached counterexample. Without one, it holds."""
    if against is None:
        return LivenessResult(text)
    encode, loop = against
    trace = walk(model.initial(), cast(Any, model.steps), encode)
    edges = transitions_taken(action for action, _ in trace[:LINES_MAX])
    return LivenessResult(text, "", tuple(_diagram(model, trace, loop)), tuple(edges))


def _formula(fsm: MachineGraph, prop: TemporalProperty) -> Iterator[tuple[str, Formula]]:
    """Yield the report name and the formula of `prop`, if it is a path property."""
    among = f"state in {format_states(list(prop.names))}"
    if prop.kind == "eventually":
        yield f"eventually({among})", prop.to_formula
    elif prop.kind == "always":
        yield f"always(state == '{prop.names[0]}')", prop.to_formula
    elif prop.kind == "after_eventually":
        start = fsm.graph.index.get(prop.start)
        if start is not None and fsm.graph.reachable[start]:
            yield f"after('{prop.start}', {among})", prop.to_formula
    elif prop.formula is not None:
        yield f"{prop.title}: {prop.formula}", prop.formula


def _counts_steps(formula: Formula) -> bool:
    return formula.op in ("EX", "AX") or any(map(_counts_steps, formula.args))


def _diagram(model: Endless, trace: Trace[Any], loop: int | None) -> Iterator[str]:
    """Yield a space-time diagram with a column per replica, marking where a lasso's loop starts."""
    rows = [model.view(state) for _, state in trace]
    heads = [f"replica {number + 1}" for number in range(REPLICAS)]
    width = max(len(cell) for row in [heads, *rows] for cell in row) + 4
    yield "".join(head.ljust(width) for head in heads).rstrip()
    for number, ((action, _), row) in enumerate(zip(trace, rows, strict=True)):
        if number == LINES_MAX:
            yield f"… {len(rows) - number} more"
            break
        cells = "".join(cell.ljust(width) for cell in row)
        what = (
            describe_action(action, model.graph.names, REPLICAS) if action else "replicas converge"
        )
        yield f"{cells}{what}{'; what follows happens again and again' if number == loop else ''}"

"""Names the construct to blame when no node shows the failure that the prover sees."""

from __future__ import annotations

from collections.abc import Iterator

from ...frontend import nodes as n
from ...frontend.source import Span
from ..invariants.properties import Property
from ..memory_model.context import Context
from ..results import Obstacle
from ..smt import terms as t
from ..symbolic.steps import Step

_OPERATORS = {"product": "*", "quotient": "/", "divided": "/", "remainder": "%"}


def of_proof(step: Step, rule: Property) -> Obstacle | None:
    """Return what the proof approximates, but a small example treats exactly."""
    read = set(rule.run.tables_read)
    loops = sorted(step.run.now.loops, key=lambda x: read.isdisjoint(y.name for y in x.tables))
    if loops:
        return Obstacle("unmodelled", "the prover finds no invariant for this loop", loops[0].span)
    if rule.violation.height:
        message = "the prover compares sums and counts only at a few rows"
        return Obstacle("unmodelled", message, rule.span)
    return None


def of_example(context: Context, step: Step, rule: Property, write: Span | None) -> Obstacle:
    """Return what even a small example approximates."""
    caller = step.run.caller
    if step.body and step.run.is_job and caller and caller.is_system is not t.TRUE:
        message = f"the prover does not know for which user the job `{step.name}` runs"
        return Obstacle("unmodelled", message, step.body.root.span)
    if function := _function(context, step, rule):
        return function
    if step.run.clock or rule.run.clock:
        return Obstacle("unmodelled", f"the prover does not know when `{step.name}` runs", write)
    message = f"the prover's model of `{step.name}` allows more than a node does"
    return Obstacle("unmodelled", message, write)


def _function(context: Context, step: Step, rule: Property) -> Obstacle | None:
    """Return the first operator or builtin that is a mere symbol in the rule after the step."""
    for formula in (step.result.state.resolve(rule.violation), step.result.condition):
        symbols = (term.data.name for term in t.subterms([formula]) if t.has_role(term, "pure"))
        names = {_OPERATORS.get(name, name.partition(" ")[0]) for name in symbols}
        for name, node in _operations(context, step, rule):
            if name in names:
                what = "a product of two variables" if name == "*" else f"the result of `{name}`"
                return Obstacle("unmodelled", f"the prover knows little about {what}", node.span)
    return None


def _operations(context: Context, step: Step, rule: Property) -> Iterator[tuple[str, n.Node]]:
    """Yield the calls, and the operators without a literal, in a step and then in a rule."""
    own = [step.body] if step.body else []
    for body in context.graph.reachable(own) + context.graph.reachable(rule.bodies):
        for node in context.resolution.nodes(body):
            if isinstance(node, n.Call | n.Method):
                yield node.name, node
            elif isinstance(node, n.Binary):
                has_literal = any(isinstance(x, n.Int | n.Float) for x in (node.left, node.right))
                if node.op != "*" or not has_literal:
                    yield node.op, node

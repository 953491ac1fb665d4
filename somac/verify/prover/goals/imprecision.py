"""Finds what the prover approximates in a step. That need not be why a proof has failed."""

from collections.abc import Iterator

from ....frontend import nodes as n
from ..invariants.properties import Property
from ..memory_model.context import Context
from ..results import Approximation
from ..smt import terms as t
from ..symbolic.steps import Step

_OPERATORS = {"product": "*", "quotient": "/", "divided": "/", "remainder": "%"}


def approximation(context: Context, step: Step, rule: Property) -> Approximation | None:
    """Return the likeliest construct to make a step seem to break a rule that it preserves."""
    read = set(rule.run.tables_read)
    loops = sorted(step.run.now.loops, key=lambda x: read.isdisjoint(y.name for y in x.tables))
    if loops:
        return Approximation("the effect of a loop", loops[0].span)
    caller = step.run.caller
    if step.body and step.run.is_job and caller and caller.is_system is not t.TRUE:
        return Approximation(f"the user for whom the job `{step.name}` runs", step.body.root.span)
    return _function(context, step, rule)


def _function(context: Context, step: Step, rule: Property) -> Approximation | None:
    """Return the first operator or builtin that is a mere symbol in the rule after the step."""
    for formula in (step.result.state.resolve(rule.violation), step.result.condition):
        symbols = (term.data.name for term in t.subterms([formula]) if t.has_role(term, "pure"))
        names = {_OPERATORS.get(name, name.partition(" ")[0]) for name in symbols}
        for name, node in _operations(context, step, rule):
            if name in names:
                what = "a product of two variables" if name == "*" else f"the result of `{name}`"
                return Approximation(what, node.span)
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

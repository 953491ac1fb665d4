"""Finds the code after a step that needs more of a value than a run stores.

A lambda is stored as the String "<lambda>", and the result of a `try` without its error's status.
`suspensions.py` marks their types as `stored`. An untyped value is followed back across the step.
"""

from collections.abc import Iterator

from ...flow.terms import Marked
from ...flow.texts import CONTENT
from ...frontend import nodes as n
from ...typecheck import model as t
from ...typecheck.context import BodyContext, quoted
from ...typecheck.findings import NOT_STORED, Trap
from ...typecheck.model import Type
from ...typecheck.rules.suspensions import Suspension, has_lambda
from .hidden_types import HiddenTypes


def stored_reads(context: BodyContext, hidden: HiddenTypes) -> Iterator[Trap]:
    """Yield a finding for each such use in a body that has been checked."""
    if not isinstance(context.body.handler, n.Workflow):
        return
    for node in context.resolution.nodes(context.body):
        if _reads_lambda(context, hidden, node):
            message = f"`{quoted(node)}` needs a lambda, which a step has replaced by a String"
            fix = "a run stores only data: define the lambda after the step, or write a handler"
            yield Trap(NOT_STORED, node, t.ANY, message, fix)
        elif _reads_failure(context, hidden, node):
            message = f"`{quoted(node)}` needs a failure that was not stored at a step"
            fix = "a run keeps `value` and `error`: use `?`, `status` and `reason` before it"
            yield Trap(NOT_STORED, node, t.ANY, message, fix)


def _reads_lambda(context: BodyContext, hidden: HiddenTypes, node: n.Node) -> bool:
    if not isinstance(node, n.Name | n.Call) or (var := context.scopes.var(node)) is None:
        return False
    if id(node) in context.facts.stored_calls or _has_stored_lambda(context.type(node)):
        return True
    if isinstance(node, n.Name) and not t.has_untyped_part(context.type(node)):
        return False
    values = hidden.graph.variable(context.body, var)
    is_lost = any(has_lambda(found.type) for found in hidden.in_term(values, CONTENT))
    return is_lost and _crosses_step(context, node, hidden.on_the_way(values, CONTENT))


def _has_stored_lambda(kind: Type) -> bool:
    is_lambda = kind.kind == "Lambda"
    return kind.stored if is_lambda else any(map(_has_stored_lambda, t.inner_types(kind)))


def _reads_failure(context: BodyContext, hidden: HiddenTypes, node: n.Node) -> bool:
    match node:
        case n.Field(outcome) if context.facts.properties.get(id(node)) == "failure":
            pass
        case n.Propagate(outcome):
            pass
        case _:
            return False
    if (compiled := context.type(outcome)).kind in ("Any", "Map"):
        if not any(kind.is_outcome for kind in hidden.of(context.body, outcome)):
            return False
        way = hidden.on_the_way(hidden.graph.term(context.body, outcome), ())
        return _crosses_step(context, node, way)
    return any((option.fields or {}).get("error", t.ANY).stored for option in compiled.options)


def _crosses_step(context: BodyContext, use: n.Node, way: list[Marked]) -> bool:
    """Return whether a step may lie between a use and the expressions on its value's way."""
    own = [mark.node.span.start for mark in way if mark.body.root is context.body.root]
    made, nodes = min(own, default=use.span.start), context.resolution.nodes(context.body)
    loops = (node.span for node in nodes if isinstance(node, n.For | n.While))
    around = [loop.end for loop in loops if made < loop.start <= use.span.start < loop.end]
    used = max(around, default=use.span.start)
    return any(isinstance(node, Suspension) and made <= node.span.start < used for node in nodes)

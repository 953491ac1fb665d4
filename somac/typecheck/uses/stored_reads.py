"""Finds the code after a step that needs more of a value than a run stores.

A lambda is stored as the String "<lambda>", and the result of a `try` without its error's status.
`suspensions.py` marks their types as `stored`. An untyped value is followed back across the step.
"""

from collections.abc import Callable, Iterable, Iterator

from ...frontend import nodes as n
from .. import model as t
from ..context import BodyContext, quoted
from ..findings import NOT_STORED, Trap
from ..model import Type
from ..origins import DEEP, Part
from ..rules.suspensions import Suspension, has_lambda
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
    if not isinstance(node, n.Name | n.Call) or context.scopes.var(node) is None:
        return False
    if id(node) in context.facts.stored_calls or _has_stored_lambda(context.type(node)):
        return True
    if isinstance(node, n.Name) and not t.has_untyped_part(context.type(node)):
        return False
    origins = hidden.origins.of_variable(Part(context.body, node, (DEEP,)))
    return _crosses_step(context, node, hidden.traced(origins), has_lambda)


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
        traced = hidden.traced([Part(context.body, outcome)])
        return _crosses_step(context, node, traced, lambda kind: kind.is_outcome)
    return any((option.fields or {}).get("error", t.ANY).stored for option in compiled.options)


def _crosses_step(
    context: BodyContext,
    use: n.Node,
    traced: Iterable[tuple[Part, list[Type]]],
    is_lost: Callable[[Type], bool],
) -> bool:
    """Return whether a step may lie between a use and the origin of a type that `is_lost`."""
    origins = list(traced)
    if not any(is_lost(kind) for _, kinds in origins for kind in kinds):
        return False
    own = [part.node.span.start for part, _ in origins if part.body.root is context.body.root]
    made, nodes = min(own, default=use.span.start), context.resolution.nodes(context.body)
    loops = (node.span for node in nodes if isinstance(node, n.For | n.While))
    around = [loop.end for loop in loops if made < loop.start <= use.span.start < loop.end]
    used = max(around, default=use.span.start)
    return any(isinstance(node, Suspension) and made <= node.span.start < used for node in nodes)

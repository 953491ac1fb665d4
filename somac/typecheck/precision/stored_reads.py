"""Finds the code after a step that needs more of a value than a run stores.

A lambda is stored as the String "<lambda>", and the result of a `try` without its error's status.
`suspensions.py` marks their types as `stored`, so that any path to such a value is followed.
"""

from __future__ import annotations

from collections.abc import Iterable

from ...frontend import nodes as n
from .. import model as t
from ..context import BodyContext, quoted
from ..findings import NOT_STORED, NodeFacts, Trap
from ..model import Type


def stored_reads(context: BodyContext, all_facts: Iterable[NodeFacts]) -> dict[int, Trap]:
    """Return a warning for each such use in a body that has been checked, by the id of its node."""
    warnings = {}
    if isinstance(context.body.handler, n.Workflow):
        for facts in all_facts:
            for node in context.resolution.nodes(context.body):
                if _reads_lambda(facts, node):
                    message = (
                        f"`{quoted(node)}` needs a lambda, which a step has replaced by a String"
                    )
                    fix = (
                        "a run stores only data: "
                        "define the lambda after the step, or write a handler"
                    )
                    warnings[id(node)] = Trap(NOT_STORED, node, t.ANY, message, fix)
                elif _reads_failure(facts, node):
                    message = f"`{quoted(node)}` needs a failure that was not stored at a step"
                    fix = (
                        "a run keeps `value` and `error`: use `?`, `status` and `reason` before it"
                    )
                    warnings[id(node)] = Trap(NOT_STORED, node, t.ANY, message, fix)
    return warnings


def _reads_lambda(facts: NodeFacts, node: n.Node) -> bool:
    if isinstance(node, n.Call):
        return id(node) in facts.stored_calls
    return isinstance(node, n.Name) and _has_stored_lambda(facts.types.get(id(node), t.ANY))


def _has_stored_lambda(kind: Type) -> bool:
    is_lambda = kind.kind == "Lambda"
    return kind.stored if is_lambda else any(map(_has_stored_lambda, t.inner_types(kind)))


def _reads_failure(facts: NodeFacts, node: n.Node) -> bool:
    match node:
        case n.Field(outcome) if facts.properties.get(id(node)) == "failure":
            pass
        case n.Propagate(outcome):
            pass
        case _:
            return False
    options = facts.types.get(id(outcome), t.ANY).options
    return any((option.fields or {}).get("error", t.ANY).stored for option in options)

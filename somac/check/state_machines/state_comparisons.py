"""Advice A344: comparisons with unknown states. `get_status(id) == "shiped"` is always false."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import chain

from ...frontend import nodes as n
from ...frontend.diagnostics import Diagnostic
from ...frontend.program import sections
from ...frontend.spelling import nearest
from ..context import CheckContext, advice
from ..types.sum_types import states


def check_state_comparisons(context: CheckContext) -> Iterator[Diagnostic]:
    """Advise on strings that are compared with a state but are not the name of one."""
    for body in context.bodies:
        owner, nodes = context.resolution.machine_cell(body.cell), context.resolution.nodes(body)
        if owner is None or not any(map(_is_state, nodes)):
            continue
        known = set(chain.from_iterable(map(states, sections(owner, n.Machine))))
        asked = _variables(nodes)
        for text, node in chain.from_iterable(_compared_strings(node, asked) for node in nodes):
            if text not in known:
                yield _unknown_state(text, node, known, owner)


def _variables(nodes: tuple[n.Node, ...]) -> frozenset[str]:
    """Return the variables that only ever hold the result of `get_status`."""
    asked = {node.name for node in nodes if isinstance(node, n.Let) and _is_state(node.value)}
    others = {
        node.name
        for node in nodes
        if isinstance(node, n.Assign | n.For | n.Binding)
        or (isinstance(node, n.Let) and not _is_state(node.value))
    }
    return frozenset(asked - others - {node.param for node in nodes if isinstance(node, n.Lambda)})


def _is_state(node: n.Node) -> bool:
    return isinstance(node, n.Call) and node.name == "get_status"


def _compared_strings(node: n.Node, asked: frozenset[str]) -> Iterator[tuple[str, n.Node]]:
    """Yield the string literals that `node` compares with a state."""

    def is_state(side: n.Node) -> bool:
        return _is_state(side) or (isinstance(side, n.Name) and side.name in asked)

    if isinstance(node, n.Binary) and node.op in ("==", "!="):
        for side, other in ((node.left, node.right), (node.right, node.left)):
            if is_state(side) and isinstance(other, n.Str) and not _has_interpolations(other):
                yield other.value, other
    elif isinstance(node, n.Match) and is_state(node.subject):
        for pattern in chain.from_iterable(arm.patterns for arm in node.arms):
            if isinstance(pattern, n.LiteralPattern) and isinstance(pattern.value, n.Str):
                yield pattern.value.value, pattern.value


def _has_interpolations(text: n.Str) -> bool:
    return any(isinstance(part, n.Hole) for part in text.parts)


def _unknown_state(text: str, node: n.Node, known: set[str], owner: n.Cell) -> Diagnostic:
    near = nearest(text, known)
    message = f"cell '{owner.name}' has no state '{text}'"
    fix = f'write "{near}"' if near else f"compare with one of {', '.join(sorted(known))}"
    return advice("A344", message, node, fix, f"did you mean '{near}'?" if near else None)

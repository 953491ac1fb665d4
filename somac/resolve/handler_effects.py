"""A summary of a handler's effects: its reads, writes, transitions and jobs."""

from __future__ import annotations

from ..frontend import nodes as n
from ..frontend.program import Program
from ..frontend.slot_operations import OPERATIONS
from .bodies import Body, handler_body
from .call_syntax import calls
from .name_resolution import HandlerCall, resolve


def effects(program: Program, cell: n.Cell, handler: n.Handler) -> list[str]:
    """Describe the effects of a handler and its callees. A pure handler has none."""
    reads: dict[str, None] = {}
    writes: dict[str, None] = {}
    moves: dict[str, None] = {}
    stored: dict[str, None] = {}
    for body in reachable_bodies(program, handler_body(cell, handler)):
        resolution = resolve(program)
        for node in resolution.nodes(body):
            if isinstance(node, n.Method | n.Field):
                slot = resolution.slot(body, node.target)
                operation = OPERATIONS.get(node.name)
                if slot is not None and operation is not None:
                    (writes if operation.writes else reads)[slot[1].name] = None
            elif type(node) is n.Later:
                stored[node.name] = None
        moves.update((state, None) for state, _, _ in resolution.target_states(body))
    only_read = [name for name in reads if name not in writes]
    told = (("writes", writes), ("reads", only_read), ("moves to", moves), ("stores", stored))
    return [f"{verb} {', '.join(names)}" for verb, names in told if names]


def reachable_bodies(program: Program, first: Body) -> list[Body]:
    """Return `first` and the handlers that it calls transitively, each once."""
    resolution = resolve(program)
    found, seen = [first], {id(first.root)}
    for body in found:  # The list grows during iteration.
        for name, args, node in calls(resolution.nodes(body)):
            target = resolution.call(body, node, name, args)
            if isinstance(target, HandlerCall) and id(target.body.root) not in seen:
                seen.add(id(target.body.root))
                found.append(target.body)
    return found

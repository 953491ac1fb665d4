"""Finds the calls of generic handlers that cause a warning about a lost type, for `soma fix`."""

from __future__ import annotations

from collections.abc import Hashable, Iterator
from typing import NamedTuple

from ...frontend import nodes as n
from ...resolve.code.bodies import Body
from ..findings import UNORDERED, UNTYPED_WIRE
from ..program_types import ProgramTypes
from .lost_types import Instance, Search

Use = tuple[Body, n.Call | n.Later | n.Emit]
"""A call, and the body that makes it."""


class LossyCall(NamedTuple):
    """An instance that loses a type, and its calls."""

    instance: Instance
    uses: list[Use]
    is_only: bool  # whether its handler has no other calls
    compares: bool  # whether it or a caller is reported for records that lack optional fields


def lossy_calls(types: ProgramTypes) -> Iterator[LossyCall]:
    """Yield each instance that loses a type.

    Calls in generic handlers are left out, since their types are only known in a typed copy.
    """
    search = Search(types).run()
    instances: dict[Hashable, tuple[Instance, list[Use]]] = {}
    callees: dict[Hashable, set[Hashable]] = {}
    calls: dict[int, set[int]] = {}
    for checker in search.checkers:
        body = checker.instance.body
        for node, instance in checker.generic_calls.values():
            callees.setdefault(checker.instance.key, set()).add(instance.key)
            if body.root is not instance.body.root:
                calls.setdefault(id(instance.body.root), set()).add(id(node))
            if not (body.handler and body.handler.type_params):
                instances.setdefault(instance.key, (instance, []))[1].append((body, node))
    differing = {key for _, key in search.differences}
    differing |= {x.instance.key for x in search.checkers if _orders_a_variable(types, x.instance)}
    while callers := {key for key, called in callees.items() if called & differing} - differing:
        differing |= callers
    for key, (instance, uses) in instances.items():
        traps = (types.facts.traps.get(id(x), ()) for _, node in uses for x in node.args)
        is_lossy = key in differing or any(UNTYPED_WIRE in codes for codes in traps)
        if is_lossy or (differing and _has_lossy_result(types, instance, uses)):
            is_only = len(uses) == len(calls[id(instance.body.root)])
            keys = {key, *(Instance(body, {}).key for body, _ in uses)}
            yield LossyCall(instance, uses, is_only, not keys.isdisjoint(search.comparing))


def _orders_a_variable(types: ProgramTypes, instance: Instance) -> bool:
    """Return whether a generic body is reported because a `T` has no order."""
    nodes = types.signatures.graph.resolution.nodes(instance.body) if instance.bound else ()
    return any(UNORDERED in types.facts.traps.get(id(node), ()) for node in nodes)


def _has_lossy_result(types: ProgramTypes, instance: Instance, uses: list[Use]) -> bool:
    """Return whether some difference shows only if these calls have their exact type."""
    graph = types.signatures.graph
    roots = {id(body.root) for body in graph.reachable(graph.reaching(body for body, _ in uses))}
    differences = Search(types).run(roots).differences
    return bool(differences and differences - Search(types, instance.key).run(roots).differences)

"""Finds the operations on protected slots that no policy checks: bypasses and cascades."""

from collections.abc import Iterable, Iterator

from ...frontend import nodes as n
from ...frontend.catalogue.builtins import Effect
from ...frontend.declarations.foreign_keys import SET_NULL, cascades_from
from ...frontend.declarations.policies import READ
from ...frontend.program import Program
from ..code.bodies import Body
from ..code.effects import Operation, effects_of
from .policies import bypasses, restricting, slots_at
from .rights import rights_of

_WRITES = {
    "set": ("insert", "update"),
    "append": ("insert",),
    "delete": ("delete",),
    "transition": ("update",),
    "forget": ("delete",),
}


def unchecked_operations(
    program: Program, bodies: Iterable[Body], is_system: bool
) -> Iterator[tuple[n.Slot, str, n.Node]]:
    """Yield the slot, the operation and the code of each, also in callees, jobs and runs."""
    effects, successors = effects_of(program), rights_of(program).successors
    reached = effects.graph.reachable(bodies, successors)
    exempt = effects.graph.reachable(filter(bypasses, reached), successors)
    # A lambda has the rights of the code that calls it.
    if is_system or effects.in_bodies(exempt, Effect.INDIRECT_CALL):
        exempt = reached
    exempt_roots = {id(body.root) for body in exempt}
    for use in effects.in_bodies(reached):
        for slot, operation in _operations(program, use, id(use.body.root) in exempt_roots):
            if restricting(program, slot, writes=operation != READ):
                yield slot, operation, use.node


def policy_operations(use: Operation) -> tuple[str, ...]:
    """Return the operations of policies that one use of a slot or an entity may perform."""
    return _WRITES.get(use.name, (READ,))


def _operations(program: Program, use: Operation, is_exempt: bool) -> Iterator[tuple[n.Slot, str]]:
    if use.name == "delete" and use.slot:
        if not use.args:  # a cascade, which its deletion has yielded
            return
        for key in cascades_from(program, use.slot[1]):
            yield key.slot, "update" if key.on_delete == SET_NULL else "delete"
    is_own_state = use.effects & Effect.STATE and program.is_generated(use.body.name)
    if is_exempt and not is_own_state:
        for slot in slots_at(program, use):
            yield from ((slot, operation) for operation in policy_operations(use))

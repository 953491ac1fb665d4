"""The row policies of a program, and the code to which they apply (design/serving.md)."""

from collections.abc import Iterator
from typing import NamedTuple

from ...frontend import nodes as n
from ...frontend.catalogue.builtins import Effect
from ...frontend.declarations.foreign_keys import foreign_keys
from ...frontend.declarations.policies import READ, operations_of
from ...frontend.expansion.builtin_types import tuple_key
from ...frontend.program import Program, handlers_of, per_program, sections, slots_of, tracked
from ..annotations.access_control import PUBLIC
from ..code.bodies import Body, handler_body
from ..code.call_syntax import calls
from ..code.effects import Operation, effects_of
from .audiences import named_slot

BYPASS = "bypass_policies"
"""The annotation of a handler that runs as the system, with all that it calls."""
PER_USER = "per_user"
"""The annotation of a handler whose checks and loops are meant to see only the caller's rows."""
ROWS = "rows"
"""The property of a state machine that names the slot to whose rows its entities belong."""
_OWNED = Effect.READ_JOBS | Effect.WRITE_JOBS | Effect.STREAM | Effect.EMIT | Effect.PUBLISH
"""The effects that depend on who the caller is, whichever slots are protected."""


class RowPolicy(NamedTuple):
    """A policy of `slot`. Unless it `is_public`, it is false for anonymous callers."""

    node: n.Policy
    slot: n.Slot
    body: Body
    operations: tuple[str, ...]
    is_public: bool

    @property
    def is_open(self) -> bool:
        """Whether it is true for all rows and callers."""
        return self.is_public and self.body.block.statements == (n.ExprStmt(n.Bool(True)),)


@per_program
def policies_of(program: Program) -> list[RowPolicy]:
    """Return all policies, in source order."""
    return list(_policies(program))


def _policies(program: Program) -> Iterator[RowPolicy]:
    for cell in program.all_cells:
        for one in sections(cell, n.Policy):
            slot = slots_of(cell)[one.slot]
            body = handler_body(cell, handlers_of(cell)[one.handler])
            yield RowPolicy(one, slot, body, operations_of(one), PUBLIC in one.annotations)


def restricting(program: Program, slot: n.Slot, writes: bool = False) -> list[RowPolicy]:
    """Return the policies that can hide a slot's rows or, with `writes`, also reject a write."""
    policies = _closed_policies(program).get(id(slot), ())
    return [policy for policy in policies if writes or READ in policy.operations]


@per_program
def _closed_policies(program: Program) -> dict[int, list[RowPolicy]]:
    """Return the policies that are not open, by the id of their slot."""
    policies: dict[int, list[RowPolicy]] = {}
    for policy in policies_of(program):
        if not policy.is_open:
            policies.setdefault(id(policy.slot), []).append(policy)
    return policies


def bypasses(body: Body) -> bool:
    """Return whether a body is a handler with `[bypass_policies]`."""
    return body.handler is not None and BYPASS in body.handler.annotations


def is_per_user(body: Body) -> bool:
    """Return whether a body is a handler with `[per_user]`."""
    return body.handler is not None and PER_USER in body.handler.annotations


def followed_slot(cell: n.Cell, machine: n.Machine) -> n.Slot | None:
    """Return the slot whose policies a state machine follows."""
    slot = slot_of_ids(cell, machine)
    return slot if slot and is_protected(cell, slot.name) else None


def is_protected(cell: n.Cell, slot: str) -> bool:
    """Return whether a slot of a cell has a policy."""
    return any(policy.slot == slot for policy in sections(cell, n.Policy))


def has_public_rows(cell: n.Cell, machine: n.Machine, has_policies: bool) -> bool:
    """Return whether a machine has `rows(slot)` and is unprotected, so the slot needs no policy."""
    slot = slot_of_ids(cell, machine)
    has_plain_keys = slot is not None and slot.type.name != "List" and not tuple_key(slot)
    is_public = not has_policies or any(prop.name == PUBLIC for prop in machine.properties)
    return has_plain_keys and is_public


def slot_of_ids(cell: n.Cell, machine: n.Machine) -> n.Slot | None:
    """Return the slot that a state machine's `rows(…)` names."""
    for prop in machine.properties:
        match prop:
            case n.Property("rows", (n.Str(name),)):
                return slots_of(cell).get(name)
    return None


def uses_key(program: Program, policy: RowPolicy) -> bool:
    """Return whether a policy's condition reads the key of its row."""
    return n.Name(policy.body.params[1]) in effects_of(program).resolution.nodes(policy.body)


def slots_at(program: Program, operation: Operation) -> list[n.Slot]:
    """Return the slot of an operation, or those that the machines of its entity follow."""
    slots = [operation.slot[1] if operation.slot else None]
    if operation.effects & Effect.STATE and policies_of(program):
        cell = effects_of(program).resolution.machine_cell(operation.body.cell)
        slots = [followed_slot(cell, one) for one in sections(cell, n.Machine)] if cell else []
    return [slot for slot in slots if slot]


def policies_at(program: Program, operation: Operation) -> list[RowPolicy]:
    """Return the policies that an operation on a slot, an entity or a job may evaluate."""
    slots, parents = slots_at(program, operation), []
    if isinstance(operation.node, n.Later):
        rows = (named_slot(program, operation.body, row) for row in operation.node.audience)
        slots = [row[1] for row in rows if row]
    elif operation.slot and operation.name == "set" and policies_of(program):
        keys = (key for key in foreign_keys(operation.slot[0]) if key.slot is slots[0])
        parents = [parent for key in keys if (parent := key.parent(program))]
    writes = bool(operation.effects & Effect.WRITE_DATA)
    own = [*restricting(program, slot, writes) for slot in slots]
    return own + [*restricting(program, parent) for parent in parents]


def depends_on_caller(program: Program, body: Body) -> bool:
    """Return whether a policy may apply to a call of `body`, to its jobs or to its stream."""
    if not policies_of(program) or bypasses(body):
        return False
    effects = effects_of(program)
    callees = effects.graph.callees
    reached = effects.graph.reachable([body], lambda x: (y for y in callees(x) if not bypasses(y)))
    return body.name == "ws" or any(_uses_caller(program, callee) for callee in reached)


@tracked
def _uses_caller(program: Program, body: Body) -> bool:
    effects = effects_of(program)
    if any(call.name == "sse" for call in calls(effects.resolution.nodes(body))):
        return True
    return any(x.effects & _OWNED or policies_at(program, x) for x in effects.own(body))

"""The roles in a tenant that can use a route, by the `roles(…)` of the slots that it writes.

    bills: Map<Int, Bill> [tenant(org, roles(Admin))]
    policy "auditors read" [read, admits(Auditor)] for b in bills { true }

Only an Admin can use a route that must write `bills`, or that changes nothing else.
"""

from collections.abc import Iterable, Iterator

from ..frontend import nodes as n
from ..frontend.ast_walk import children
from ..frontend.catalogue.builtins import Effect
from ..frontend.declarations.admitted_roles import Role
from ..frontend.declarations.policies import WRITES, named_operations
from ..frontend.program import Program, sections
from ..resolve.access.policies import BYPASS
from ..resolve.code.bodies import Body
from ..resolve.code.effects import effects_of
from .route_paths import has_node
from .route_refusals import certain_operands, helper_of
from .states import slot_of_states

Roles = frozenset[Role] | None
"""None stands for every role."""

_WORK = Effect.CHANGES & ~Effect.NEXT_ID | Effect.NETWORK | Effect.PYTHON | Effect.DELEGATE
_DEEPEST_CALL = 4


def roles_for(program: Program, route: Body) -> list[Role]:
    """Return the only roles with which a route can succeed and change something, or else none."""
    roles = _RouteRoles(program, route, _DEEPEST_CALL).able(route.block)
    return sorted(roles or (), key=lambda role: role.span.text)


class _RouteRoles:
    """Analyses one handler, and the calls that are up to `depth` below it."""

    def __init__(self, program: Program, body: Body, depth: int) -> None:
        self._program, self._body, self._depth = program, body, depth
        self._effects = effects_of(program)
        self._is_unchecked = body.handler is None or BYPASS in body.handler.annotations or not depth

    def able(self, node: n.Node) -> Roles:
        """Return the roles for which some code may change something without being rejected."""
        if self._is_unchecked:
            return None if self._effects.summary(self._body) & _WORK else frozenset()
        roles = _union([self._own(node), *map(self.able, children(node))])
        if isinstance(node, n.Block):
            for admitted in self._required(node):
                roles = admitted if roles is None else roles & admitted
        return roles

    def _own(self, node: n.Node) -> Roles:
        if helper := self._helper(node):
            return helper.able(helper._body.block)
        match node:
            case n.Call("redirect" | "response" | "html"):  # it is useful without a change
                return None
        if any(operation.effects & _WORK for operation in self._effects.within(self._body, [node])):
            return self._admitted(node)
        return frozenset()

    def _required(self, node: n.Node) -> Iterator[frozenset[Role]]:
        """Yield the roles that are admitted to each write that some code makes on every path."""
        if self._is_unchecked:
            return
        if isinstance(node, n.Block):
            for line in node.statements:
                if has_node(line, n.Return, n.Break, n.Continue, n.Propagate, n.Each):
                    return
                yield from self._required(line)
            return
        for operand in certain_operands(node):
            yield from self._required(operand)
        if helper := self._helper(node):
            yield from helper._required(helper._body.block)
        elif not _is_deletion(node) and (roles := self._admitted(node)):
            yield roles  # the deletion of a hidden row is not rejected

    def _helper(self, node: n.Node) -> _RouteRoles | None:
        body = helper_of(self._program, self._body, node)
        return _RouteRoles(self._program, body, self._depth - 1) if body else None

    def _admitted(self, node: n.Node) -> Roles:
        """Return the roles that may make the write or the transition that a node is."""
        operation = self._effects.at(self._body, node)
        if operation is None or (cell := self._effects.owner(operation)) is None:
            return None
        if operation.slot and operation.effects & Effect.WRITE_SLOT:
            kinds = ["delete"] if _is_deletion(node) else WRITES
            return _writers(cell, operation.slot[1], kinds)
        if operation.effects & Effect.TRANSITION:
            machines = sections(cell, n.Machine)
            slots = [slot_of_states(cell, machine) for machine in machines]
            writers = (_writers(cell, slot, ["update"]) if slot else None for slot in slots)
            return _union(writers) or None
        return None


def _is_deletion(node: n.Node) -> bool:
    return isinstance(node, n.Method) and node.name == "delete"


def _writers(cell: n.Cell, slot: n.Slot, operations: Iterable[str]) -> Roles:
    """Return the roles that a slot admits to any of some operations."""
    if not (roles := {*mark.roles for mark in slot.all_properties}):
        return None
    for policy in sections(cell, n.Policy):
        if policy.slot == slot.name and {*named_operations(policy)} & {*operations}:
            roles.update(policy.admits)
    return frozenset(roles)


def _union(alternatives: Iterable[Roles]) -> Roles:
    every: frozenset[Role] = frozenset()
    for roles in alternatives:
        if roles is None:
            return None
        every |= roles
    return every

"""Lowers the row policies of a cell to `PolicySpec`s."""

from collections.abc import Iterator
from textwrap import shorten

from somart.core.model.policy_spec import READ, PolicySpec

from ...analyses.protected_flow import protected_flow
from ...frontend import nodes as n
from ...frontend.catalogue.builtins import Effect
from ...frontend.catalogue.slot_operations import HIDDEN_FIELDS
from ...frontend.declarations.absent_callers import claim_name
from ...frontend.declarations.tenant_slots import tenant_path
from ...frontend.expansion.builtin_types import tuple_key
from ...frontend.program import Program, per_program, slots_of
from ...resolve.access.audiences import named_slot
from ...resolve.access.policies import RowPolicy, bypasses, depends_on_caller, policies_of, uses_key
from ...resolve.access.tenants import tenant_of
from ...resolve.code.bodies import Body
from ...resolve.code.call_syntax import literal_string
from ...resolve.code.callgraph import CallGraph, call_graph
from ...resolve.code.effects import effects_of
from ...resolve.stored.stored_names import stored_names
from ..naming.routines import Routines
from .policy_clauses import clauses_of

_CONDITION_CHARS = 160


def policy_specs(routines: Routines, cell: n.Cell) -> Iterator[PolicySpec]:
    """Yield the declarations of a cell's policies."""
    program, graph = routines.program, routines.graph
    for policy in (one for one in policies_of(program) if one.body.cell is cell):
        body = policy.body
        keyed, reached = uses_key(program, policy), graph.reachable([body])
        fields = _used_fields(graph, body, len(body.params) - 1)
        slots = [use.slot for use in effects_of(program).in_bodies(reached) if use.slot]
        parts = _used_components(graph, body) if tuple_key(policy.slot) else 0
        uses = (
            None
            if (keyed and not parts) or policy.node.of_changes
            else _used_fields(graph, body, 2)
        )
        yield PolicySpec(
            policy.node.name,
            policy.slot.name,
            policy.operations,
            "" if policy.is_open else routines.names.of(cell).handlers[body.name],
            policy.is_public,
            keyed,
            policy.node.of_changes,
            None if uses is None else tuple(sorted(uses)),
            _sends_events(program),
            parts,
            _condition_text(program, policy),
            None if fields is None else tuple(sorted(fields)),
            _used_of_caller(graph, body),
            tuple(sorted({stored_names(program).of(*slot) for slot in slots})),
            tuple(_recursive_tests(routines, reached)),
            id(policy.slot) in _slots_named_by_jobs(program),
            clauses_of(program, policy),
            _is_fixed(graph, policy),
            _tenant_path(policy.slot),
            (tenant := tenant_of(program)) is not None and tenant.slot is policy.slot,
        )


def _tenant_path(slot: n.Slot) -> tuple[str, ...]:
    """Return `PolicySpec.tenant`."""
    path = tenant_path(slot)
    return tuple(path.split(".")) if path else ()


def _is_fixed(graph: CallGraph, policy: RowPolicy) -> bool:
    """Return `PolicySpec.fixed`. Other rows, the clock, settings, roles and claims can change."""
    if READ not in policy.operations or policy.is_open:
        return False
    has_effects = effects_of(graph.program).summary(policy.body) & Effect.IMPURE
    return not has_effects and {*_used_of_caller(graph, policy.body)} <= {"user"}


def _condition_text(program: Program, policy: RowPolicy) -> str:
    if policy.node.of_roles:
        return policy.node.span.text
    tenant = tenant_of(program)
    written = tenant.role if tenant and policy.node.of_tenant else policy.body
    return shorten(written.block.span.text[1:-1], _CONDITION_CHARS, placeholder=" …")


def is_in_condition(routines: Routines, body: Body) -> bool:
    """Return whether the condition of a policy may run a body."""
    return id(body.root) in _condition_roots(routines.program)


@per_program
def _condition_roots(program: Program) -> set[int]:
    reached = call_graph(program).reachable(policy.body for policy in policies_of(program))
    return {id(body.root) for body in reached}


@per_program
def _sends_events(program: Program) -> bool:
    effects = effects_of(program)
    return bool(effects.in_bodies(effects.graph.bodies, Effect.EMIT | Effect.PUBLISH))


def _used_of_caller(graph: CallGraph, body: Body) -> tuple[str, ...]:
    """Return `PolicySpec.of_caller`. It has `claims` if the condition may read any of them."""
    fields = _used_fields(graph, body, 0)
    used = {"user", "roles", "claims"} if fields is None else fields
    if "claims" not in used:
        return tuple(sorted(used))
    claims = (*_used_claims(graph, callee) for callee in graph.reachable([body]))
    return tuple(sorted({*(used - {"claims"}), *claims}))


def _used_claims(graph: CallGraph, body: Body) -> Iterator[str]:
    """Yield `claims.NAME` for the claims that a body names, and `claims` for each other use."""
    nodes = graph.resolution.nodes(body)
    names: dict[int, set[str] | None] = {}
    for node in nodes:
        match node:
            case n.Field(target) | n.Method(target) if name := claim_name(node):
                names[id(target)] = None if name in HIDDEN_FIELDS else {name}
            case n.Match(target, (_, n.Arm(body=n.Field(n.Name(), name))), True):  # `?.`
                names[id(target)] = {name}
    for edge in (edge for edge in graph.steps(body) if edge.kind == "call"):
        passed = (pair for pair in enumerate(edge.args) if _is_claims(pair[1]))
        names.update((id(arg), _used_fields(graph, edge.callee, at)) for at, arg in passed)
    for node in filter(_is_claims, nodes):
        read = names.get(id(node))
        yield from ["claims"] if read is None else (f"claims.{name}" for name in read)


def _is_claims(node: n.Node) -> bool:
    return (isinstance(node, n.Field) and node.name == "claims") or literal_string(node) == "claims"


def _recursive_tests(routines: Routines, bodies: list[Body]) -> Iterator[tuple[str, str]]:
    graph = routines.graph
    for body in bodies:
        is_test = body.handler and body.handler.returns == n.TypeRef("Bool")
        if is_test and any(
            callee.root is body.root for callee in graph.reachable(graph.callees(body))
        ):
            method = routines.names.of(body.cell).handlers[body.name]
            yield stored_names(routines.program).path(body.cell), method


@per_program
def _slots_named_by_jobs(program: Program) -> set[int]:
    """Return the ids of the slots whose rows are the audience of a job or kept by a workflow."""
    cells = program.cells_by_name
    kept = (slots_of(cells[flow.cell]).get(flow.kept) for flow in program.workflows)
    calls = protected_flow(program).jobs.values()
    slots = (named_slot(program, call.caller, row) for call in calls for row in call.node.audience)
    return {id(slot) for slot in kept if slot} | {id(named[1]) for named in slots if named}


def runs_as(routines: Routines, body: Body) -> str:
    """Return the `HandlerInfo.runs_as` of a handler."""
    if bypasses(body):
        return "system"
    return "caller" if depends_on_caller(routines.program, body) else ""


def _used_components(graph: CallGraph, body: Body) -> int:
    """Return how many leading components of its key a policy reads, or 0 if it uses all of it."""
    key, nodes, positions = n.Name(body.params[1]), graph.resolution.nodes(body), []
    for node in nodes:
        match node:
            case n.Method(target, n.INDEX, (n.Int(at),)) if target == key and at >= 0:
                positions.append(at + 1)
    return max(positions, default=0) if len(positions) == nodes.count(key) else 0


def _used_fields(graph: CallGraph, body: Body, position: int, *callers: Body) -> set[str] | None:
    """Return the fields that a body reads of a parameter, or None if it uses the whole value."""
    if position >= len(body.params) or any(one.root is body.root for one in callers):
        return None
    name, nodes = n.Name(body.params[position]), graph.resolution.nodes(body)
    fields = [one for one in nodes if isinstance(one, n.Field) and one.target == name]
    found, explained = {one.name for one in fields}, {id(one.target) for one in fields}
    for node in nodes:  # `row != ()` uses no field, and `row?.a` only one
        match node:
            case n.Binary("==" | "!=", tested, n.Unit()) if fields:
                explained.add(id(tested))
            case n.Match(tested, (_, n.Arm(body=n.Field(n.Name(), field))), True) if tested == name:
                found.add(field)
                explained.add(id(tested))
    for edge in (one for one in graph.steps(body) if one.kind == "call"):
        for at, arg in (one for one in enumerate(edge.args) if one[1] == name):
            if (inner := _used_fields(graph, edge.callee, at, body, *callers)) is not None:
                found |= inner
                explained.add(id(arg))
    uses = (one for one in nodes if isinstance(one, n.Name | n.Assign) and one.name == name.name)
    return found if explained.issuperset(map(id, uses)) and not found & HIDDEN_FIELDS else None

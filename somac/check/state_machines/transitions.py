"""Checks for unknown or ambiguous states, and for transitions inside guards."""

from collections.abc import Iterator
from itertools import chain

from ...frontend import nodes as n
from ...frontend.base.spelling import nearest
from ...frontend.catalogue.builtins import Effect
from ...frontend.diagnostics import Diagnostic
from ...frontend.program import sections
from ...resolve.code.bodies import Body
from ..context import CheckContext, diagnose, error
from ..types.sum_types import states

LISTED_MAX = 8  # maximum number of states listed in a hint

Machines = tuple[n.Machine, ...]


def check_state_machines(context: CheckContext) -> Iterator[Diagnostic]:
    """Check the state machine declarations, then the `transition` calls of each body."""
    guards = {id(body.root): body for body in context.bodies if body.kind == "guard"}
    for machine in context.machines:
        yield from _check_initial_state(machine)
        for edge in machine.transitions:
            if id(edge.guard) in guards:
                yield from _check_guard(context, machine, guards[id(edge.guard)])
    for body in context.bodies:
        yield from _transitions(context, body)


def _check_initial_state(machine: n.Machine) -> Iterator[Diagnostic]:
    """Report an initial state with no outgoing transition, which makes every transition fail."""
    sources = {transition.source for transition in machine.transitions}
    if sources and not sources & {machine.initial, "*"}:
        near = nearest(machine.initial, sources)
        yield error(
            "E233",
            "other",
            f"no transition of state machine '{machine.name}' leaves its initial state"
            f" '{machine.initial}'",
            machine,
            f"write `initial: {near or sorted(sources)[0]}`, or add `{machine.initial} -> …`",
            **({"hint": f"did you mean '{near}'?"} if near else {}),
        ).about(machine.initial, near)


# --- targets -------------------------------------------------------------------------------------


def _transitions(context: CheckContext, body: Body) -> Iterator[Diagnostic]:
    targets = tuple(context.resolution.target_states(body))
    if not targets:
        return
    owner = context.resolution.machine_cell(body.cell)
    if owner is None:
        if not any(sections(cell, n.Machine) for cell in context.program.live):
            yield from (_no_machine(body, node) for _, node, _ in targets)
        return
    machines, workflows = sections(owner, n.Machine), context.program.workflows_of(owner)
    for state, node, has_value in targets:
        having = tuple(m for m in machines if state in states(m))
        if having and not has_value:
            yield _undeclared(state, node)
        elif not having and all(machine.type is None for machine in machines):  # or else E183
            yield _unknown(owner, machines, state, node)
        elif any(_leads_to(m, state) for m in having[1:] if m.name not in workflows):
            yield _ambiguous_state(owner, having, state, node)


def _leads_to(machine: n.Machine, state: str) -> bool:
    return any(transition.target == state for transition in machine.transitions)


def _no_machine(body: Body, node: n.Node) -> Diagnostic:
    return error(
        "E230",
        "other",
        "no state machine found: the program declares none",
        node,
        f"declare `state … {{ initial: … }}` in cell '{body.cell.name}'",
    )


def _unknown(owner: n.Cell, machines: Machines, state: str, node: n.Node) -> Diagnostic:
    """Report an unknown target state."""
    known = {*states(machine) for machine in machines}
    near = nearest(state, known)
    message = f"no state machine of cell '{owner.name}' has a state '{state}': "
    message += "this transition always fails"
    fix = f'write "{near}"' if near else f"add `… -> {state}` to a state machine"
    hint = f"did you mean '{near}'?" if near else _format_states(sorted(known))
    return error("E230", "other", message, node, fix, hint=hint).about(state, near)


def _undeclared(state: str, node: n.Node) -> Diagnostic:
    """Report an undeclared capitalized name, whose evaluation fails before the transition."""
    message = f"no `cell type` declares '{state}': this transition always fails"
    return diagnose("A306", message, node, f'write "{state}"')


def _format_states(names: list[str]) -> str:
    more = ", …" if len(names) > LISTED_MAX else ""
    return f"the states are {', '.join(names[:LISTED_MAX])}{more}"


def _ambiguous_state(owner: n.Cell, having: Machines, state: str, node: n.Node) -> Diagnostic:
    first, *others = (machine.name for machine in having)
    listed = " and ".join(f"'{name}'" for name in (first, *others))
    return error(
        "E231",
        "other",
        f"state '{state}' belongs to {listed} of cell '{owner.name}': this transition always"
        f" applies to '{first}'",
        node,
        f"rename the state in one of them, for example to `{others[0]}_{state}`",
    )


# --- guards --------------------------------------------------------------------------------------


def _check_guard(context: CheckContext, machine: n.Machine, guard: Body) -> Iterator[Diagnostic]:
    """Report the first call in a guard that may change a state of the same cell's machines."""
    for effect in (Effect.TRANSITION, Effect.FORGET):
        for one, call in context.effects.reached(guard, effect):
            if context.resolution.machine_cell(one.body.cell) is guard.cell:
                via = f" by calling `{call.callee.name}`" if call else ""
                message = f"the {guard.name} changes a state of '{machine.name}'{via}"
                fix = f"keep the guard read-only, and call `{one.name}` in an `effect` or a handler"
                yield error("E232", "other", message, (call or one).node, fix)
                return


def check_state_comparisons(context: CheckContext) -> Iterator[Diagnostic]:
    """Report strings that are compared with a state but are not the name of one."""
    for body in context.bodies:
        owner, nodes = context.resolution.machine_cell(body.cell), context.resolution.nodes(body)
        if owner is None or not any(map(_is_state, nodes)):
            continue
        known = {*states(machine) for machine in sections(owner, n.Machine)}
        status_variables = _variables(nodes)
        for text, node in chain.from_iterable(
            _compared_strings(node, status_variables) for node in nodes
        ):
            if text not in known:
                yield _unknown_state(text, node, known, owner)


def _variables(nodes: tuple[n.Node, ...]) -> frozenset[str]:
    """Return the variables that only ever hold the result of `get_status`."""
    status_variables = {
        node.name for node in nodes if isinstance(node, n.Let) and _is_state(node.value)
    }
    others = {
        node.name
        for node in nodes
        if isinstance(node, n.Assign | n.For | n.Binding)
        or (isinstance(node, n.Let) and not _is_state(node.value))
    }
    return frozenset(
        status_variables - others - {node.param for node in nodes if isinstance(node, n.Lambda)}
    )


def _is_state(node: n.Node) -> bool:
    return isinstance(node, n.Call) and node.name == "get_status"


def _compared_strings(
    node: n.Node, status_variables: frozenset[str]
) -> Iterator[tuple[str, n.Node]]:
    """Yield the string literals that `node` compares with a state."""

    def is_state(side: n.Node) -> bool:
        return _is_state(side) or (isinstance(side, n.Name) and side.name in status_variables)

    if isinstance(node, n.Binary) and node.op in ("==", "!="):
        for side, other in ((node.left, node.right), (node.right, node.left)):
            if is_state(side) and isinstance(other, n.Str) and not _has_interpolations(other):
                yield other.value, other
    elif isinstance(node, n.Match) and is_state(node.subject):
        for pattern in (*arm.patterns for arm in node.arms):
            if isinstance(pattern, n.LiteralPattern) and isinstance(pattern.value, n.Str):
                yield pattern.value.value, pattern.value


def _has_interpolations(text: n.Str) -> bool:
    return any(isinstance(part, n.Hole) for part in text.parts)


def _unknown_state(text: str, node: n.Node, known: set[str], owner: n.Cell) -> Diagnostic:
    near = nearest(text, known)
    message = f"cell '{owner.name}' has no state '{text}'"
    fix = f'write "{near}"' if near else f"compare with one of {', '.join(sorted(known))}"
    hint = f"did you mean '{near}'?" if near else None
    return diagnose("A344", message, node, fix, hint).about(text, near)

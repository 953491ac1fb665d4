"""Structural checks of a state machine, which need no user-defined property.

Counts refer to the declared graph. Deadlocks and liveness are checked on the transitions that
handlers take (see `handler_graph`).
"""

from collections.abc import Iterator

from ..logic.kripke import Kripke, members
from ..machines.handler_graph import EffectiveMachine
from ..machines.report_format import format_states
from ..machines.state_graph import MachineGraph
from ..results.report import CheckResult, CheckSubject, advisory, failed, passed, warned

NEED_A_GUARD = ("sent", "approved", "deployed")  # In addition to terminal states.
ENDLESS = (  # Cyclic machines, such as a room, a seat or a lease, are usually intended.
    " — if '{0}' is a valid final state, set `final = [\"{0}\"]` under [verify] in soma.toml"
)
COVERED_BY_VERDICTS = CheckSubject("covered by the deadlock verdict")
STEPS_MAX = 50_000_000  # Limits `_unreachable_terminals`, which searches once per terminal state.


def structural_checks(effective: EffectiveMachine, demanded: bool = False) -> Iterator[CheckResult]:
    """Yield the structural checks in report order. `demanded` means `deadlock_free` is set."""
    fsm = effective.declared
    start = fsm.machine.initial
    yield passed(f"{len(fsm.names)} states, {len(fsm.edges)} transitions")
    reachable = fsm.graph.reachable
    unreachable = sorted(name for s, name in enumerate(fsm.names) if not reachable[s])
    if unreachable:
        about = CheckSubject("unreachable", tuple(unreachable), fsm.machine.span)
        yield failed(f"unreachable states: {format_states(unreachable)}", about=about)
    else:
        yield passed(f"all states reachable from '{start}'")
    yield _terminals(fsm)
    yield _deadlocks(effective, demanded)
    yield _liveness(effective)
    yield from _guards(fsm)
    yield from _unreachable_terminals(fsm)


def _terminals(fsm: MachineGraph) -> CheckResult:
    if fsm.terminal:
        return passed(f"terminal states: {format_states(fsm.terminal)}")
    if fsm.final:
        return passed(f"final states: {format_states(sorted(fsm.final))}")
    return advisory(
        "no terminal states — all states have outgoing transitions (possible infinite loop)"
    )


def _deadlocks(effective: EffectiveMachine, demanded: bool) -> CheckResult:
    """Check for deadlocks.

    Without `final` or `deadlock_free`, a state that only lacks a handler is inconclusive, not a
    failure.
    """
    stranded = effective.stuck_states
    if not stranded:
        return passed("no deadlocks", CheckSubject("the state graph has no deadlocks"))
    if demanded or effective.declared.final is not None:
        return failed(f"deadlock states: {format_states(stranded)}", about=COVERED_BY_VERDICTS)
    text = f"no deadlocks — as declared; {stuck_message(stranded)}"
    return warned(text, COVERED_BY_VERDICTS)


def stuck_message(states: list[str]) -> str:
    return f"no handler leaves {format_states(states)}"


def _liveness(effective: EffectiveMachine) -> CheckResult:
    """Check that every state can reach a terminal state or, with `final`, a final state."""
    declared, graph = effective.declared, effective.graph
    kind = "terminal" if declared.final is None else "final"
    holds = f"liveness: every state can eventually reach a {kind} state"
    if not effective.nonterminating_states:
        return passed(holds)
    names = sorted({graph.names[state] for state in effective.nonterminating_states})
    broken = f"liveness violation: states {format_states(names)} cannot reach any {kind} state"
    trace = _cycle(graph, effective.nonterminating_states[0])
    if declared.final is None and effective.moved and not declared.sinks:
        initial = declared.machine.initial
        about = CheckSubject("endless", (initial,), declared.machine.span, is_advisory=True)
        return CheckResult("warning", f"{broken}{ENDLESS.format(initial)}", tuple(trace), about)
    about = CheckSubject("no end", tuple(names), declared.machine.span)
    if declared.final is None and _is_live(declared):
        text = f"{holds} — as declared; no handler reaches one from {format_states(names)}"
        return warned(text, about)
    return failed(broken, *trace, about=about)


def _is_live(fsm: MachineGraph) -> bool:
    able = fsm.graph.backward(fsm.sinks)
    return all(able[state] for state in members(fsm.graph.reachable))


def _cycle(graph: Kripke, start: int) -> list[str]:
    """Follow first edges from `start`. Return the cycle, or the whole path if it ends in a sink."""
    path, seen = [start], {start: 0}
    while following := graph.successors[path[-1]]:
        state = following[0]
        path.append(state)
        if state in seen:
            return [graph.names[s] for s in path[seen[state] :]]
        seen[state] = len(path) - 1
    return [graph.names[s] for s in path]


def _guards(fsm: MachineGraph) -> Iterator[CheckResult]:
    transitions = fsm.machine.transitions
    guarded = [f"{a.source} -> {a.target}" for a in transitions if a.guard is not None]
    if guarded:
        yield passed(f"guarded transitions: {', '.join(guarded)}")
    delicate = {*fsm.terminal, *NEED_A_GUARD}
    for transition in transitions:
        if transition.guard is None and transition.source != "*" and transition.target in delicate:
            edge = f"{transition.source} -> {transition.target}"
            yield advisory(f"{edge} has no guard (consider adding a guard condition)")
    if fsm.wildcard_targets:
        targets = sorted(
            transition.target for transition in transitions if transition.source == "*"
        )
        yield passed(f"wildcard transitions: * -> {format_states(targets)}")


def _unreachable_terminals(fsm: MachineGraph) -> Iterator[CheckResult]:
    """Report, for each terminal state, the states that cannot reach it."""
    graph = fsm.graph
    free = set(fsm.wildcard_targets)
    terminals = [name for name in fsm.terminal if name not in free]
    if len(terminals) * (len(fsm.names) + len(fsm.edges)) > STEPS_MAX:
        yield advisory(
            f"{len(terminals)} terminal states: too many to check the reachability of each"
        )
        return
    sinks = set(fsm.sinks)
    for name in terminals:
        able = graph.backward([graph.index[name]])
        lost = [s for s in members(graph.reachable) if not able[s] and s not in sinks]
        if lost:
            names = sorted(fsm.names[s] for s in lost)
            yield advisory(f"states {format_states(names)} cannot reach terminal '{name}'")

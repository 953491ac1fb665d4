"""Structural checks of a state machine, which need no user-defined property.

Counts refer to the declared graph. Deadlocks and liveness are checked on the transitions that
handlers take (see `handler_graph`).
"""

from __future__ import annotations

from collections.abc import Iterator

from .handler_graph import EffectiveMachine
from .kripke import Kripke, members
from .report import CheckResult, CheckSubject, advisory, failed, passed, warned
from .report_format import format_states
from .state_graph import MachineGraph

NEED_A_GUARD = ("sent", "approved", "deployed")  # In addition to terminal states.
ENDLESS = (  # Cyclic machines, such as a room, a seat or a lease, are usually intended.
    " — if '{0}' is a valid final state, set `final = [\"{0}\"]` under [verify] in soma.toml"
)
TOLD_BY_VERDICTS = CheckSubject("covered by the deadlock verdict")
STEPS_MAX = 50_000_000  # Limits `_unreachable_terminals`, which searches once per terminal state.


def structural_checks(conduct: EffectiveMachine, demanded: bool = False) -> Iterator[CheckResult]:
    """Yield the structural checks in report order. `demanded` means `deadlock_free` is set."""
    life = conduct.drawn
    start = life.machine.initial
    yield passed(f"{len(life.names)} states, {len(life.edges)} transitions")
    reachable = life.graph.reachable
    unreachable = sorted(name for s, name in enumerate(life.names) if not reachable[s])
    if unreachable:
        about = CheckSubject("unreachable", tuple(unreachable), life.machine.span)
        yield failed(f"unreachable states: {format_states(unreachable)}", about=about)
    else:
        yield passed(f"all states reachable from '{start}'")
    yield _terminals(life)
    yield _deadlocks(conduct, demanded)
    yield _liveness(conduct)
    yield from _guards(life)
    yield from _unreachable_terminals(life)


def _terminals(life: MachineGraph) -> CheckResult:
    if life.terminal:
        return passed(f"terminal states: {format_states(life.terminal)}")
    if life.final:
        return passed(f"final states: {format_states(sorted(life.final))}")
    return advisory(
        "no terminal states — all states have outgoing transitions (possible infinite loop)"
    )


def _deadlocks(conduct: EffectiveMachine, demanded: bool) -> CheckResult:
    """Check for deadlocks.

    Without `final` or `deadlock_free`, a state that only lacks a handler is inconclusive, not a
    failure.
    """
    stranded = conduct.stuck_states
    if not stranded:
        return passed("no deadlocks", CheckSubject("there are no deadlocks"))
    if demanded or conduct.drawn.final is not None:
        return failed(f"deadlock states: {format_states(stranded)}", about=TOLD_BY_VERDICTS)
    text = f"no deadlocks — as declared; {stuck_message(stranded)}"
    return warned(text, TOLD_BY_VERDICTS)


def stuck_message(states: list[str]) -> str:
    return f"no handler leaves {format_states(states)}"


def _liveness(conduct: EffectiveMachine) -> CheckResult:
    """Check that every state can reach a terminal state or, with `final`, a final state."""
    drawn, graph = conduct.drawn, conduct.graph
    kind = "terminal" if drawn.final is None else "final"
    holds = f"liveness: every state can eventually reach a {kind} state"
    if not conduct.nonterminating_states:
        return passed(holds)
    names = sorted({graph.names[state] for state in conduct.nonterminating_states})
    broken = f"liveness violation: states {format_states(names)} cannot reach any {kind} state"
    trace = _cycle(graph, conduct.nonterminating_states[0])
    if drawn.final is None and conduct.moved and not drawn.sinks:
        initial = drawn.machine.initial
        about = CheckSubject("endless", (initial,), drawn.machine.span, aside=True)
        return CheckResult("warning", f"{broken}{ENDLESS.format(initial)}", tuple(trace), about)
    about = CheckSubject("no end", tuple(names), drawn.machine.span)
    if drawn.final is None and _is_live(drawn):
        text = f"{holds} — as declared; no handler reaches one from {format_states(names)}"
        return warned(text, about)
    return failed(broken, *trace, about=about)


def _is_live(life: MachineGraph) -> bool:
    able = life.graph.backward(life.sinks)
    return all(able[state] for state in members(life.graph.reachable))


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


def _guards(life: MachineGraph) -> Iterator[CheckResult]:
    arrows = life.machine.transitions
    guarded = [f"{a.source} -> {a.target}" for a in arrows if a.guard is not None]
    if guarded:
        yield passed(f"guarded transitions: {', '.join(guarded)}")
    delicate = {*life.terminal, *NEED_A_GUARD}
    for arrow in arrows:
        if arrow.guard is None and arrow.source != "*" and arrow.target in delicate:
            edge = f"{arrow.source} -> {arrow.target}"
            yield advisory(f"{edge} has no guard (consider adding a guard condition)")
    if life.wildcard_targets:
        targets = sorted(arrow.target for arrow in arrows if arrow.source == "*")
        yield passed(f"wildcard transitions: * -> {format_states(targets)}")


def _unreachable_terminals(life: MachineGraph) -> Iterator[CheckResult]:
    """Report, for each terminal state, the states that cannot reach it."""
    graph = life.graph
    free = set(life.wildcard_targets)
    terminals = [name for name in life.terminal if name not in free]
    if len(terminals) * (len(life.names) + len(life.edges)) > STEPS_MAX:
        yield advisory(
            f"{len(terminals)} terminal states: too many to check the reachability of each"
        )
        return
    sinks = set(life.sinks)
    for name in terminals:
        able = graph.backward([graph.index[name]])
        lost = [s for s in members(graph.reachable) if not able[s] and s not in sinks]
        if lost:
            names = sorted(life.names[s] for s in lost)
            yield advisory(f"states {format_states(names)} cannot reach terminal '{name}'")

"""Checks that handlers refine their state machine."""

from collections.abc import Iterable, Iterator, Sequence

from ....frontend.diagnostics import Diagnostic, Severity
from ..logic.kripke import members
from ..machines.machine_owner import MachineOwner
from ..machines.report_format import format_states
from ..machines.state_graph import MachineGraph
from ..machines.trace_steps import StepResolver, edges_taken
from ..machines.transition_calls import TransitionCall
from ..results.report import CheckResult, CheckSubject, advisory, failed, passed, warned

PARTIAL = "refinement (partial — dynamic targets fall back to runtime check)"


def refinement_checks(driver: MachineOwner, fsm: MachineGraph) -> Iterator[CheckResult]:
    """Report unknown and computed targets, unused transitions, and each handler's targets."""
    moving = driver.transitions_of(fsm.name)
    dynamic = any(site.target is None for _, sites in moving for site in sites)
    label = PARTIAL if dynamic else "refinement"
    for name, sites in moving:
        yield from _wrong_targets(label, name, sites, fsm)
    if not dynamic:
        yield from _unused(label, moving, fsm)
    for name, sites in moving:
        yield passed(f"{label}: handler `{name}` ⟶ {_targets(sites)}")


def _targets(sites: list[TransitionCall]) -> str:
    """Format a handler's targets in call order, as in `{a, b [if x > 0]} + <dynamic>`."""
    shown = [site.shown for site in sites if site.target is not None]
    parts = [f"{{{', '.join(shown)}}}"] if shown else []
    if len(shown) < len(sites):
        parts.append("<dynamic>")
    return " + ".join(parts)


def _wrong_targets(
    label: str, name: str, sites: list[TransitionCall], fsm: MachineGraph
) -> Iterator[CheckResult]:
    known = fsm.graph.index
    for site in sites:
        if site.target is not None and site.target not in known:
            where = f"  [{site.path}]" if site.path else ""
            span = site.statement
            yield failed(
                f'{label}: handler `{name}` calls transition(_, "{site.target}") but'
                f' "{site.target}" is not in state machine `{fsm.name}`{where}',
                f"at byte offset {span.start}–{span.end}",
                about=CheckSubject("no state", (name, site.target), site.call),
            )
    if any(site.target is None for site in sites):
        yield advisory(
            f"{label}: handler `{name}` calls transition() with a non-literal target — V1.3 cannot"
            " statically verify this; refinement coverage incomplete here"
        )
    for site in sites:
        if site.target in known and not edges_taken(site, fsm):
            yield warned(
                f'{label}: handler `{name}` calls transition(_, "{site.target}") where no declared'
                f" transition leads to it{_sources_suffix(site)} — the call always fails",
                CheckSubject("no transition", (name, str(site.target)), site.call),
            )


def refinement_diagnostics(driver: MachineOwner, fsm: MachineGraph) -> Iterator[Diagnostic]:
    """Yield a located note for each call that the refinement checks flag."""
    for name, sites in driver.transitions_of(fsm.name):
        for site in sites:
            if site.target is None:
                text = "the target state is computed, so the transition is checked at run time"
            elif site.target not in fsm.graph.index:
                text = f"'{site.target}' is not a state of '{fsm.name}'"
            elif not edges_taken(site, fsm):
                text = f"no transition leads to '{site.target}'{_sources_suffix(site)}"
            else:
                continue
            yield Diagnostic("N284", Severity.NOTE, f"`{name}`: {text}", site.call, counted=False)


def _sources_suffix(site: TransitionCall) -> str:
    return "" if site.sources is None else f" from {format_states(sorted(site.sources))}"


def _unused(
    label: str, moving: Sequence[tuple[str, list[TransitionCall]]], fsm: MachineGraph
) -> Iterator[CheckResult]:
    """Report transitions that no handler takes, and states that handlers never reach."""
    taken = {edge for _, sites in moving for site in sites for edge in edges_taken(site, fsm)}
    index = fsm.graph.index
    wanted = {target for _, target in taken}
    for transition in fsm.machine.transitions:
        target = index[transition.target]
        used = (
            target in wanted
            if transition.source == "*"
            else (index[transition.source], target) in taken
        )
        if not used:
            declared = f"{transition.source} → {transition.target}"
            yield warned(
                f"{label}: declared transition `{declared}` is never reached"
                " by any handler — spec may be aspirational or stale",
                CheckSubject("unused", (declared,), transition.span),
            )
    if taken:
        yield from _never_entered(label, taken, fsm)


def _never_entered(
    label: str, taken: set[tuple[int, int]], fsm: MachineGraph
) -> Iterator[CheckResult]:
    """Report states that a handler targets, but only from states that are never entered."""
    successors: dict[int, list[int]] = {}
    for source, target in taken:
        successors.setdefault(source, []).append(target)
    entered, todo = {fsm.graph.initial}, [fsm.graph.initial]
    while todo:
        for state in successors.get(todo.pop(), ()):
            if state not in entered:
                entered.add(state)
                todo.append(state)
    lost = {target for _, target in taken} - entered
    lost &= set(members(fsm.graph.reachable))
    if lost:
        names = format_states(sorted(fsm.names[state] for state in lost))
        about = CheckSubject("never entered", tuple(fsm.names[state] for state in sorted(lost)))
        text = f"{label}: no handler ever enters the states {names}"
        yield warned(text, about)


def callers(
    driver: MachineOwner, fsm: MachineGraph, edges: Iterable[tuple[int, int]]
) -> Iterator[str]:
    """Describe which handlers take each distinct edge."""
    names = [(fsm.names[source], fsm.names[target]) for source, target in edges]
    for step in StepResolver(driver, fsm).of(dict.fromkeys(names)):
        yield step.description

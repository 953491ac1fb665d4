"""The steps of a counterexample, each with the handlers that take it."""

from collections.abc import Iterable

from somart.core.base.lazy_dataclass import Frozen

from ....frontend.source import Span
from .machine_owner import MachineOwner
from .state_graph import MachineGraph
from .transition_calls import TransitionCall


class TraceStep(Frozen):
    """One edge of a trace and the handlers that take it (`takers`).

    `location` is the location of the first such call or, without one, of the declared transition.
    `sites` pairs each taker's name with its `transition` call.
    """

    source: str
    target: str
    takers: tuple[str, ...] = ()
    location: Span | None = None
    sites: tuple[tuple[str, TransitionCall], ...] = ()

    @property
    def description(self) -> str:
        """A description of the step, with its handlers and location."""
        who = ", ".join(f"`{name}`" for name in self.takers) or "no handler"
        return f"{self.source} → {self.target}: {who}{self.where}"

    @property
    def where(self) -> str:
        """The location as " (path:line)", or "" if there is none."""
        if self.location is None or not self.location.source.path:
            return ""
        return f" ({self.location.source.path}:{self.location.line})"


def edges_taken(site: TransitionCall, fsm: MachineGraph) -> list[tuple[int, int]]:
    """Return the edges that a `transition` call can take. A computed target can take any."""
    graph = fsm.graph
    if site.target is None:
        return [(edge.source, edge.target) for edge in fsm.edges]
    target = graph.index.get(site.target)
    if target is None:
        return []
    sources = set(graph.predecessors[target])
    if target in fsm.loops:
        sources.add(target)
    if site.sources is not None:
        sources = {s for s in sources if fsm.names[s] in site.sources}
    return [(source, target) for source in sorted(sources)]


class StepResolver:
    """A cached lookup of the handlers that take each edge, as traces share most of their steps."""

    def __init__(self, driver: MachineOwner, fsm: MachineGraph) -> None:
        self._fsm = fsm
        self._steps: dict[tuple[str, str], TraceStep] = {}
        self._by_edge: dict[tuple[int, int], list[tuple[str, TransitionCall]]] = {}
        for name, sites in driver.reachable_transitions_of(fsm.name) or driver.transitions_of(
            fsm.name
        ):
            for site in sites:
                for edge in edges_taken(site, fsm):
                    self._by_edge.setdefault(edge, []).append((name, site))

    def of(self, edges: Iterable[tuple[str, str]]) -> tuple[TraceStep, ...]:
        """Return the step for each (source, target) pair of state names."""
        return tuple([self._steps.get(edge) or self._step(*edge) for edge in edges])

    def _step(self, source: str, target: str) -> TraceStep:
        index = self._fsm.graph.index
        edge = index[source], index[target]
        if found := self._by_edge.get(edge):
            names = tuple(dict.fromkeys([name for name, _ in found]))
            step = TraceStep(source, target, names, found[0][1].call, tuple(found))
        else:
            transition = self._fsm.transitions.get(edge)
            step = TraceStep(source, target, (), None if transition is None else transition.span)
        self._steps[source, target] = step
        return step

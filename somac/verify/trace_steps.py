"""The steps of a counterexample, each with the handlers that take it."""

from __future__ import annotations

from collections.abc import Iterable

from ..frontend.lazy_dataclass import Frozen
from ..frontend.source import Span
from .machine_owner import MachineOwner
from .state_graph import MachineGraph
from .transition_calls import TransitionCall


class TraceStep(Frozen):
    """One edge of a trace: who takes it, and where that is written (None: nobody does). `moves`
    are the calls of `transition` in the takers, under their names."""

    source: str
    target: str
    takers: tuple[str, ...] = ()
    place: Span | None = None
    moves: tuple[tuple[str, TransitionCall], ...] = ()

    @property
    def told(self) -> str:
        """The step in words: who takes it, and where."""
        who = ", ".join(f"`{name}`" for name in self.takers) or "no handler"
        return f"{self.source} → {self.target}: {who}{self.where}"

    @property
    def where(self) -> str:
        """The place in brackets, behind a space; empty without one."""
        if self.place is None or not self.place.source.path:
            return ""
        return f" ({self.place.source.path}:{self.place.line})"


def edges_taken(move: TransitionCall, life: MachineGraph) -> list[tuple[int, int]]:
    """The edges that a move can take, as far as the body tells. One without a known target may
    take any."""
    graph = life.graph
    if move.target is None:
        return [(edge.source, edge.target) for edge in life.edges]
    target = graph.index.get(move.target)
    if target is None:
        return []
    sources = set(graph.predecessors[target])
    if target in life.loops:
        sources.add(target)
    if move.sources is not None:
        sources = {s for s in sources if life.names[s] in move.sources}
    return [(source, target) for source in sorted(sources)]


class StepResolver:
    """Who takes the steps of traces: the handlers, and where the first of them does it. Traces of
    one machine have most of their steps in common."""

    def __init__(self, driver: MachineOwner, life: MachineGraph) -> None:
        self._life = life
        self._steps: dict[tuple[str, str], TraceStep] = {}
        self._by_edge: dict[tuple[int, int], list[tuple[str, TransitionCall]]] = {}
        for name, moves in driver.reachable_transitions_of(life.name) or driver.transitions_of(
            life.name
        ):
            for move in moves:
                for edge in edges_taken(move, life):
                    self._by_edge.setdefault(edge, []).append((name, move))

    def of(self, edges: Iterable[tuple[str, str]]) -> tuple[TraceStep, ...]:
        """The steps from these states to those."""
        return tuple([self._steps.get(edge) or self._step(*edge) for edge in edges])

    def _step(self, source: str, target: str) -> TraceStep:
        index = self._life.graph.index
        edge = index[source], index[target]
        if found := self._by_edge.get(edge):
            names = tuple(dict.fromkeys([name for name, _ in found]))
            step = TraceStep(source, target, names, found[0][1].call, tuple(found))
        else:
            arrow = self._life.arrows.get(edge)
            step = TraceStep(source, target, (), None if arrow is None else arrow.span)
        self._steps[source, target] = step
        return step

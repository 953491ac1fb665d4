"""A state machine as a graph, with wildcards expanded and edges in declaration order."""

from collections.abc import Collection, Iterator, Sequence
from functools import cached_property
from typing import NamedTuple

from ....frontend import nodes as n
from ..logic.kripke import Kripke


class Edge(NamedTuple):
    """An edge of the graph and the declared transition that it comes from."""

    source: int
    target: int
    transition: n.Transition


class MachineGraph:
    """A machine with its states, in order of first mention, and its edges.

    The edges of explicit transitions come first, then those of each `* -> X` (from every state but
    X). A wildcard target with other exits also gets a self-loop; a sink needs none, since an entity
    rests there anyway. `final` names the states in which an entity may rest, by default the sinks.
    Guards never restrict the graph, because a guard that fails now may pass later.

    If `steps` is given, only the edges in it are kept (see `handler_graph`).
    """

    def __init__(
        self,
        machine: n.Machine,
        final: Sequence[str] | None = None,
        steps: Collection[tuple[int, int]] | None = None,
    ) -> None:
        self.machine = machine
        self.final = final
        self.names = state_names(machine)
        index = {name: number for number, name in enumerate(self.names)}
        self.edges = [
            edge
            for edge in _edges(machine, index)
            if steps is None or (edge.source, edge.target) in steps
        ]
        successors: list[list[int]] = [[] for _ in self.names]
        for edge in self.edges:
            successors[edge.source].append(edge.target)
        loops = [index[name] for name in self.wildcard_targets]  # `* -> x` includes `x -> x`.
        self.loops = frozenset(s for s in loops if steps is None or (s, s) in steps)
        for state in self.loops:
            if successors[state]:  # The loop can be taken forever.
                successors[state].append(state)
        finals = [index[name] for name in final or () if name in index]
        self.graph = Kripke(self.names, successors, index[machine.initial], finals)

    @property
    def name(self) -> str:
        return self.machine.name

    @cached_property
    def wildcard_targets(self) -> list[str]:
        """The distinct targets of `*` transitions, in declaration order."""
        return list(dict.fromkeys(a.target for a in self.machine.transitions if a.source == "*"))

    @cached_property
    def sinks(self) -> list[int]:
        """The states without outgoing edges."""
        return [state for state, targets in enumerate(self.graph.successors) if not targets]

    @cached_property
    def terminal(self) -> list[str]:
        """The names of the sinks, sorted."""
        return sorted(self.names[state] for state in self.sinks)

    @cached_property
    def transitions(self) -> dict[tuple[int, int], n.Transition]:
        """The declared transition for each edge. The first match wins, as at run time."""
        edges = self.edges
        if self.wildcard_targets:  # Wildcard edges were placed after all others.
            order = {id(transition): at for at, transition in enumerate(self.machine.transitions)}
            edges = sorted(edges, key=lambda edge: order[id(edge.transition)])
        return {(edge.source, edge.target): edge.transition for edge in reversed(edges)}


def state_names(machine: n.Machine) -> list[str]:
    """Return a machine's states in order of first mention."""
    mentioned = {machine.initial: None}
    for transition in machine.transitions:
        mentioned[transition.source] = mentioned[transition.target] = None
    mentioned.pop("*", None)
    return list(mentioned)


def _edges(machine: n.Machine, index: dict[str, int]) -> Iterator[Edge]:
    for transition in machine.transitions:
        if transition.source != "*":
            yield Edge(index[transition.source], index[transition.target], transition)
    for transition in machine.transitions:
        if transition.source == "*":
            target = index[transition.target]
            for source in range(len(index)):
                if source != target:
                    yield Edge(source, target, transition)

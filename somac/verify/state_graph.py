"""A state machine as a graph: wildcards expanded, edges in the order of the declarations (§2.1)."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence
from functools import cached_property
from typing import NamedTuple

from ..frontend import nodes as n
from .kripke import Kripke


class Edge(NamedTuple):
    """One step that the machine allows, and the arrow that allows it."""

    source: int
    target: int
    arrow: n.Transition


class MachineGraph:
    """A machine, its states in order of first mention, and its edges: those of declared arrows
    first, then those that each `* -> X` stands for (from every state but X).

    A target of `*` that other edges leave has a loop in the graph, too; a sink needs none, since an
    entity rests there anyway. `final` names the states in which an entity may rest; without it,
    those are the sinks. Guards never restrict the graph: what they forbid today they may allow
    tomorrow.

    With `steps`, only those of its edges are there that are among them (`conduct`).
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
        loops = [index[name] for name in self.wildcard_targets]  # `* -> x` also leads from x to x
        self.loops = frozenset(s for s in loops if steps is None or (s, s) in steps)
        for state in self.loops:
            if successors[state]:  # for ever, if one likes
                successors[state].append(state)
        rests = [index[name] for name in final or () if name in index]
        self.graph = Kripke(self.names, successors, index[machine.initial], rests)

    @property
    def name(self) -> str:
        return self.machine.name

    @cached_property
    def wildcard_targets(self) -> list[str]:
        """The targets of `*` arrows in declaration order, each once."""
        return list(dict.fromkeys(a.target for a in self.machine.transitions if a.source == "*"))

    @cached_property
    def sinks(self) -> list[int]:
        """The states that no edge leaves."""
        return [state for state, targets in enumerate(self.graph.successors) if not targets]

    @cached_property
    def terminal(self) -> list[str]:
        """The names of the sinks, sorted."""
        return sorted(self.names[state] for state in self.sinks)

    @cached_property
    def arrows(self) -> dict[tuple[int, int], n.Transition]:
        """The arrow that a step takes: of several, the first, as at run time (§2.3)."""
        edges = self.edges
        if self.wildcard_targets:  # their edges stand behind all others
            order = {id(arrow): at for at, arrow in enumerate(self.machine.transitions)}
            edges = sorted(edges, key=lambda edge: order[id(edge.arrow)])
        return {(edge.source, edge.target): edge.arrow for edge in reversed(edges)}


def state_names(machine: n.Machine) -> list[str]:
    """The states of a machine in order of first mention."""
    mentioned = {machine.initial: None}
    for arrow in machine.transitions:
        mentioned[arrow.source] = mentioned[arrow.target] = None
    mentioned.pop("*", None)
    return list(mentioned)


def _edges(machine: n.Machine, index: dict[str, int]) -> Iterator[Edge]:
    for arrow in machine.transitions:
        if arrow.source != "*":
            yield Edge(index[arrow.source], index[arrow.target], arrow)
    for arrow in machine.transitions:
        if arrow.source == "*":
            target = index[arrow.target]
            for source in range(len(index)):
                if source != target:
                    yield Edge(source, target, arrow)

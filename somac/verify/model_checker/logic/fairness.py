"""Strong fairness: an action that is enabled infinitely often is taken infinitely often.

A constraint is a set of edges. A path is fair to it if the path is finite, visits the sources of
those edges only finitely often, or takes such edges infinitely often. Every finite path extends to
a fair one, so fairness does not affect reachability. Only `EG` and the operators defined by it
depend on fairness.
"""

from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property
from itertools import pairwise

from .kripke import Kripke, States, components

Edge = tuple[int, int]


@dataclass(eq=False, repr=False)
class FairnessConstraint:
    """A set of edges, some of which must be taken if they are enabled infinitely often.

    `offers` are additional states that enable the constraint, although none of its edges start
    there.
    """

    edges: frozenset[Edge]
    offers: frozenset[int] = frozenset()

    @cached_property
    def enabled_states(self) -> frozenset[int]:
        """The states in which the constraint is enabled."""
        return self.offers.union(self.targets)

    @cached_property
    def targets(self) -> dict[int, list[int]]:
        """The targets of the edges, by source."""
        found: dict[int, list[int]] = {}
        for source, target in self.edges:
            found.setdefault(source, []).append(target)
        return found


def fair_components(
    graph: Kripke, inside: States, fair: Sequence[FairnessConstraint]
) -> list[list[int]]:
    """Return the sets of states within `inside` that a fair path can cycle through forever.

    They are the strongly connected subgraphs with at least one edge in which each constraint is
    either never enabled or can be taken.
    """
    found = []
    todo = [component for component in components(graph, inside) if _has_edge(graph, component)]
    offers = _enabled_constraints(fair) if todo else {}
    while todo:
        component = todo.pop()
        spoiled = _unfair_states(set(component), offers)
        if not spoiled:
            found.append(component)
            continue
        if len(component) - len(spoiled) < 2:  # The common case, which needs no search.
            todo += [[s] for s in component if s not in spoiled and _has_edge(graph, [s])]
            continue
        rest = bytearray(len(graph))
        for state in component:
            rest[state] = state not in spoiled
        todo += [part for part in components(graph, rest) if _has_edge(graph, part)]
    return found


def _has_edge(graph: Kripke, component: Sequence[int]) -> bool:
    return len(component) > 1 or component[0] in graph.successors[component[0]]


def _enabled_constraints(fair: Iterable[FairnessConstraint]) -> dict[int, list[FairnessConstraint]]:
    """Index the constraints by enabling state, so that a small component checks only a few."""
    found: dict[int, list[FairnessConstraint]] = defaultdict(list)
    for constraint in fair:
        for state in constraint.enabled_states:
            found[state].append(constraint)
    return found


def _unfair_states(
    component: set[int], offers: Mapping[int, Sequence[FairnessConstraint]]
) -> set[int]:
    """Return the states that enable a constraint that cannot be taken within the component."""
    spoiled: set[int] = set()
    for constraint in set().union(*[offers[state] for state in component]):
        offered, targets = component & constraint.enabled_states, constraint.targets
        for state in offered:
            if not component.isdisjoint(targets.get(state, ())):
                break
        else:
            spoiled |= offered
    return spoiled


def fair_cycle(
    graph: Kripke, component: Sequence[int], fair: Sequence[FairnessConstraint]
) -> list[int]:
    """Return a cycle through a fair component that takes every constraint enabled in it.

    The states are in order, and an edge leads from the last one back to the first.
    """
    inside = bytearray(len(graph))
    for state in component:
        inside[state] = 1
    first = component[0]
    cycle = [first]
    taken: set[Edge] = set()
    for constraint in fair:
        edges: dict[int, int] = {}
        if taken.isdisjoint(constraint.edges):
            for source, target in constraint.edges:
                if inside[source] and inside[target]:
                    edges[source] = min(target, edges.get(source, target))
        if edges:
            path = graph.shortest_path(cycle[-1], edges.__contains__, inside)
            if path is None:
                raise ValueError("the states are not strongly connected")
            path.append(edges[path[-1]])
            taken.update(pairwise(path))
            cycle += path[1:]
    if len(cycle) > 1 and cycle[-1] == first:
        return cycle[:-1]
    back = _round_trip(graph, cycle[-1], first, inside)
    return cycle + back[:-1]


def _walk(graph: Kripke, start: int, goal: int, inside: States) -> list[int]:
    """Return the states after `start` on a shortest path to `goal`."""
    path = graph.shortest_path(start, lambda state: state == goal and inside[state], inside)
    if path is None:
        raise ValueError("the states are not strongly connected")
    return path[1:]


def _round_trip(graph: Kripke, start: int, goal: int, inside: States) -> list[int]:
    """Return the states after `start` on a shortest non-empty path to `goal`."""
    if start != goal:
        return _walk(graph, start, goal, inside)
    following = [state for state in graph.successors[start] if inside[state]]
    paths = [[state, *_walk(graph, state, goal, inside)] for state in following]
    return min(paths, key=len)


def states_of(size: int, groups: Iterable[Iterable[int]]) -> States:
    """Return the union of `groups` as a state set."""
    found = bytearray(size)
    for group in groups:
        for state in group:
            found[state] = 1
    return found

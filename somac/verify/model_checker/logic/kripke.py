"""Kripke structures (finite transition graphs) and the traversals that all checks share.

States are numbered from 0. A path may end where an entity may rest: in a state without successors,
or in one of `finals`. No function here is recursive, and each is linear in the number of states
plus transitions.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import cached_property

from somart.core.base.graphs import strongly_connected_components

States = bytearray  # One byte per state, 1 if the state is in the set.


class Kripke:
    """A graph of named states with one initial state.

    `successors[s]` lists the targets of the edges that leave `s`, in the order in which searches
    try them; repeated targets are dropped. `finals` are states in which a path may end although
    edges leave them.
    """

    def __init__(
        self,
        names: Sequence[str],
        successors: Sequence[Sequence[int]],
        initial: int = 0,
        finals: Iterable[int] = (),
    ) -> None:
        if len(names) != len(successors) or not 0 <= initial < len(names):
            raise ValueError("a graph needs an initial state, and successors for each state")
        self.names = names
        self.successors = [_distinct(targets) for targets in successors]
        self.initial = initial
        self.ends = bytearray(not targets for targets in self.successors)
        for state in finals:
            self.ends[state] = 1

    def __len__(self) -> int:
        return len(self.names)

    @cached_property
    def index(self) -> dict[str, int]:
        """The number of each state, by name."""
        return {name: number for number, name in enumerate(self.names)}

    def named(self, name: str) -> tuple[int, ...]:
        """Return the numbers of all states called `name`; `handler_graph` may split a state."""
        last = self.index.get(name)
        return () if last is None else (*self._earlier.get(name, ()), last)

    @cached_property
    def _earlier(self) -> dict[str, list[int]]:
        """The duplicate states that `index` omits, by name."""
        found: dict[str, list[int]] = {}
        if len(self.index) < len(self.names):
            for number, name in enumerate(self.names):
                if self.index[name] != number:
                    found.setdefault(name, []).append(number)
        return found

    @cached_property
    def predecessors(self) -> Sequence[Sequence[int]]:
        """The predecessors of each state, in ascending order.

        Most states have only one. It is stored in a tuple because the garbage collector stops
        tracking tuples of integers, unlike lists.
        """
        found: list[list[int] | tuple[int, ...]] = [()] * len(self)
        for source, targets in enumerate(self.successors):
            for target in targets:
                known = found[target]
                if not known:
                    found[target] = (source,)
                elif isinstance(known, list):
                    known.append(source)
                else:
                    found[target] = [*known, source]
        return found

    @cached_property
    def reachable(self) -> States:
        """The states that are reachable from the initial state."""
        return self.forward([self.initial])

    def forward(self, starts: Iterable[int], inside: States | None = None) -> States:
        """Return `starts` and all states reachable from them within `inside`."""
        return _closure(starts, self.successors, len(self), inside)

    def backward(self, goals: Iterable[int], inside: States | None = None) -> States:
        """Return `goals` and all states that reach them through states in `inside`."""
        return _closure(goals, self.predecessors, len(self), inside)

    def shortest_path(
        self, start: int, goal: Callable[[int], object], inside: States | None = None
    ) -> list[int] | None:
        """Return a shortest path from `start` to a goal, all but its last state in `inside`."""
        if goal(start):
            return [start]
        came_from = [-1] * len(self)
        came_from[start] = start
        queue = [start]
        for state in queue:  # Breadth first: the queue grows during iteration.
            if inside is not None and not inside[state]:
                continue
            for target in self.successors[state]:
                if came_from[target] < 0:
                    came_from[target] = state
                    if goal(target):
                        return _reconstruct_path(came_from, target)
                    queue.append(target)
        return None


def _distinct(targets: Sequence[int]) -> tuple[int, ...]:
    return tuple(targets) if len(targets) < 2 else tuple(dict.fromkeys(targets))


def _closure(
    starts: Iterable[int], edges: Sequence[Sequence[int]], size: int, inside: States | None
) -> States:
    found = bytearray(size)
    todo = list(starts)
    for state in todo:
        found[state] = 1
    while todo:
        for other in edges[todo.pop()]:
            if not found[other] and (inside is None or inside[other]):
                found[other] = 1
                todo.append(other)
    return found


def _reconstruct_path(came_from: Sequence[int], last: int) -> list[int]:
    path = [last]
    while came_from[path[-1]] != path[-1]:
        path.append(came_from[path[-1]])
    path.reverse()
    return path


def members(states: States) -> Iterator[int]:
    """Yield the numbers of the states in a set, in ascending order."""
    found = states.find(1)
    while found >= 0:
        yield found
        found = states.find(1, found + 1)


def components(graph: Kripke, inside: States) -> list[list[int]]:
    """Return the strongly connected components within `inside`, in reverse topological order."""
    return strongly_connected_components(graph.successors, inside)

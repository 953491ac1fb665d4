"""Explicit-state exploration of a small system, defined by a successor function.

States are hashable values, usually tuples. The search is breadth-first, so traces are shortest.
Only one integer is stored with each state: the number of its predecessor.
"""

from collections.abc import Callable, Hashable, Iterable, Mapping
from itertools import pairwise
from typing import Any, NamedTuple

Action = Any  # A step's label, which is only compared and shown in traces.
type Successors[S] = Callable[[S], Iterable[tuple[Action, S]]]
type Trace[S] = list[tuple[Action, S]]
IndexPath = list[int]  # A trace as indexes: of the initial state, then of each step taken.


class ReachabilityResult[S: Hashable](NamedTuple):
    """The result of an exploration.

    `broken` maps each violated property to the trace of its first violation: (action, next state)
    pairs, starting with an initial state and the action "". If `complete` is False, the search hit
    its limit and nothing is proved.
    """

    states: int
    complete: bool
    broken: Mapping[Hashable, Trace[S]]

    @property
    def limit_message(self) -> str:
        """The message for a search that hit its limit, or "" for a complete one."""
        return "" if self.complete else stopped_after(self.states)


def stopped_after(states: int) -> str:
    return f"stopped after {states:,} states: the remaining states were not checked"


class SearchSummary(NamedTuple):
    """A search's state count, completeness, and first counterexample for each property."""

    states: int
    complete: bool
    paths: dict[Hashable, IndexPath]


def explore[S: Hashable](
    initial: Iterable[S],
    successors: Successors[S],
    breaks: Callable[[S], Iterable[Hashable]] | None = None,
    limit: int = 1_000_000,
) -> ReachabilityResult[S]:
    """Visit the reachable states, stopping once there are more than `limit`.

    `breaks` returns the properties that a state violates.
    """
    starts = list(initial)
    found = search(starts, successors, breaks, limit)
    traces = {name: walk(starts, successors, path) for name, path in found.paths.items()}
    return ReachabilityResult(found.states, found.complete, traces)


def search[S: Hashable](
    initial: Iterable[S],
    successors: Successors[S],
    breaks: Callable[[S], Iterable[Hashable]] | None = None,
    limit: int = 1_000_000,
) -> SearchSummary:
    """Search like `explore`, but return each counterexample as a `IndexPath` instead of a trace."""
    found = dict.fromkeys(initial, -1)
    queue = list(found)
    broken: dict[Hashable, int] = {}
    complete = True
    for number, state in enumerate(queue):  # The queue grows during iteration.
        if breaks is not None:
            for name in breaks(state):
                broken.setdefault(name, number)
        if len(queue) > limit:
            complete = False
            break
        for _, following in successors(state):
            found.setdefault(following, number)
            if len(found) > len(queue):
                queue.append(following)
    after: dict[int, list[S]] = {}  # Cached, since counterexamples share many states.
    paths = {}
    for name, at in broken.items():
        path: IndexPath = []
        while (came_from := found[queue[at]]) >= 0:
            if came_from not in after:
                after[came_from] = [state for _, state in successors(queue[came_from])]
            path.append(after[came_from].index(queue[at]))
            at = came_from
        paths[name] = [at, *reversed(path)]
    return SearchSummary(len(queue), complete, paths)


def walk[S: Hashable](initial: Iterable[S], successors: Successors[S], path: IndexPath) -> Trace[S]:
    """Expand a `IndexPath` into its trace."""
    trace: Trace[S] = [("", list(dict.fromkeys(initial))[path[0]])]
    for number in path[1:]:
        trace.append(list(successors(trace[-1][1]))[number])
    return trace


def choices_of[S: Hashable](
    initial: Iterable[S], successors: Successors[S], trace: Trace[S]
) -> IndexPath:
    """Encode a trace as a `IndexPath`."""
    path = [list(dict.fromkeys(initial)).index(trace[0][1])]
    for (_, before), step in pairwise(trace):
        path.append(list(successors(before)).index(step))
    return path


class Unfolded[S: Hashable](NamedTuple):
    """The state graph of a system.

    `states` is in discovery order, initial states first. `steps` lists each state's (action,
    successor number) pairs. If `complete` is False, the search hit its limit and the last states
    have no steps.
    """

    states: list[S]
    steps: list[list[tuple[Action, int]]]
    initial: int  # the number of initial states
    complete: bool

    def trace(self, path: Iterable[int]) -> Trace[S]:
        """Convert a path of state numbers to a trace, using the first of any parallel steps."""
        numbers = list(path)
        trace: Trace[S] = [("", self.states[numbers[0]])] if numbers else []
        for before, after in pairwise(numbers):
            action = next(action for action, to in self.steps[before] if to == after)
            trace.append((action, self.states[after]))
        return trace


def unfold[S: Hashable](
    initial: Iterable[S], successors: Successors[S], limit: int = 1_000_000
) -> Unfolded[S]:
    """Build a system's state graph for path queries, with at most about `limit` states."""
    found = {state: number for number, state in enumerate(dict.fromkeys(initial))}
    begun = len(found)
    queue = list(found)
    steps: list[list[tuple[Action, int]]] = []
    for state in queue:  # The queue grows during iteration.
        if len(queue) > limit:
            break
        leaving = []
        for action, following in successors(state):
            number = found.setdefault(following, len(queue))
            if number == len(queue):
                queue.append(following)
            leaving.append((action, number))
        steps.append(leaving)
    complete = len(steps) == len(queue)
    steps += [[] for _ in range(len(queue) - len(steps))]
    return Unfolded(queue, steps, begun, complete)

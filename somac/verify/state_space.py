"""Explores the states of a small system, given as a function from a state to what may follow.

States are hashable values, tuples as a rule. The search is breadth first, so a trace has the fewest
steps. Only one number per state is kept besides the states: the one that it was found from.
"""

from __future__ import annotations

from collections.abc import Callable, Hashable, Iterable, Mapping
from itertools import pairwise
from typing import Any, Generic, NamedTuple, TypeVar

S = TypeVar("S", bound=Hashable)

Action = Any  # what a step is called; only compared, and shown in traces
Successors = Callable[[S], Iterable[tuple[Action, S]]]
Trace = list[tuple[Action, S]]
Way = list[int]  # a trace as numbers: that of an initial state, then those of the steps taken


class ReachabilityResult(NamedTuple, Generic[S]):
    """What an exploration met. `broken` has, for each property that some state breaks, the first
    such state as a trace: pairs of an action and the state after it, an initial one (action "")
    first. `complete` is false when the search stopped at its limit: then nothing is proved."""

    states: int
    complete: bool
    broken: Mapping[Hashable, Trace[S]]

    @property
    def limit_message(self) -> str:
        """What to say of a search that was stopped; empty for a complete one."""
        return "" if self.complete else stopped_after(self.states)


def stopped_after(states: int) -> str:
    return f"stopped after {states:,} states: what lies beyond is not examined"


class SearchSummary(NamedTuple):
    """What a search met: how many states, whether these are all, and the way to the first state
    that breaks each property."""

    states: int
    complete: bool
    ways: dict[Hashable, Way]


def explore(
    initial: Iterable[S],
    successors: Successors[S],
    breaks: Callable[[S], Iterable[Hashable]] | None = None,
    limit: int = 1_000_000,
) -> ReachabilityResult[S]:
    """Visits each state that `successors` lead to, at most `limit` of them.

    `breaks` names the properties that a state breaks.
    """
    starts = list(initial)
    found = search(starts, successors, breaks, limit)
    traces = {name: walk(starts, successors, way) for name, way in found.ways.items()}
    return ReachabilityResult(found.states, found.complete, traces)


def search(
    initial: Iterable[S],
    successors: Successors[S],
    breaks: Callable[[S], Iterable[Hashable]] | None = None,
    limit: int = 1_000_000,
) -> SearchSummary:
    """The same, with ways instead of traces."""
    found = dict.fromkeys(initial, -1)
    queue = list(found)
    broken: dict[Hashable, int] = {}
    complete = True
    for number, state in enumerate(queue):  # grows while it is walked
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
    after: dict[int, list[S]] = {}  # many ways lead through the same states
    ways = {}
    for name, at in broken.items():
        way: Way = []
        while (came_from := found[queue[at]]) >= 0:
            if came_from not in after:
                after[came_from] = [state for _, state in successors(queue[came_from])]
            way.append(after[came_from].index(queue[at]))
            at = came_from
        ways[name] = [at, *reversed(way)]
    return SearchSummary(len(queue), complete, ways)


def walk(initial: Iterable[S], successors: Successors[S], way: Way) -> Trace[S]:
    """The trace of a way."""
    trace: Trace[S] = [("", list(dict.fromkeys(initial))[way[0]])]
    for number in way[1:]:
        trace.append(list(successors(trace[-1][1]))[number])
    return trace


def choices_of(initial: Iterable[S], successors: Successors[S], trace: Trace[S]) -> Way:
    """The way that a trace takes."""
    way = [list(dict.fromkeys(initial)).index(trace[0][1])]
    for (_, before), step in pairwise(trace):
        way.append(list(successors(before)).index(step))
    return way


class Unfolded(NamedTuple, Generic[S]):
    """All states of a system in the order in which they were found, the initial ones first, and per
    state its steps: an action and the number of the state after it. Without `complete` the search
    stopped at its limit, and the last states have no steps here."""

    states: list[S]
    steps: list[list[tuple[Action, int]]]
    initial: int  # how many states are initial
    complete: bool

    def trace(self, path: Iterable[int]) -> Trace[S]:
        """A path of state numbers as a trace; of several steps between two states, the first."""
        numbers = list(path)
        trace: Trace[S] = [("", self.states[numbers[0]])] if numbers else []
        for before, after in pairwise(numbers):
            action = next(action for action, to in self.steps[before] if to == after)
            trace.append((action, self.states[after]))
        return trace


def unfold(initial: Iterable[S], successors: Successors[S], limit: int = 1_000_000) -> Unfolded[S]:
    """The graph of a system, for questions about its paths; at most about `limit` states."""
    found = {state: number for number, state in enumerate(dict.fromkeys(initial))}
    begun = len(found)
    queue = list(found)
    steps: list[list[tuple[Action, int]]] = []
    for state in queue:  # grows while it is walked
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

"""Breadth-first search of a program's state space.

Calls are transactions, so sequences of calls cover everything that concurrent clients can do on one
node. Breadth-first order makes each counterexample a shortest one.
"""

from __future__ import annotations

import itertools
import random
import re
import time
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field, replace
from typing import NamedTuple

from somart.errors import CONFLICT, FINAL, REQUIRE_FAILED, SomaError

from ..frontend.lazy_dataclass import Frozen
from .actions import ActionGenerator
from .frontier_selection import NoveltyFilter
from .program_state import ENDLESS, Action, ModelWorld, State
from .progress import ExplorationMonitor
from .properties import StateProperty
from .symmetry import id_swaps
from .trace_step import TraceEvent

STATES_MAX = 1_000_000
"""Each state takes about 2 KB."""
WALK = 20
"""The number of steps in a random walk."""
ASKED_MAX = 200
"""Read-only handlers are tried in only this many states, the first ones of a search."""
_KINDS = re.compile(r"\"[^\"]*\"|'[^']*'|-?[0-9.]+")
"""The literals that vary between messages about the same error."""
_REFUSED = "memory invariant violated"


@dataclass(eq=False, repr=False)
class SearchBudget:
    """The limits of a search: CPU seconds, states and depth.

    With no undecided property, the search looks for failing calls for at most `aside` seconds, and
    stops after `quiet` calls that find nothing new. `thorough` gives it the full time instead.
    """

    seconds: float = 2.0
    aside: float = 0.1
    quiet: int = 200
    states: int = STATES_MAX
    depth: int = 1_000
    pace: ExplorationMonitor = field(default_factory=ExplorationMonitor)
    thorough: bool = False


class ParentLink(NamedTuple):
    """The predecessor of a state and the action that led from it."""

    start: State
    action: Action
    bad: bool


class Violation(Frozen):
    """A counterexample, or a witness of a reachability property, with its trace."""

    demand: StateProperty
    why: str
    steps: tuple[TraceEvent, ...]

    @property
    def needs_fault(self) -> bool:
        """Whether the trace includes a restart or an interrupted handler."""
        return any(step.is_fault for step in self.steps)


class FailedCall(Frozen):
    """A call that violates an invariant (`refused`) or fails with a program error."""

    refused: bool
    error: SomaError
    steps: tuple[TraceEvent, ...]
    unknown: bool = False
    """Whether an argument is an id for which no slot has an entry."""

    @property
    def key(self) -> tuple[str, str, str, bool]:
        """A key that identifies the failure regardless of the call's arguments."""
        last, message = self.steps[-1], "" if self.refused else _KINDS.sub("…", self.error.message)
        return last.cell, last.handler or last.told, message, self.unknown


@dataclass(eq=False, repr=False)
class SearchResult:
    """The result of a search.

    `depth` is the number of steps explored exhaustively, and `states` the number of states that
    they reach. `whole` means that this is the entire state space.
    """

    broken: list[Violation] = field(default_factory=list)
    failing: list[FailedCall] = field(default_factory=list)
    depth: int = 0
    states: int = 1
    whole: bool = False
    calls: int = 0
    late: bool = False
    """Whether the search had to stop while a property was still undecided."""
    dry: bool = False
    """Whether the frontier became empty, even if some states were skipped."""
    ids: tuple[str, ...] = ()
    sampled: bool = False
    """Whether clients could send values other than those tried."""
    guessed: bool = False
    """Whether handlers used server responses or random numbers."""
    passed: set[int] = field(default_factory=set)
    """The coverage blocks that ran."""


class StateSearch:
    """One search of a program's state space."""

    def __init__(
        self,
        world: ModelWorld,
        actions: ActionGenerator,
        demands: list[StateProperty],
        budget: SearchBudget,
        alike: frozenset[str] | None,
        far: bool = False,
    ) -> None:
        """Set up a search. With `far`, it expands only novel states: deep, but not exhaustive.

        `alike` holds the words of a program that is symmetric in its ids (see `symmetry`). None
        disables symmetry reduction.
        """
        self._world = world
        self._actions = actions
        self._open = list(demands)
        self._budget = budget
        self._twins = id_swaps(world, actions.usual, alike) if alike is not None else ()
        self._ways: dict[State, ParentLink | None] = {}
        quick = far or not (demands or budget.thorough)
        self._looks = NoveltyFilter(world, in_order=not far) if quick else None
        self._unseen = False
        """Whether a call was aborted before its effect was known."""
        self._endless: set[str] = set()
        """Handlers that timed out. They are not called again, as each call would be as slow."""
        self._failed: set[tuple[str, str, str, bool]] = set()
        self._told = 0
        """The call count when the last new failure was found."""
        self.found = SearchResult(ids=actions.usual, sampled=actions.sampled)
        self._asked = 0

    def run(self) -> SearchResult:
        """Search until the state space or the budget is exhausted.

        Once all properties are decided, continue briefly to look for failing calls.
        """
        found, looks, begin = self.found, self._looks, time.thread_time()
        self._told = self._world.patience.begun
        start: State = frozenset()
        self._ways[start] = None
        self._judge(self._world.run(_noop, look=self._check_initial_state).found, ())
        level = [start]
        while level and found.depth < self._budget.depth:
            after: list[State] = []
            for state in level:
                reached = self._successors(state)
                after += reached if looks is None else filter(looks.should_expand, reached)
                if self._should_stop(begin):
                    if self._budget.pace.full:
                        self._random_walk(after or level, begin + self._budget.seconds)
                    found.late = bool(self._open)
                    return found
            found.depth += 1
            level = after or (looks.take_deferred() if looks is not None else [])
            found.states = len(self._ways)
        found.dry = not level
        found.whole = (
            not (level or (looks and looks.any) or self._unseen) and self._actions.complete
        )
        found.depth -= not level  # The last level found no new state.
        return found

    def _should_stop(self, begin: float) -> bool:
        """Return whether the budget is exhausted or there is no reason to continue."""
        budget, spent = self._budget, time.thread_time() - begin
        goes_on = budget.pace.goes_on(len(self._ways), self.found.depth)
        if not goes_on or len(self._ways) > budget.states:
            return True
        if self._open or budget.thorough:
            return spent > budget.seconds
        return spent > budget.aside or self._world.patience.begun - self._told > budget.quiet

    def _successors(self, state: State) -> Iterator[State]:
        """Yield the unvisited successors of `state`."""
        world = self._world
        world.load_state(state)
        for action in list(self._actions.all(state)):
            if action.happening.handler in self._endless:
                continue
            for bad in (False, True):
                reached = self._try_action(state, action, bad)
                if reached is not None:
                    yield reached
                if not world.luck.asked:
                    break
                self.found.guessed = True
        self._ask(state)

    def _ask(self, state: State) -> None:
        """Try the read-only handlers. These calls do not count towards `SearchBudget.quiet`."""
        self._asked += 1
        before = self._world.patience.begun
        for action in self._actions.read_actions(state) if self._asked <= ASKED_MAX else ():
            known = action.memory and self._world.recall(action.memory) is not None
            if not (known or action.happening.handler in self._endless):
                error, told = action.do(False, _noop).error, self._told
                if error is not None:
                    self._record_error(state, action, False, error)
                if self._told != told:
                    before = self._told
        self._told += self._world.patience.begun - before

    def _try_action(self, state: State, action: Action, bad: bool) -> State | None:
        self.found.calls += 1
        if action.memory:
            known = self._world.recall(action.memory)
            if known is not None and self._is_known(known):
                self._world.luck.asked = False
                return None
        outcome = action.do(bad, self._check_state)
        if outcome.error is not None:
            self._record_error(state, action, bad, outcome.error)
        reached = outcome.state
        if reached in self._ways or outcome.found is None:
            return None
        self._ways[reached] = ParentLink(state, action, bad)
        if outcome.found:
            self._judge(outcome.found, self.steps_to(reached))
        return reached

    def _random_walk(self, states: list[State], end: float) -> None:
        """Take random walks from `states` without storing any, because memory is exhausted.

        A counterexample found this way is real, but may not be the shortest.
        """
        rng, world = random.Random(0), self._world
        while self._open and time.thread_time() < end:
            state = rng.choice(states)
            steps = self.steps_to(state)
            for _ in range(WALK):
                if not self._budget.pace.may_continue_walk():
                    return
                world.load_state(state)
                action = rng.choice(list(self._actions.all(state)))
                if action.happening.handler in self._endless:
                    break
                bad = rng.random() < 0.2
                outcome = action.do(bad, self._check_initial_state)
                self.found.calls += 1
                if outcome.error is not None:
                    continue
                state, steps = outcome.state, (
                    *steps,
                    _trace_event(action, bad and world.luck.asked),
                )
                if outcome.found:
                    self._judge(outcome.found, steps)
                    break

    def repeat(self, times: int, end: float) -> None:
        """Repeat each call `times` times from every visited state, until thread time `end`.

        This reaches limits, such as ten seats, that are too deep for an exhaustive search.
        """
        for state in list(self._ways):
            self._world.load_state(state)
            for action in list(self._actions.calls(state)):
                for series in self._actions.series(action):
                    if time.thread_time() > end or self._budget.pace.stopped:
                        return
                    if action.happening.handler not in self._endless:
                        self._follow(state, itertools.islice(series, times))

    def _follow(self, state: State, series: Iterable[Action]) -> None:
        """Run `series` from `state` for as long as each step changes the state."""
        steps = list(self.steps_to(state))
        for action in series:
            self._world.load_state(state)
            outcome = action.do(False, self._check_initial_state)
            self.found.calls += 1
            if outcome.error is not None and _REFUSED in outcome.error.message:
                self._add_failure(FailedCall(True, outcome.error, (*steps, action.happening)))
            if outcome.state == state:
                return
            state = outcome.state
            steps.append(action.happening)
            self._judge(outcome.found, tuple(steps))

    # --- Properties -------------------------------------------------------------------------------

    def _check_state(self, state: State) -> list[tuple[StateProperty, str]] | None:
        """Return the properties that a new state decides, or None if it was already visited."""
        return None if self._is_known(state) else self._check_initial_state(state)

    def _is_known(self, state: State) -> bool:
        """Return whether `state` or a symmetric state has been visited."""
        ways = self._ways
        return state in ways or any(twin.of(state) in ways for twin in self._twins)

    def _check_initial_state(self, state: State) -> list[tuple[StateProperty, str]]:
        if not self._open:
            return []
        ids = self._actions.ids(state)
        found = []
        for demand in self._open:
            why = demand.broken(ids)
            if bool(why) is not demand.wish:
                found.append((demand, why))
        return found

    def _judge(self, found: list[tuple[StateProperty, str]], steps: tuple[TraceEvent, ...]) -> None:
        for demand, why in found:
            self._open.remove(demand)
            self.found.broken.append(Violation(demand, why, steps))

    # --- Failing calls ----------------------------------------------------------------------------

    def _record_error(self, state: State, action: Action, bad: bool, error: SomaError) -> None:
        refused = _REFUSED in error.message
        self._unseen |= error.kind == FINAL or error.message == ENDLESS
        if error.message == ENDLESS:
            self._endless.add(action.happening.handler)
        if not refused and (self._world.luck.asked or _is_rejection(error)):
            return
        present = self._world.keys(state, machines=False)
        strange = [one for one in self._actions.usual if one not in present]
        unknown = not refused and error.message != ENDLESS
        unknown = unknown and any(arg in strange for arg in action.happening.args)
        steps = (*self.steps_to(state), _trace_event(action, bad))
        self._add_failure(FailedCall(refused, error, steps, unknown))

    def _add_failure(self, failing: FailedCall) -> None:
        if failing.key not in self._failed:
            self._failed.add(failing.key)
            self._told = self._world.patience.begun
            self.found.failing.append(failing)

    # --- Traces -----------------------------------------------------------------------------------

    def steps_to(self, state: State) -> tuple[TraceEvent, ...]:
        """Return the shortest trace to a visited state."""
        steps = []
        while (way := self._ways[state]) is not None:
            steps.append(_trace_event(way.action, way.bad))
            state = way.start
        return tuple(reversed(steps))


def _trace_event(action: Action, bad: bool) -> TraceEvent:
    return replace(action.happening, bad=True) if bad else action.happening


def _is_rejection(error: SomaError) -> bool:
    """Return whether the program or input validation rejected the call, which is not a bug."""
    if error.kind in (REQUIRE_FAILED, FINAL, CONFLICT) or error.status is not None:
        return True
    return "require failed: " in error.message


def _noop(*_: object) -> None:
    return

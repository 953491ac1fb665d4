"""Walks through everything that can happen, the nearest first.

Calls are transactions, so sequences of calls are all that concurrent clients can bring about on one
node. States are visited in the order of the number of steps that lead there: what breaks a demand
is found by the shortest way.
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
"""Each takes about 2 KB."""
WALK = 20
"""Steps of a random walk."""
ASKED_MAX = 200
"""In so many states of a search, the first ones, clients ask what changes nothing."""
_KINDS = re.compile(r"\"[^\"]*\"|'[^']*'|-?[0-9.]+")
"""What differs in messages about the same."""
_REFUSED = "memory invariant violated"


@dataclass(eq=False, repr=False)
class SearchBudget:
    """How long to look: seconds of CPU, and the most states and steps. What nobody has demanded is
    looked for `aside`: for so many seconds at most, and until so many calls have run (`quiet`) that
    showed nothing new. Who is `thorough` looks for it as long as for all else."""

    seconds: float = 2.0
    aside: float = 0.1
    quiet: int = 200
    states: int = STATES_MAX
    depth: int = 1_000
    pace: ExplorationMonitor = field(default_factory=ExplorationMonitor)
    thorough: bool = False


class ParentLink(NamedTuple):
    """How a state was reached: from which one, and by what."""

    start: State
    action: Action
    bad: bool


class Violation(Frozen):
    """A demand that does not hold, or a wish that came true, with the steps that lead there."""

    demand: StateProperty
    why: str
    steps: tuple[TraceEvent, ...]

    @property
    def needs_fault(self) -> bool:
        """Whether it takes a restart, or a handler that has not come to its end."""
        return any(step.is_fault for step in self.steps)


class FailedCall(Frozen):
    """A call that an invariant refuses, or that fails with an error of the program."""

    refused: bool
    error: SomaError
    steps: tuple[TraceEvent, ...]
    unknown: bool = False
    """Whether it is about an id that nothing is known of."""

    @property
    def key(self) -> tuple[str, str, str, bool]:
        """The same for what is the same failure, with whatever arguments."""
        last, message = self.steps[-1], "" if self.refused else _KINDS.sub("…", self.error.message)
        return last.cell, last.handler or last.told, message, self.unknown


@dataclass(eq=False, repr=False)
class SearchResult:
    """What a search has come to. `depth` is how many steps were tried everywhere, and `states` how
    many states these reach; `whole` if there are no others."""

    broken: list[Violation] = field(default_factory=list)
    failing: list[FailedCall] = field(default_factory=list)
    depth: int = 0
    states: int = 1
    whole: bool = False
    calls: int = 0
    late: bool = False
    """Whether it had to stop before it had seen what it wanted to."""
    dry: bool = False
    """Whether no state was left to go on from, be it that some were passed over."""
    ids: tuple[str, ...] = ()
    sampled: bool = False
    """Whether clients could send other values than those that were tried."""
    guessed: bool = False
    """Whether handlers took values from servers or by chance."""
    passed: set[int] = field(default_factory=set)
    """The parts of handlers that have run."""


class StateSearch:
    """One walk through a program."""

    def __init__(
        self,
        world: ModelWorld,
        actions: ActionGenerator,
        demands: list[StateProperty],
        budget: SearchBudget,
        alike: frozenset[str] | None,
        far: bool = False,
    ) -> None:
        """With `far` it goes on from states that look new only: many steps, and not all states.
        `alike` are the words of a program that treats all ids alike (`symmetry`)."""
        self._world = world
        self._actions = actions
        self._open = list(demands)
        self._budget = budget
        self._twins = id_swaps(world, actions.usual, alike) if alike is not None else ()
        self._ways: dict[State, ParentLink | None] = {}
        quick = far or not (demands or budget.thorough)
        self._looks = NoveltyFilter(world, in_order=not far) if quick else None
        self._unseen = False
        """Whether a call was stopped before it could show what it does."""
        self._endless: set[str] = set()
        """Handlers that are not called again: each call would take so long."""
        self._failed: set[tuple[str, str, str, bool]] = set()
        self._told = 0
        """How many calls had run when the last failure was found."""
        self.found = SearchResult(ids=actions.usual, sampled=actions.sampled)
        self._asked = 0

    def run(self) -> SearchResult:
        """Walks until all is seen, or the budget is used up. Where nothing is open any more it goes
        on for a moment, for calls that fail."""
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
        found.depth -= not level  # the last round has found nothing new
        return found

    def _should_stop(self, begin: float) -> bool:
        """Whether it has to stop, or need not go on."""
        budget, spent = self._budget, time.thread_time() - begin
        goes_on = budget.pace.goes_on(len(self._ways), self.found.depth)
        if not goes_on or len(self._ways) > budget.states:
            return True
        if self._open or budget.thorough:
            return spent > budget.seconds
        return spent > budget.aside or self._world.patience.begun - self._told > budget.quiet

    def _successors(self, state: State) -> Iterator[State]:
        """The new states that one step leads to."""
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
        """Tries the handlers that only read. They do not use up the patience for other calls."""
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
        """Goes on at random from some states, and keeps none: there is no memory for more. What it
        finds does happen, but there may be a shorter way."""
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
        """Makes one call so many times, from each state that was reached, until a time of this
        thread. A limit of ten seats is further away than any search of all states gets."""
        for state in list(self._ways):
            self._world.load_state(state)
            for action in list(self._actions.calls(state)):
                for series in self._actions.series(action):
                    if time.thread_time() > end or self._budget.pace.stopped:
                        return
                    if action.happening.handler not in self._endless:
                        self._follow(state, itertools.islice(series, times))

    def _follow(self, state: State, series: Iterable[Action]) -> None:
        """Goes on from a state for as long as each step changes something."""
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

    # --- demands ---------------------------------------------------------------------------------

    def _check_state(self, state: State) -> list[tuple[StateProperty, str]] | None:
        """Which demands do not hold in a new state; None for one that is known."""
        return None if self._is_known(state) else self._check_initial_state(state)

    def _is_known(self, state: State) -> bool:
        """Whether it was reached before, or the same with other ids."""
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

    # --- calls that fail -------------------------------------------------------------------------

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

    # --- ways ------------------------------------------------------------------------------------

    def steps_to(self, state: State) -> tuple[TraceEvent, ...]:
        """The shortest way to a state that was reached."""
        steps = []
        while (way := self._ways[state]) is not None:
            steps.append(_trace_event(way.action, way.bad))
            state = way.start
        return tuple(reversed(steps))


def _trace_event(action: Action, bad: bool) -> TraceEvent:
    return replace(action.happening, bad=True) if bad else action.happening


def _is_rejection(error: SomaError) -> bool:
    """Whether the program, or the door, has said no: that is no defect."""
    if error.kind in (REQUIRE_FAILED, FINAL, CONFLICT) or error.status is not None:
        return True
    return "require failed: " in error.message


def _noop(*_: object) -> None:
    return

"""Breadth-first search of a program's state space.

Calls are transactions, so sequences of calls cover everything that concurrent clients can do on one
node. Breadth-first order makes each counterexample a shortest one.
"""

from __future__ import annotations

import itertools
import re
from collections.abc import Hashable, Iterable, Iterator
from dataclasses import dataclass, field, replace
from functools import partial
from typing import NamedTuple

from somart.core.errors import CONFLICT, FINAL, REQUIRE_FAILED, SomaError
from somart.core.policies.rights import CHECKER, call_as
from somart.core.txn.transaction import CURRENT

from ..frontend.lazy_dataclass import Frozen
from .actions import ActionGenerator
from .program_state import ENDLESS, Action, ModelWorld, State
from .progress import ExplorationMonitor
from .properties import Decided, StateProperty, decided_by
from .symmetry import id_swaps
from .trace_step import RESUMED, Script, TraceEvent

STATES_MAX = 1_000_000
"""Each state takes about 2 KB."""
STATE_COST = 30
"""The nominal microseconds that it takes to store and later load a state."""
QUERIED_MAX = 200
"""Read-only handlers are tried in only this many states, the first ones of a search."""
_KINDS = re.compile(r"\"[^\"]*\"|'[^']*'|-?[0-9.]+")
"""The literals that vary between messages about the same error."""
_REJECTED = "memory invariant violated"


@dataclass(eq=False, repr=False)
class SearchBudget:
    """The limits of a search: nominal seconds (see `WorkMeter`), states and depth.

    With no undecided property, the search looks for failing calls for at most `query_share`
    seconds, and stops after `quiet` calls that find nothing new. `thorough` gives it the full time
    instead.
    """

    seconds: float = 2.0
    query_share: float = 0.1
    quiet: int = 200
    states: int = STATES_MAX
    depth: int = 1_000
    pace: ExplorationMonitor = field(default_factory=ExplorationMonitor)
    thorough: bool = False


class ParentLink(NamedTuple):
    """The predecessor of a state and the step that led from it."""

    start: State
    event: TraceEvent


class Violation(Frozen):
    """A counterexample, or a witness of a reachability property, with its trace.

    `assumes` names the Python functions whose invented results it depends on. `difference` says
    why an ordinary node does not show it, if that is so.
    """

    prop: StateProperty
    why: str
    steps: tuple[TraceEvent, ...]
    assumes: tuple[str, ...] = ()
    difference: str = ""

    @property
    def is_decisive(self) -> bool:
        """Whether it decides its property, so that the search for it can end."""
        return not (self.needs_fault or self.assumes or self.difference)

    @property
    def has_invented_results(self) -> bool:
        """Whether a Python function returns an invented result in the trace."""
        return _has_invented_results(self.steps)

    @property
    def needs_fault(self) -> bool:
        """Whether the trace includes a loss of memory or a handler that does not end."""
        resumed = sum(step.description == RESUMED for step in self.steps)
        return sum(step.is_fault for step in self.steps) > resumed


class FailedCall(Frozen):
    """A call that violates an invariant (`rejected`) or fails with a program error."""

    rejected: bool
    error: SomaError
    steps: tuple[TraceEvent, ...]
    unknown: bool = False
    """Whether an argument is an id for which no slot has an entry."""

    @property
    def key(self) -> tuple[str, str, str, bool]:
        """A key that identifies the failure regardless of the call's arguments."""
        last, message = self.steps[-1], "" if self.rejected else _KINDS.sub("…", self.error.message)
        return last.cell, last.handler or last.description, message, self.unknown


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
    longest: int = 0
    """The length of the longest trace that was sampled."""
    dry: bool = False
    """Whether the frontier became empty, even if some states were skipped."""
    ids: tuple[str, ...] = ()
    sampled: bool = False
    """Whether other arguments, callers or outcomes are possible than those tried."""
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
        props: list[StateProperty],
        budget: SearchBudget,
        alike: frozenset[str] | None,
        quick: bool = False,
    ) -> None:
        """Set up a search. With `quick`, it expands one state of each shape only.

        `alike` holds the words of a program that is symmetric in its ids (see `symmetry`). None
        disables symmetry reduction.
        """
        self._world = world
        self._actions = actions
        self._open = list(props)
        self._budget = budget
        self._twins = id_swaps(world, actions.usual, alike) if alike is not None else ()
        self._parents: dict[State, ParentLink | None] = {}
        self._quick = quick or not (props or budget.thorough)
        self._shapes: set[Hashable] = set()
        self._inconclusive: set[str] = set()
        """The properties that a trace with invented results violates. Others may do so too."""
        self._unseen = False
        """Whether a call was aborted before its effect was known."""
        self._endless: set[str] = set()
        """Handlers that timed out. They are not called again, as each call would be as slow."""
        self._failed: set[tuple[str, str, str, bool]] = set()
        self._reported = 0
        """The call count when the last new failure was found."""
        self.found = SearchResult(ids=actions.usual, sampled=actions.sampled)
        self._queried = 0

    def run(self) -> SearchResult:
        """Search until the state space or the budget is exhausted.

        Once all properties are decided, continue briefly to look for failing calls.
        """
        found, begin = self.found, self._world.meter.seconds()
        self._reported = self._world.watchdog.begun
        start = self._actions.start()
        self._parents[start] = None
        self._judge(self._world.run(_noop, look=self._decided).found, ())
        level = [start]
        while level and found.depth < self._budget.depth:
            after: list[State] = []
            for state in level:
                reached = self._successors(state)
                after += filter(self._has_new_shape, reached) if self._quick else reached
                if self._should_stop(begin):
                    return found
            found.depth += 1
            found.sampled |= self._unseen or not self._actions.complete
            level = after
            found.states = len(self._parents)
        found.dry = not level
        found.whole = not (level or self._shapes or self._unseen) and self._actions.complete
        found.depth -= not level  # The last level found no new state.
        return found

    def _has_new_shape(self, state: State) -> bool:
        known = len(self._shapes)
        self._shapes.add(self._world.shape(state))
        return len(self._shapes) > known

    def _should_stop(self, begin: float) -> bool:
        """Return whether the budget is exhausted or there is no reason to continue."""
        budget, spent = self._budget, self._world.meter.seconds() - begin
        continues = budget.pace.continues(len(self._parents), self.found.depth)
        if not continues or len(self._parents) > budget.states:
            return True
        if self._open or budget.thorough:
            return spent > budget.seconds
        return (
            spent > budget.query_share or self._world.watchdog.begun - self._reported > budget.quiet
        )

    def _successors(self, state: State) -> Iterator[State]:
        """Yield the unvisited successors of `state`."""
        world = self._world
        world.load_state(state)
        for action in list(self._actions.all(state)):
            if action.happening.handler in self._endless:
                continue
            self.found.calls += 1
            known = world.recall(action.memory) if action.memory else None
            if known is None or not self._is_known(known):
                outcomes = world.stubs.each_script(partial(self._try_action, state, action))
                yield from (reached for reached in outcomes if reached is not None)
        self._run_queries(state)

    def _run_queries(self, state: State) -> None:
        """Try the read-only handlers. These calls do not count towards `SearchBudget.quiet`."""
        self._queried += 1
        before = self._world.watchdog.begun
        for action in self._actions.read_actions(state) if self._queried <= QUERIED_MAX else ():
            known = action.memory and self._world.recall(action.memory) is not None
            if not (known or action.happening.handler in self._endless):
                error, reported = self._world.perform(action).error, self._reported
                if error is not None:
                    self._record_error(state, action, error)
                if self._reported != reported:
                    before = self._reported
        self._reported += self._world.watchdog.begun - before

    def _try_action(self, state: State, action: Action, script: Script) -> State | None:
        world = self._world
        outcome = world.perform(action, script, self._check_state)
        if world.stubs.draws:
            self.found.guessed = True
            self._unseen |= any(draw.is_sample for draw in world.stubs.draws)
        if outcome.error is not None:
            self._record_error(state, action, outcome.error)
        reached = outcome.state
        if reached in self._parents or outcome.found is None:
            return None
        world.meter.work += STATE_COST
        self._parents[reached] = ParentLink(state, world.event_of(action))
        if outcome.found:
            self._judge(outcome.found, self.steps_to(reached))
        return reached

    def repeat(self, times: int, end: float) -> None:
        """Repeat each call `times` times from every visited state, until the nominal time `end`.

        This reaches limits, such as ten seats, that are too deep for an exhaustive search.
        """
        for state in list(self._parents):
            self._world.load_state(state)
            for action in list(self._actions.calls(state)):
                for series in self._actions.series(action):
                    if self._world.meter.seconds() > end or self._budget.pace.stopped:
                        return
                    if action.happening.handler not in self._endless:
                        self._follow(state, itertools.islice(series, times))

    def _follow(self, state: State, series: Iterable[Action]) -> None:
        """Run `series` from `state` for as long as each step changes the state."""
        steps = list(self.steps_to(state))
        for action in series:
            self._world.load_state(state)
            outcome = self._world.perform(action, (), self._decided)
            event = self._world.event_of(action)
            self.found.calls += 1
            if outcome.error is not None and _REJECTED in outcome.error.message:
                self._add_failure(FailedCall(True, outcome.error, (*steps, event)))
            if outcome.state == state:
                return
            state = outcome.state
            steps.append(event)
            self._judge(outcome.found, tuple(steps))

    # --- Properties -------------------------------------------------------------------------------

    def _check_state(self, state: State) -> Decided | None:
        """Return the properties that a new state decides, or None if it was already visited."""
        return None if self._is_known(state) else self._decided(state)

    def _is_known(self, state: State) -> bool:
        """Return whether `state` or a symmetric state has been visited."""
        parents = self._parents
        return state in parents or any(twin.of(state) in parents for twin in self._twins)

    def _decided(self, state: State) -> Decided:
        if not self._open:
            return []
        # This runs in the transaction of a call, whose policies would hide rows from the rules.
        check = partial(decided_by, self._world, state, self._actions.ids(state), self._open)
        decided: Decided = call_as(CHECKER, CURRENT.get().cause, check)
        return decided

    def _judge(self, found: Decided, steps: tuple[TraceEvent, ...]) -> None:
        for prop, why in found:
            violation = Violation(prop, why, steps)
            if not violation.has_invented_results:
                self._open.remove(prop)
            elif prop.name in self._inconclusive:
                continue
            self._inconclusive.add(prop.name)
            self.found.broken.append(violation)

    # --- Failing calls ----------------------------------------------------------------------------

    def _record_error(self, state: State, action: Action, error: SomaError) -> None:
        self._unseen |= error.kind == FINAL or error.message == ENDLESS
        if error.message == ENDLESS:
            self._endless.add(action.happening.handler)
        failure = failure_of(self._actions, state, self._world.event_of(action), error)
        if failure is not None and failure.key not in self._failed:
            self._add_failure(replace(failure, steps=(*self.steps_to(state), *failure.steps)))

    def _add_failure(self, failing: FailedCall) -> None:
        if failing.key not in self._failed and not _has_invented_results(failing.steps):
            self._failed.add(failing.key)
            self._reported = self._world.watchdog.begun
            self.found.failing.append(failing)

    # --- Traces -----------------------------------------------------------------------------------

    def steps_to(self, state: State) -> tuple[TraceEvent, ...]:
        """Return the shortest trace to a visited state."""
        steps = []
        while (link := self._parents[state]) is not None:
            steps.append(link.event)
            state = link.start
        return tuple(reversed(steps))


def failure_of(
    actions: ActionGenerator, state: State, event: TraceEvent, error: SomaError
) -> FailedCall | None:
    """Return the failure that the error of a step in `state` is, or None if it is no bug."""
    rejected = _REJECTED in error.message
    if not rejected and (event.draws or _is_rejection(error)):
        return None
    present = actions.world.keys(state, machines=False)
    entry = actions.entry_point_of(event)
    ids = [arg for arg in event.args if arg in actions.usual] + (
        entry.ids_among(event.args) if entry else []
    )
    unknown = not rejected and error.message != ENDLESS and any(one not in present for one in ids)
    return FailedCall(rejected, error, (event,), unknown)


def _has_invented_results(steps: Iterable[TraceEvent]) -> bool:
    return any(draw.is_invented for step in steps for draw in step.draws)


def _is_rejection(error: SomaError) -> bool:
    """Return whether the program or input validation rejected the call, which is not a bug."""
    if error.kind in (REQUIRE_FAILED, FINAL, CONFLICT) or error.status is not None:
        return True
    return "require failed: " in error.message


def _noop(*_: object) -> None:
    return

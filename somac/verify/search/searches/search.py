"""Breadth-first search of a program's state space.

Calls are transactions, so sequences of calls cover everything that concurrent clients can do on one
node. Breadth-first order makes each counterexample a shortest one.

Invariant: `_parents` has each visited state, with the last step of a shortest trace to it. A state
is not visited if a symmetric one has been.
"""

import itertools
import re
from collections.abc import Callable, Hashable, Iterable, Iterator
from dataclasses import dataclass, field, replace
from functools import partial
from typing import NamedTuple

from somart.core.base.lazy_dataclass import Frozen
from somart.core.errors import CONFLICT, FINAL, REQUIRE_FAILED, SomaError
from somart.core.policies.rights import CHECKER, call_as
from somart.core.txn.transaction import CURRENT

from ..model.actions import ActionGenerator
from ..model.program_state import Action, CallTimedOut, ModelWorld, State
from ..model.properties import Decided, StateProperty, decided_by
from ..model.search_budget import SearchBudget
from ..model.trace_step import Script, TraceEvent
from .symmetry import id_swaps

STATE_COST = 30
"""The nominal microseconds that it takes to store and later load a state."""
QUERIED_MAX = 200
"""Read-only handlers are tried in only this many states, the first ones of a search."""
_LITERALS = re.compile(r"\"[^\"]*\"|'[^']*'|-?[0-9.]+")
"""The literals that vary between messages about the same error."""


class ParentLink(NamedTuple):
    """The predecessor of a state and the step that led from it."""

    start: State
    event: TraceEvent


class Violation(Frozen):
    """A counterexample, or a witness of a reachability property, with its trace.

    `assumes` names the Python functions whose invented results it depends on. `assumed_user` has
    roles or claims that a login may not give. `difference` says why an ordinary node does not show
    it, if that is so.
    """

    prop: StateProperty
    reason: str
    steps: tuple[TraceEvent, ...]
    assumes: tuple[str, ...] = ()
    difference: str = ""
    assumed_user: str = ""

    @property
    def is_decisive(self) -> bool:
        """Whether it decides its property, so that the search for it can end."""
        return not (self.needs_fault or self.assumes or self.assumed_user or self.difference)

    @property
    def has_invented_results(self) -> bool:
        """Whether a Python function returns an invented result in the trace."""
        return _has_invented_results(self.steps)

    @property
    def needs_fault(self) -> bool:
        """Whether the trace includes a loss of memory or a handler that does not end."""
        # An interrupted `each` that is resumed later is not a fault.
        resumed = sum(step.kind == "resumption" for step in self.steps)
        return sum(step.is_fault for step in self.steps) > resumed


class FailedCall(Frozen):
    """A call that violates a memory invariant, or fails with a runtime error."""

    violates_invariant: bool
    error: SomaError
    steps: tuple[TraceEvent, ...]
    has_unknown_id: bool = False
    """Whether an argument is an id for which no slot has an entry."""

    @property
    def site(self) -> tuple[str, str, str]:
        """The cell, the handler and the message without its literals."""
        last = self.steps[-1]
        message = "" if self.violates_invariant else _LITERALS.sub("…", self.error.message)
        return last.cell, last.handler or last.description, message

    @property
    def key(self) -> tuple[str, str, str, bool]:
        """A key that identifies the failure regardless of the call's arguments."""
        return *self.site, self.has_unknown_id


@dataclass(eq=False, repr=False)
class SearchResult:
    """The result of a search.

    `depth` is the number of steps explored exhaustively, and `states` the number of states that
    they reach. `is_complete` means that this is the entire state space.
    """

    violations: list[Violation] = field(default_factory=list)
    failing: list[FailedCall] = field(default_factory=list)
    depth: int = 0
    states: int = 1
    is_complete: bool = False
    calls: int = 0
    longest: int = 0
    """The length of the longest trace that was sampled."""
    is_frontier_empty: bool = False
    """Whether the frontier became empty, even if some states were skipped."""
    ids: tuple[str, ...] = ()
    sampled: bool = False
    """Whether other arguments, callers or outcomes are possible than those tried."""
    has_draws: bool = False
    """Whether handlers used server responses or random numbers."""


OnViolations = Callable[[list[Violation]], None]
"""Gets the violations of a search so far, between its steps, and may replace the new ones."""


class StateSearch:
    """One search of a program's state space."""

    def __init__(
        self,
        world: ModelWorld,
        actions: ActionGenerator,
        props: list[StateProperty],
        budget: SearchBudget,
        source_words: frozenset[str] | None,
        on_violations: OnViolations = lambda _: None,
        quick: bool = False,
    ) -> None:
        """Set up a search. With `quick`, it expands only one state of each shape.

        `source_words` are the words of a program that is symmetric in its ids (see `symmetry`).
        None disables symmetry reduction.
        """
        self._world = world
        self._actions = actions
        self._undecided = list(props)
        self._budget = budget
        self._on_violations = on_violations
        self._end = 0.0
        self._is_cut_short = False
        """Whether the budget has ended among the successors of one state."""
        self._swaps = (
            id_swaps(world, actions.default_ids, source_words) if source_words is not None else ()
        )
        self._parents: dict[State, ParentLink | None] = {}
        self._quick = quick or not (props or budget.is_deep)
        self._shapes: set[Hashable] = set()
        self._inconclusive: set[str] = set()
        """The properties that a trace with invented results violates. Others may do so too."""
        self._has_missed_states = False
        """Whether a call was aborted before its effect was known, or its outcomes were sampled."""
        self._timed_out_handlers: set[str] = set()
        """Handlers that timed out. They are not called again, as each call would be as slow."""
        self._failed: set[tuple[str, str, str, bool]] = set()
        self._calls_at_last_failure = 0
        """The call count when the last new failure was found."""
        self.result = SearchResult(ids=actions.default_ids, sampled=actions.sampled)
        self._queried = 0

    def run(self) -> SearchResult:
        """Search until the state space or the budget is exhausted.

        Once all properties are decided, continue briefly to look for failing calls.
        """
        result = self.result
        begin = self._world.meter.seconds()
        self._end = begin + self._budget.seconds
        self._calls_at_last_failure = self._world.watchdog.begun
        start = self._actions.start()
        self._parents[start] = None
        self._record_violations(self._world.run(_noop, inspect=self._decided).inspection, ())
        level = [start]
        while level and result.depth < self._budget.depth:
            next_level: list[State] = []
            for state in level:
                reached = self._successors(state)
                next_level += filter(self._has_new_shape, reached) if self._quick else reached
                self._on_violations(result.violations)
                if self._should_stop(begin):
                    return result
            result.depth += 1
            result.sampled |= self._has_missed_states or not self._actions.complete
            level = next_level
            result.states = len(self._parents)
        result.is_frontier_empty = not level
        result.is_complete = (
            not (level or self._shapes or self._has_missed_states) and self._actions.complete
        )
        if not level:  # The last level has found no new state.
            result.depth -= 1
        return result

    def _has_new_shape(self, state: State) -> bool:
        """Record the abstraction of `state`, and return whether no earlier state had it."""
        known = len(self._shapes)
        self._shapes.add(self._world.shape(state))
        return len(self._shapes) > known

    def _should_stop(self, begin: float) -> bool:
        """Return whether the budget is exhausted or there is no reason to continue."""
        budget = self._budget
        spent = self._world.meter.seconds() - begin
        continues = budget.monitor.continues(len(self._parents), self.result.depth)
        if not continues or len(self._parents) > budget.states:
            return True
        if self._undecided or budget.is_deep:
            return self._is_cut_short or spent > budget.seconds
        return (
            self._is_cut_short
            or spent > budget.query_share
            or self._world.watchdog.begun - self._calls_at_last_failure > budget.quiet
        )

    def _successors(self, state: State) -> Iterator[State]:
        """Yield the unvisited successors of `state`."""
        world = self._world
        world.load_state(state)
        for action in list(self._actions.all(state)):
            if action.event.handler in self._timed_out_handlers:
                continue
            # One state of a large program has thousands of actions.
            if self._undecided and world.meter.seconds() > self._end:
                self._is_cut_short = True
                return
            self.result.calls += 1
            memoized = world.memoized_successor(action.memo) if action.memo else None
            # The call need not run if it is known to lead to a visited state.
            if memoized is None or not self._is_known(memoized):
                outcomes = world.stubs.each_script(partial(self._try_action, state, action))
                yield from (reached for reached in outcomes if reached is not None)
        self._run_queries(state)

    def _run_queries(self, state: State) -> None:
        """Try the read-only handlers. These calls do not count towards `SearchBudget.quiet`."""
        self._queried += 1
        if self._queried > QUERIED_MAX:
            return
        uncounted_from = self._world.watchdog.begun
        for action in self._actions.read_actions(state):
            is_memoized = action.memo and self._world.memoized_successor(action.memo) is not None
            if is_memoized or action.event.handler in self._timed_out_handlers:
                continue
            last_failure = self._calls_at_last_failure
            error = self._world.perform(action).error
            if error is not None:
                self._record_error(state, action, error)
            # A new failure restarts the count.
            if self._calls_at_last_failure != last_failure:
                uncounted_from = self._calls_at_last_failure
        self._calls_at_last_failure += self._world.watchdog.begun - uncounted_from

    def _try_action(self, state: State, action: Action, script: Script) -> State | None:
        """Run an action with one script. Return the next state if it is new, or else None."""
        world = self._world
        outcome = world.perform(action, script, self._check_state)
        if world.stubs.draws:
            self.result.has_draws = True
            self._has_missed_states |= any(draw.is_sample for draw in world.stubs.draws)
        if outcome.error is not None:
            self._record_error(state, action, outcome.error)
        reached = outcome.state
        # There is no inspection after an error, or if a symmetric state has been visited.
        if reached in self._parents or outcome.inspection is None:
            return None
        world.meter.work += STATE_COST
        self._parents[reached] = ParentLink(state, world.event_of(action))
        if outcome.inspection:
            self._record_violations(outcome.inspection, self.steps_to(reached))
        return reached

    def repeat(self, times: int, end: float) -> None:
        """Repeat each call `times` times from every visited state, until the nominal time `end`.

        This reaches limits, such as ten seats, that are too deep for an exhaustive search.
        """
        for state in list(self._parents):
            self._world.load_state(state)
            for action in list(self._actions.calls(state)):
                for series in self._actions.series(action):
                    if self._world.meter.seconds() > end or self._budget.monitor.stopped:
                        return
                    if action.event.handler not in self._timed_out_handlers:
                        self._follow(state, itertools.islice(series, times))
                        self._on_violations(self.result.violations)

    def _follow(self, state: State, series: Iterable[Action]) -> None:
        """Run `series` from `state` for as long as each step changes the state."""
        steps = list(self.steps_to(state))
        for action in series:
            self._world.load_state(state)
            outcome = self._world.perform(action, (), self._decided)
            event = self._world.event_of(action)
            self.result.calls += 1
            if outcome.error is not None and outcome.error.failed_check == "invariant":
                self._add_failure(FailedCall(True, outcome.error, (*steps, event)))
            if outcome.state == state:
                return
            state = outcome.state
            steps.append(event)
            self._record_violations(outcome.inspection, tuple(steps))

    # --- Properties -------------------------------------------------------------------------------

    def _check_state(self, state: State) -> Decided | None:
        """Return the properties that a new state decides, or None if it was already visited."""
        return None if self._is_known(state) else self._decided(state)

    def _is_known(self, state: State) -> bool:
        """Return whether `state` or a symmetric state has been visited."""
        parents = self._parents
        return state in parents or any(swap.of(state) in parents for swap in self._swaps)

    def _decided(self, state: State) -> Decided:
        """Return the undecided properties that `state` decides."""
        if not self._undecided:
            return []
        # This runs in the transaction of a call, whose policies would hide rows from the rules.
        check = partial(decided_by, self._world, state, self._actions.ids(state), self._undecided)
        decided: Decided = call_as(CHECKER, CURRENT.get().cause, check)
        return decided

    def _record_violations(self, decided: Decided, steps: tuple[TraceEvent, ...]) -> None:
        """Record the violations at the end of `steps`.

        One with invented Python results leaves its property undecided, and is recorded only once.
        """
        for prop, reason in decided:
            violation = Violation(prop, reason, steps)
            if not violation.has_invented_results:
                self._undecided.remove(prop)
            elif prop.name in self._inconclusive:
                continue
            self._inconclusive.add(prop.name)
            self.result.violations.append(violation)

    # --- Failing calls ----------------------------------------------------------------------------

    def _record_error(self, state: State, action: Action, error: SomaError) -> None:
        """Note whether an error leaves the search incomplete, and record it if it is a new bug."""
        self._world.note_reachable_error(error)
        self._has_missed_states |= error.kind == FINAL or isinstance(error, CallTimedOut)
        if isinstance(error, CallTimedOut):
            self._timed_out_handlers.add(action.event.handler)
        failure = failure_of(self._actions, state, self._world.event_of(action), error)
        if failure is not None and failure.key not in self._failed:
            self._add_failure(replace(failure, steps=(*self.steps_to(state), *failure.steps)))

    def _add_failure(self, failing: FailedCall) -> None:
        """Record a failure, unless it is known already or needs invented Python results."""
        if failing.key not in self._failed and not _has_invented_results(failing.steps):
            self._failed.add(failing.key)
            self._calls_at_last_failure = self._world.watchdog.begun
            self.result.failing.append(failing)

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
    """Return the error of a step in `state` as a failure, or None if it is not a bug.

    A rejection is not a bug, nor is an error that may come from a stubbed outcome.
    """
    violates_invariant = error.failed_check == "invariant"
    if not violates_invariant and (event.draws or _is_rejection(error)):
        return None
    present = actions.world.keys(state, machines=False)
    entry = actions.entry_point_of(event)
    ids: list[object] = [arg for arg in event.args if arg in actions.default_ids]
    if entry:
        ids += entry.ids_among(event.args)
    has_unknown_id = (
        not violates_invariant
        and not isinstance(error, CallTimedOut)
        and any(id_ not in present for id_ in ids)
    )
    return FailedCall(violates_invariant, error, (event,), has_unknown_id)


def _has_invented_results(steps: Iterable[TraceEvent]) -> bool:
    return any(draw.is_invented for step in steps for draw in step.draws)


def _is_rejection(error: SomaError) -> bool:
    """Return whether the program or input validation rejected the call, which is not a bug."""
    if error.kind in (REQUIRE_FAILED, FINAL, CONFLICT) or error.status is not None:
        return True
    return error.failed_check is not None  # within a `delegate`


def _noop(*_: object) -> None:
    return

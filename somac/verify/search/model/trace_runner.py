"""Step-by-step execution of traces on a model of one node or of two."""

from collections.abc import Hashable, Iterable, Iterator, Sequence
from copy import copy
from functools import partial
from typing import Any, NamedTuple, Self

from somart.core.errors import SomaError

from .actions import ActionGenerator
from .program_state import Action, ActionResult, State
from .properties import Decided, StateProperty, decided_by
from .trace_step import TEST_DATA, Script, TraceEvent, parse_call

BRANCHES_MAX = 2_000
"""Maximum number of states that a replay follows, if its steps leave outcomes open."""
CHECKED_MAX = 100_000
"""Maximum number of states whose verdicts are cached."""
CALLS_MAX = 10_000
"""Maximum number of calls whose steps are kept."""
RECALL_COST = 15
"""The nominal microseconds that it takes to recall one."""
Trace = tuple[TraceEvent, ...]


class Step(NamedTuple):
    """A step that was taken, the model's state after it, and its error if it was rolled back."""

    state: Any
    event: TraceEvent
    error: SomaError | None = None
    node: int = 0


class NodeModel:
    """One node that runs the program, and the properties to check on it."""

    nodes: Sequence[str] = ("",)

    def __init__(self, actions: ActionGenerator, props: Sequence[StateProperty]) -> None:
        self.world = actions.world
        self.actions = actions
        self.props = list(props)
        """The undecided properties. A search may remove some, but not add any."""
        self.checked: dict[State, Decided] = {}
        self._calls: dict[Hashable, tuple[Step, dict[int, Any]]] = {}
        self.start: Any = self._started()

    def only_for(self, prop: StateProperty) -> Self:
        """Return a view of this model that checks no other property."""
        view = copy(self)
        view.props, view.checked = [prop], {}
        return view

    def _started(self) -> Any:
        return self.actions.start()

    def facts(self, state: Any, node: int) -> State:
        """Return the memory of a node."""
        facts: State = state
        return facts

    def events(self, state: Any, node: int) -> list[Action]:
        """Return the actions that a node can take without a client."""
        self.world.load_state(state)
        return list(self.actions.events(state))

    def deliveries(self, state: Any, node: int) -> list[Action]:
        """Return the actions in which a node receives another's writes, oldest first."""
        return []

    def step(self, state: Any, node: int, action: Action, script: Script = ()) -> Step:
        """Take an action on a node."""
        self.world.load_state(state)
        self.world.guard_log.guards.clear()
        result = self.world.perform(action, script)
        return Step(result.state, self.world.event_of(action), result.error)

    def decided(self, state: Any, node: int = 0) -> Decided:
        """Return the undecided properties that `state` decides, starting with `node`."""
        decided = self.checked.get(state)
        if decided is None:
            world = self.world
            ids = self.actions.ids(state)
            if len(self.checked) > CHECKED_MAX:
                self.checked.clear()
            world.load_state(state)
            world.stubs.begin()
            check = partial(decided_by, world, ids=ids, props=self.props)
            result = world.run(lambda: None, (), check)
            decided = self.checked[state] = result.inspection or []
        # A cached result may have properties that have been decided since.
        return [(prop, reason) for prop, reason in decided if prop in self.props]

    # --- Replay -----------------------------------------------------------------------------------

    def outcomes(
        self, state: Any, node: int, action: Action, every: bool = False
    ) -> Iterator[Step]:
        """Yield the step for each combination of outcomes of an action."""
        return self.world.stubs.each_script(partial(self.step, state, node, action), every)

    def repeat(self, state: Any, event: TraceEvent) -> Step | None:
        """Take the step `event` with the same outcomes, or return None if it is not enabled."""
        if event.is_test_data:
            return self._load_test_data(state, event)
        node = self.nodes.index(event.node) if event.node else 0
        if event.handler:
            return self._call(state, node, event)
        enabled = self.events(state, node)
        if event.wait:  # Without an earlier step, the next timer may be due at another time.
            matching = [action for action in enabled if action.event.wait]
            matching.sort(key=lambda action: abs(action.event.wait - event.wait))
        else:
            key = event.description, event.stopped
            matching = [
                action
                for action in enabled
                if (action.event.description, action.event.stopped) == key
            ]
            matching.sort(key=lambda action: action.event.args != event.args)
        return self.step(state, node, matching[0], event.script) if matching else None

    def _call(self, state: Any, node: int, event: TraceEvent) -> Step | None:
        """Make a call, or recall its step. Tests and edited traces often begin alike."""
        world = self.world
        # A plan for a replay needs more than the step, and so do the other replicas.
        may_recall = world.work_log is None and len(self.nodes) == 1
        key = state, event.call_key
        if may_recall and key in self._calls:
            world.meter.work += RECALL_COST
            step, guards = self._calls[key]
            world.guard_log.guards = guards.copy()
            return step
        action = self.actions.call_of(event)
        if action is None:
            return None
        step = self.step(state, node, action, event.script)
        if len(self._calls) > CALLS_MAX:
            self._calls.clear()
        if may_recall:
            self._calls[key] = step, world.guard_log.guards.copy()
        return step

    def _load_test_data(self, state: Any, event: TraceEvent) -> Step | None:
        """Go from the initial state to one of a test. Return None in any other state."""
        stored = self.world.test_states.get(event.description)
        if stored is None or state != self.start:
            return None
        return self.step(state, 0, Action(event, lambda _: ActionResult(stored)))

    def replay(self, prop: StateProperty, titles: Iterable[str]) -> str:
        """Return why `prop` is violated after the steps with these titles, or "" if it holds.

        All outcomes of requests are tried. A step that the program rejects changes nothing, and
        neither does a job or timer that a fix has prevented. Raises ValueError for a call that
        clients cannot make, or the data of an unknown test.
        """
        reached = {self.start: 0}
        for title in titles:
            steps = [*self._steps_titled(state, title) for state in reached]
            if not steps and (parse_call(title) or title.startswith(TEST_DATA)):
                raise ValueError(f"this step is not enabled: {title}")
            reached = {step.state: step.node for step in steps[:BRANCHES_MAX]} or reached
        verdicts = (self.decided(state, node) for state, node in reached.items())
        reasons = [
            reason for decided in verdicts for violated, reason in decided if violated is prop
        ]
        if prop.is_goal:
            return "" if reasons else "not yet"
        return next(iter(reasons), "")

    def _steps_titled(self, state: Any, title: str) -> Iterator[Step]:
        """Yield a step for each outcome of each enabled action with a title."""
        if step := self._load_test_data(state, TraceEvent(title, kind="test data")):
            yield step
        for node, action in self.actions_titled(state, title):
            yield from self.outcomes(state, node, action, every=True)

    def actions_titled(self, state: Any, title: str) -> Iterator[tuple[int, Action]]:
        """Yield the enabled actions that have a title, each with its node."""
        call = parse_call(title)
        named = None if call is None else self.actions.call_of(call, or_query=True)
        for node in range(len(self.nodes)):
            actions = [named] if named else self.events(state, node)
            for action in actions:
                if self.located(action.event, node).title == title:
                    yield node, action

    def located(self, event: TraceEvent, node: int) -> TraceEvent:
        """Return `event` as it is reported for a node."""
        return event

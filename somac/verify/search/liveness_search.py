"""Searches for calls after which an entity never reaches a goal (design/verifier.md).

The search is breadth-first and follows a single entity. A counterexample ends either *at rest*, in
a state that no job or timer will change, or in a cycle (a lasso) that restores all data, such as
`failed -> retrying -> failed`.
"""

from collections import deque
from collections.abc import Callable, Collection, Hashable, Iterable, Iterator
from contextlib import closing, contextmanager
from itertools import islice
from typing import Any, NamedTuple

from somart.core.errors import FINAL
from somart.core.txn.outbox.job_outbox import decode_job
from somart.core.values.slot_keys import unescaped

from ...frontend.catalogue.builtins import Effect
from ...frontend.program import Program
from ...manifest import Manifest
from ...resolve.code.effects import effects_of
from .counterexamples.confirmation import Confirmation
from .explorer import ProgramExplorer
from .model.input_values import ValueGenerator
from .model.program_state import Action, CallTimedOut, State
from .model.timer_actions import FAR_FUTURE
from .model.trace_runner import BRANCHES_MAX, NodeModel, Step, Trace
from .searches.search_schedule import ONE_NODE

STEPS_MAX = 1_500
"""The number of steps that one search takes."""
REPLAYS_MAX = 8
"""The number of its counterexamples that are tried on an ordinary node."""
ROWS_MAX = 60
"""States with more rows and jobs, as after a large fan-out, are not followed."""


class LivenessTarget(NamedTuple):
    """An entity must reach one of `goals` once it is in `start` or, without one, in any state.

    It is sought at rest in one of `suspects` and, with `loops`, on a cycle.
    """

    goals: Collection[str]
    start: str
    suspects: Collection[str]
    loops: bool


class LivenessCounterexample(NamedTuple):
    """After `trace`, an entity stays in `state`, or the steps from `loop` on can repeat forever."""

    entity: str
    state: str
    trace: Trace
    loop: int | None = None


class _Path(NamedTuple):
    """A trace with the `states` along it, and the `entity` that it has created, if any.

    `since` is the index of the state from which the entity must reach a goal, or None while it need
    not. `moved` is the index of the state after its last transition.
    """

    states: tuple[State, ...]
    trace: Trace = ()
    entity: str | None = None
    since: int | None = None
    moved: int = 0


@contextmanager
def liveness_search(
    program: Program, manifest: Manifest, cell: str, machine: str
) -> Iterator[LivenessSearch]:
    """Yield the search for one machine of a program, which runs on private memory."""
    effects = effects_of(program)
    bodies = [body for body in effects.graph.bodies if not body.is_test]
    reads_clock = any(True for _ in effects.in_bodies(bodies, Effect.CLOCK))
    with (
        closing(ProgramExplorer(program, manifest)) as explorer,
        explorer.model(ONE_NODE, (), ValueGenerator(explorer.hints, False, 1)) as model,
    ):
        yield LivenessSearch(
            model, cell, machine, reads_clock, Confirmation(program, manifest, model)
        )


class LivenessSearch:
    """Breadth-first searches that follow one entity of a machine.

    If the program `reads_clock`, a step that does nothing now may do something at another time.
    """

    def __init__(
        self, model: NodeModel, cell: str, machine: str, reads_clock: bool, runtime: Confirmation
    ) -> None:
        self._runtime = runtime
        self._model = model
        self._world = model.world
        self._reads_clock = reads_clock
        cells = (owner for owner in model.world.app.cells.values() if owner.soma_name == cell)
        bound = (*owner.soma_bound for owner in cells)
        if not (named := [candidate for candidate in bound if candidate.decl.name == machine]):
            raise ValueError(f"cell '{cell}' has no state machine '{machine}'")
        self._machine = named[0]
        self._entered: list[str] = []
        self._budget = STEPS_MAX
        self._record_transitions(self._machine)

    def _record_transitions(self, machine: Any) -> None:
        """Note each state that is entered, because a handler may pass through a goal."""
        store: Callable[[dict[str, str]], None] = machine._store

        def recording(names: dict[str, str]) -> None:
            self._entered.append(names["_to"])
            store(names)

        machine._store = recording

    def find(self, target: LivenessTarget) -> LivenessCounterexample | None:
        """Return a shortest counterexample within the budget that an ordinary node shows too."""
        return next(filter(self._is_confirmed, islice(self._candidates(target), REPLAYS_MAX)), None)

    def _is_confirmed(self, example: LivenessCounterexample) -> bool:
        """Return whether an ordinary node shows a counterexample too."""
        entity, state, trace, loop = example
        if loop is not None:  # Go around the cycle a second time.
            trace += trace[loop:]
        table = self._machine.table.name
        return not self._runtime.of_stuck_entity(trace, table, entity, state, loop is None)

    def _candidates(self, target: LivenessTarget) -> Iterator[LivenessCounterexample]:
        """Yield unconfirmed counterexamples, shortest first, until the budget is spent."""
        queue = deque([_Path((self._model.start,))])
        seen = set[Hashable]()
        self._budget = STEPS_MAX
        while queue and self._budget > 0:
            before = queue.popleft()
            for step in self._steps(before.states[-1], with_calls=True):
                path = self._extended(before, step, target)
                if self._budget <= 0:
                    return
                if path is None or len(step.state) > ROWS_MAX:
                    continue
                needs_goal = path.entity is not None and path.since is not None
                entity = path.entity or ""
                state = self._entities(step.state).get(entity, "")
                if needs_goal and target.loops and (loop := self._loop(path)) is not None:
                    yield LivenessCounterexample(entity, state, path.trace, loop)
                # A shape abstracts jobs and timeouts away, so compare those exactly.
                pending = step.state - self._without(step.state, "#since", "#outbox")
                if (key := (self._world.shape(step.state), pending, needs_goal)) in seen:
                    continue
                seen.add(key)
                if needs_goal and state in target.suspects and self._is_at_rest(step.state, state):
                    yield LivenessCounterexample(entity, state, path.trace)
                queue.append(path)

    def replay(self, target: LivenessTarget, titles: Iterable[str], is_final: bool) -> bool:
        """Return whether the steps with these titles are a counterexample for some outcomes.

        An entity that a call can advance is not stuck, unless its state `is_final`.
        """
        paths = [_Path((self._model.start,))]
        for title in titles:
            longer = [*self._followed(path, title, target) for path in paths]
            paths = longer[:BRANCHES_MAX]
        if target.loops:
            return any(self._loop(path) is not None for path in paths)
        return any(
            name in target.suspects
            and self._is_at_rest(state, name)
            and (is_final or not self._can_be_advanced(state, entity, name))
            for state in {path.states[-1] for path in paths if path.since is not None}
            for entity, name in self._entities(state).items()
        )

    def _followed(self, path: _Path, title: str, target: LivenessTarget) -> Iterator[_Path]:
        """Yield `path` extended by each outcome of the step with a title."""
        actions = [action for _, action in self._model.actions_titled(path.states[-1], title)]
        steps = self._outcomes(path.states[-1], actions)
        return filter(None, (self._extended(path, step, target) for step in steps))

    def _can_be_advanced(self, state: State, entity: str, name: str) -> bool:
        """Return whether some step moves `entity` out of its machine state `name`."""
        steps = self._steps(state, with_calls=True)
        return any(self._entities(step.state).get(entity, name) != name for step in steps)

    def _steps(self, state: State, with_calls: bool) -> Iterator[Step]:
        """Yield the steps from `state`: jobs, timers, waits and, `with_calls`, client calls."""
        model = self._model
        actions = model.events(state, 0)
        actions = [action for action in actions if not action.event.is_restart]
        return self._outcomes(
            state, [*actions, *(model.actions.calls(state) if with_calls else ())]
        )

    def _outcomes(self, state: State, actions: Iterable[Action]) -> Iterator[Step]:
        """Yield a step for each outcome of each action, with its transitions in `_entered`."""
        model = self._model
        for action in actions:
            if action.event.stopped:
                continue

            def take(script: tuple[int, ...], action: Any = action) -> Step:
                self._entered.clear()
                step = model.step(state, 0, action, script)
                is_endless = isinstance(step.error, CallTimedOut)
                # A call that times out ends the search, and a large state costs more.
                self._budget -= STEPS_MAX if is_endless else 1 + len(step.state) // ROWS_MAX
                return step

            # The caller takes other steps in between, which replace the draws and transitions.
            outcomes = [(step, [*self._entered]) for step in self._world.stubs.each_script(take)]
            for step, entered in outcomes:
                self._entered[:] = entered
                yield step

    def _extended(self, path: _Path, step: Step, target: LivenessTarget) -> _Path | None:
        """Return a path with one more step, unless that cannot be part of a counterexample."""
        entities = self._entities(step.state)
        index = len(path.states)
        if step.error or len(entities) > 1 or any(draw.is_invented for draw in step.event.draws):
            return None
        entity, state = next(iter(entities.items()), (None, ""))
        since = path.since
        if any(entered in target.goals for entered in self._entered):
            # Without a `start`, one goal satisfies the property for good.
            if not target.start:
                return None
            since = None
        elif since is None and entity is not None and target.start in ("", state):
            since = index
        moved = index if self._entered and step.state != path.states[-1] else path.moved
        return _Path((*path.states, step.state), (*path.trace, step.event), entity, since, moved)

    def _entities(self, state: State) -> dict[str, str]:
        """Return the machine state of each entity."""
        facts = map(self._world.facts.__getitem__, state)
        machine = self._machine
        rows = (fact for fact in facts if fact.table is machine.table)
        return {unescaped(row.key): machine.decl.state_of(row.entry) for row in rows}

    def _jobs(self, state: State) -> tuple[str, ...]:
        """Return comparable descriptions of the pending jobs, without their keys and times."""
        facts = map(self._world.facts.__getitem__, state)
        jobs = (
            decode_job(fact.entry.value) for fact in facts if fact.table.name.endswith(".#outbox")
        )
        return tuple(
            sorted(repr((job.runs, job.args, job.told)) for job in jobs if not job.stopped)
        )

    def _without(self, state: State, *suffixes: str) -> State:
        """Return the facts of `state` outside the tables whose names end in one of `suffixes`."""
        facts = self._world.facts
        return frozenset(
            number for number in state if not facts[number].table.name.endswith(suffixes)
        )

    def _data(self, state: State) -> set[Hashable]:
        """Return the rows and states, without the times at which they were written."""
        data = self._without(state, "#clock", "#since", "#outbox", "#names")
        rows = map(self._world.facts.__getitem__, data)
        return {(table.name, key, repr(entry.value), entry.expires) for table, key, entry in rows}

    def _is_at_rest(self, state: State, name: str) -> bool:
        """Return whether no job or timer will ever change `state`, whose entity is in state `name`.

        The result is False whenever the search cannot be sure.
        """
        decl = self._machine.decl
        if not any(transition.source in (name, "*") for transition in decl.arrows):
            return True
        self._world.load_state(state)
        for moment in (state, self._world.state_at(self._world.now + FAR_FUTURE)):
            for step in self._steps(moment, with_calls=False):
                if step.event.wait:
                    continue
                is_aborted = step.error and (
                    step.error.kind == FINAL or isinstance(step.error, CallTimedOut)
                )
                has_changed = self._without(step.state ^ moment, "#clock")
                if self._reads_clock or step.event.draws or is_aborted or has_changed:
                    return False
        return True

    def _loop(self, path: _Path) -> int | None:
        """Return the index of an earlier state with the same data and jobs as the last, or None.

        The last step must be a transition. A cycle during which some job stays pending does not
        count, because that job would run eventually.
        """
        last = path.states[-1]
        if path.since is None or self._reads_clock or path.moved < len(path.trace):
            return None
        for index in range(path.since, path.moved):
            differs = self._data(path.states[index]) != self._data(last)
            jobs = [self._jobs(state) for state in path.states[index:]]
            if not differs and jobs[0] == jobs[-1] and not set(jobs[0]).intersection(*jobs):
                return index
        return None

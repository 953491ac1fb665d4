"""Searches for calls after which an entity never reaches a goal (design/liveness.md)."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Collection, Hashable, Iterable, Iterator
from contextlib import closing, contextmanager
from itertools import islice
from typing import Any, NamedTuple

from somart.core.errors import FINAL
from somart.core.txn.job_outbox import decode_job
from somart.core.values.slot_keys import unescaped

from ..frontend.builtins import Effect
from ..frontend.program import Program
from ..manifest import Manifest
from ..resolve.effects import effects_of
from .confirmation import Confirmation
from .explorer import ProgramExplorer
from .input_values import ValueGenerator
from .program_state import ENDLESS, Action, State
from .search_schedule import ALONE
from .timer_actions import FAR_FUTURE
from .trace_runner import BRANCHES_MAX, NodeModel, Step, Trace

STEPS_MAX = 1_500
"""The number of steps that one search takes."""
REPLAYS_MAX = 8
"""The number of its counterexamples that are tried on an ordinary node."""
ROWS_MAX = 60
"""States with more rows and jobs, as after a large fan-out, are not followed."""


class Target(NamedTuple):
    """An entity must reach one of `goals` once it is in `start` or, without one, in any state.

    It is sought at rest in one of `suspects` and, with `loops`, on a cycle.
    """

    goals: Collection[str]
    start: str
    suspects: Collection[str]
    loops: bool


class Counterexample(NamedTuple):
    """After `trace`, an entity stays in `state`, or the steps from `loop` on can repeat forever."""

    entity: str
    state: str
    trace: Trace
    loop: int | None = None


class _Path(NamedTuple):
    states: tuple[State, ...]
    trace: Trace = ()
    entity: str | None = None
    since: int | None = None  # the index of the state from which the entity owes a goal
    moved: int = 0  # the index of the state after its last transition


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
        explorer.model(ALONE, (), ValueGenerator(explorer.hints, False, 1)) as model,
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
        self._model, self._world, self._reads_clock = model, model.world, reads_clock
        cells = (owner for owner in model.world.app.cells.values() if owner.soma_name == cell)
        bound = (each for owner in cells for each in owner.soma_bound)
        if not (named := [each for each in bound if each.decl.name == machine]):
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

    def find(self, target: Target) -> Counterexample | None:
        """Return a shortest counterexample within the budget that an ordinary node shows too."""
        return next(filter(self._is_confirmed, islice(self._candidates(target), REPLAYS_MAX)), None)

    def _is_confirmed(self, example: Counterexample) -> bool:
        entity, state, trace, loop = example
        trace += () if loop is None else trace[loop:]
        table = self._machine.table.name
        return not self._runtime.of_stuck_entity(trace, table, entity, state, loop is None)

    def _candidates(self, target: Target) -> Iterator[Counterexample]:
        todo, seen = deque([_Path((self._model.start,))]), set[Hashable]()
        self._budget = STEPS_MAX
        while todo and self._budget > 0:
            before = todo.popleft()
            for step in self._steps(before.states[-1], with_calls=True):
                path = self._extended(before, step, target)
                if self._budget <= 0:
                    return
                if path is None or len(step.state) > ROWS_MAX:
                    continue
                owes = path.entity is not None and path.since is not None
                entity = path.entity or ""
                state = self._entities(step.state).get(entity, "")
                if owes and target.loops and (loop := self._loop(path)) is not None:
                    yield Counterexample(entity, state, path.trace, loop)
                pending = step.state - self._without(step.state, "#since", "#outbox")
                if (key := (self._world.shape(step.state), pending, owes)) in seen:
                    continue
                seen.add(key)
                if owes and state in target.suspects and self._is_at_rest(step.state, state):
                    yield Counterexample(entity, state, path.trace)
                todo.append(path)

    def replay(self, target: Target, titles: Iterable[str], is_final: bool) -> bool:
        """Return whether the steps with these titles are a counterexample for some outcomes.

        An entity that a call can advance is not stuck, unless its state `is_final`.
        """
        paths = [_Path((self._model.start,))]
        for title in titles:
            paths = [new for x in paths for new in self._followed(x, title, target)][:BRANCHES_MAX]
        if target.loops:
            return any(self._loop(path) is not None for path in paths)
        return any(
            name in target.suspects
            and self._is_at_rest(state, name)
            and (is_final or not self._can_be_advanced(state, entity, name))
            for state in {path.states[-1] for path in paths if path.since is not None}
            for entity, name in self._entities(state).items()
        )

    def _followed(self, path: _Path, title: str, target: Target) -> Iterator[_Path]:
        actions = [action for _, action in self._model.actions_titled(path.states[-1], title)]
        steps = self._outcomes(path.states[-1], actions)
        return filter(None, (self._extended(path, step, target) for step in steps))

    def _can_be_advanced(self, state: State, entity: str, name: str) -> bool:
        steps = self._steps(state, with_calls=True)
        return any(self._entities(step.state).get(entity, name) != name for step in steps)

    def _steps(self, state: State, with_calls: bool) -> Iterator[Step]:
        model = self._model
        actions = model.events(state, 0)
        actions = [action for action in actions if not action.happening.is_restart]
        return self._outcomes(
            state, [*actions, *(model.actions.calls(state) if with_calls else ())]
        )

    def _outcomes(self, state: State, actions: Iterable[Action]) -> Iterator[Step]:
        model = self._model
        for action in actions:
            if action.happening.stopped:
                continue

            def take(script: tuple[int, ...], action: Any = action) -> Step:
                self._entered.clear()
                step = model.step(state, 0, action, script)
                is_endless = step.error is not None and step.error.message == ENDLESS
                self._budget -= STEPS_MAX if is_endless else 1 + len(step.state) // ROWS_MAX
                return step

            # The caller takes other steps in between, which replace the draws and transitions.
            outcomes = [(x, [*self._entered]) for x in self._world.stubs.each_script(take)]
            for step, self._entered[:] in outcomes:
                yield step

    def _extended(self, path: _Path, step: Step, target: Target) -> _Path | None:
        """Return a path with one more step, unless that cannot be part of a counterexample."""
        entities, at = self._entities(step.state), len(path.states)
        if step.error or len(entities) > 1 or any(x.is_invented for x in step.event.draws):
            return None
        entity, state = next(iter(entities.items()), (None, ""))
        since = path.since
        if any(entered in target.goals for entered in self._entered):
            if not target.start:
                return None
            since = None
        elif since is None and entity is not None and target.start in ("", state):
            since = at
        moved = at if self._entered and step.state != path.states[-1] else path.moved
        return _Path((*path.states, step.state), (*path.trace, step.event), entity, since, moved)

    def _entities(self, state: State) -> dict[str, str]:
        facts, machine = map(self._world.facts.__getitem__, state), self._machine
        rows = (fact for fact in facts if fact.table is machine.table)
        return {unescaped(row.key): machine.decl.state_of(row.entry) for row in rows}

    def _jobs(self, state: State) -> tuple[str, ...]:
        facts = map(self._world.facts.__getitem__, state)
        jobs = (decode_job(x.entry.value) for x in facts if x.table.name.endswith(".#outbox"))
        return tuple(
            sorted(repr((job.runs, job.args, job.told)) for job in jobs if not job.stopped)
        )

    def _without(self, state: State, *suffixes: str) -> State:
        facts = self._world.facts
        return frozenset(at for at in state if not facts[at].table.name.endswith(suffixes))

    def _data(self, state: State) -> set[Hashable]:
        """Return the rows and states, without the times at which they were written."""
        kept = self._without(state, "#clock", "#since", "#outbox", "#names")
        rows = map(self._world.facts.__getitem__, kept)
        return {(table.name, key, repr(entry.value), entry.expires) for table, key, entry in rows}

    def _is_at_rest(self, state: State, name: str) -> bool:
        """Return whether no job or timer will ever change anything."""
        decl = self._machine.decl
        if not any(arrow.source in (name, "*") for arrow in decl.arrows):
            return True
        self._world.load_state(state)
        for moment in (state, self._world.at(self._world.now + FAR_FUTURE)):
            for step in (x for x in self._steps(moment, with_calls=False) if not x.event.wait):
                is_cut = step.error and (step.error.kind == FINAL or step.error.message == ENDLESS)
                has_changed = self._without(step.state ^ moment, "#clock")
                if self._reads_clock or step.event.draws or is_cut or has_changed:
                    return False
        return True

    def _loop(self, path: _Path) -> int | None:
        """Return the earlier index at which a path had the same data, if it starves no job."""
        last = path.states[-1]
        if path.since is None or self._reads_clock or path.moved < len(path.trace):
            return None
        for at in range(path.since, path.moved):
            differs = self._data(path.states[at]) != self._data(last)
            jobs = [self._jobs(state) for state in path.states[at:]]
            if not differs and jobs[0] == jobs[-1] and not set(jobs[0]).intersection(*jobs):
                return at
        return None

"""Fault injection: restarts, and interruptions between the steps of an `each`.

A property that only a loss of memory or an interruption violates is reported as inconclusive, as
for state machines. A restart that loses nothing is an ordinary step, and so is an `each` that runs
to its end after calls of other clients.
"""

from collections.abc import Hashable, Iterator
from dataclasses import replace

from somart.core.backends.exploration import StateTable
from somart.core.model.slot_properties import rules_of
from somart.core.storage.rows import TableEntry
from somart.core.txn.transaction import CURRENT
from somart.core.values.each_steps import Steps

from ....frontend import nodes as n
from ....frontend.program import Program, per_program
from ....resolve import resolve
from ..model.actions import ActionGenerator
from ..model.input_values import ValueGenerator
from ..model.program_state import Action, ActionResult, Inspector, ModelWorld, State
from ..model.timer_actions import STARTED, trace_duration
from ..model.trace_step import RESTART, RESUMED, TraceEvent

STOPS = (1, 2)
"""The transaction counts after which a handler with an `each` is interrupted: before its first
step, and after it.
"""
_REST = "rest"
"""The key of the only row in `ModelWorld.paused`."""


def volatile_tables(world: ModelWorld) -> dict[StateTable, str]:
    """Map each table that a restart empties to the name of its `ephemeral` slot.

    The name of an id counter's table is "".
    """
    app = world.app
    names: dict[str, str] = {}
    for cell in app.cells.values():
        for slot in cell.soma_slots.values():
            if not rules_of(slot.props).persistent:
                names[f"{cell.soma_path}.{slot.name}"] = slot.name
        # A replicated counter is restored from other nodes.
        if not app.is_persistent(cell) and cell.soma_scale is None:
            names[f"{cell.soma_path}.#next_id"] = ""
    return {
        table: name
        for table in world.tables
        for prefix, name in names.items()
        if table.name == prefix or table.name.startswith((f"{prefix}.#", f"{prefix}#"))
    }


@per_program
def has_each_loop(program: Program) -> bool:
    """Return whether the program contains an `each`."""
    written = resolve(program).written
    return any(isinstance(node, n.Each) for cell in program.live for node in written(cell))


class FaultInjector(ActionGenerator):
    """An action generator that also restarts the node and, if `faulty`, injects faults."""

    def __init__(
        self,
        world: ModelWorld,
        program: Program,
        values: ValueGenerator,
        sampling: bool = False,
        faulty: bool = True,
    ) -> None:
        super().__init__(world, program, values, sampling)
        self._faulty = faulty
        self._volatile_tables = volatile_tables(world)
        self._handlers_with_each = {
            entry.info.name for entry in self.entry_points if entry.info.steps
        }
        if has_each_loop(program):
            # A timer or job may have one, and its step names no handler.
            self._handlers_with_each.add("")
        self._origins: dict[Hashable, int] = {}
        """The index in `ModelWorld.continuations` for each state and interrupted step."""
        times = self.times
        self._restarts_matter = world.app.persistent and bool(
            self.start_hook or times.once_per_start or times.pauses()
        )
        """Whether a restart that loses nothing can have an effect."""
        pauses = (0, *times.pauses())
        self._lossless_restarts = [self._restart(pause, forgets=False) for pause in pauses]
        self._lossy_restarts = [self._restart(pause, forgets=True) for pause in pauses]

    def events(self, state: State) -> Iterator[Action]:
        """Yield the enabled events. If an `each` is interrupted, the first one resumes it.

        The others then abandon it. They might otherwise run a timer again before it has ended,
        which the runtime does not.
        """
        paused = self.world.paused.entry(_REST)
        if paused is None:
            return self._events(state)
        others = [self._abandoning(action, paused) for action in self._events(state)]
        return iter([self._resuming(self.world.continuations[paused.value]), *others])

    def _events(self, state: State) -> Iterator[Action]:
        """Yield the timers, jobs and waits, then the interruptions and restarts."""
        usual = list(super().events(state))
        yield from usual
        if self._faulty and self._handlers_with_each:
            for action in (*self.calls(state), *usual):
                if action.event.handler in self._handlers_with_each and not action.event.wait:
                    yield from (self._interrupted_action(action, after) for after in STOPS)
        facts = (self.world.facts[number] for number in state)
        if self._volatile_tables and any(fact.table in self._volatile_tables for fact in facts):
            if self._faulty:
                yield from self._lossy_restarts
        elif self._restarts_matter:
            yield from self._lossless_restarts

    def call_of(self, call: TraceEvent, or_query: bool = False) -> Action | None:
        """Return the action for a call, interrupted if the call is `stopped`, or None."""
        action = super().call_of(call, or_query)
        return self._interrupted_action(action, call.stopped) if action and call.stopped else action

    def _interrupted_action(self, action: Action, after: int) -> Action:
        """Return `action` stopped after `after` transactions, with the rest of its `each` saved."""
        world = self.world
        event = replace(action.event, stopped=after)

        def first_part(plan: Steps) -> Steps:
            first, rest = plan.split(after - 1)
            # The same interruption gets the same number, so that it leads to the same state.
            origin = world.state, event.title, *(draw.index for draw in world.stubs.draws)
            number = self._origins.setdefault(origin, len(world.continuations))
            if number == len(world.continuations):
                world.continuations.append(rest)
            CURRENT.get().write(world.paused, _REST, TableEntry(number))
            return first

        def do(inspect: Inspector | None) -> ActionResult:
            world.interrupt = first_part
            try:
                result = action.do(inspect)
            finally:
                world.interrupt = None
            # After a failure, the saved rest would run the code that follows the loop.
            return result if result.error is None else ActionResult(world.state, result.error)

        return Action(event, do)

    def _resuming(self, rest: Steps) -> Action:
        """Return the action that runs the `rest` of an interrupted `each`."""

        def run() -> Steps:
            CURRENT.get().write(self.world.paused, _REST, None)
            return rest

        event = TraceEvent(RESUMED, kind="resumption")
        return Action(event, lambda inspect: self.world.run(run, (), inspect))

    def _abandoning(self, action: Action, paused: TableEntry) -> Action:
        """Return `action` as it runs once the interrupted `each` (`paused`) has been discarded."""
        world = self.world

        def do(inspect: Inspector | None) -> ActionResult:
            before = world.state
            try:
                world.load_state(before - {world.intern(world.paused, _REST, paused)})
                return action.do(inspect)
            finally:
                world.load_state(before)

        return Action(action.event, do)

    def _restart(self, pause: int, forgets: bool) -> Action:
        """Return the action that stops the node for `pause` milliseconds and starts it again."""
        world = self.world
        once = self.times.once_per_start
        lost = (*once, STARTED)

        def survives(number: int) -> bool:
            table, key, _ = world.facts[number]
            return table not in self._volatile_tables and not (table is world.clock and key in lost)

        def do(inspect: Inspector | None) -> ActionResult:
            before = world.state
            try:
                if pause:
                    world.load_state(world.state_at(world.now + pause))
                retained = frozenset(filter(survives, world.state))
                if once and self.times.depends_on_time:
                    retained |= {world.intern(world.clock, STARTED, TableEntry(world.now))}
                world.load_state(retained)
                if self.start_hook is not None:
                    started = world.run(self.start_hook)
                    if started.error is not None and started.error.is_violation:
                        return ActionResult(before, started.error)  # The node does not start.
                    world.load_state(started.state)
                return world.run(lambda: None, (), inspect)
            finally:
                world.load_state(before)

        description = f"{RESTART} after a pause of {trace_duration(pause)}" if pause else RESTART
        return Action(TraceEvent(description, forgets=forgets, kind="restart"), do)

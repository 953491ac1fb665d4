"""Replays each counterexample on ordinary nodes before it is reported (design/verifier.md).

The search imitates the dispatcher, the commit and the rule evaluator, so a violation that it finds
could be a fault of the imitation. Each `of_…` method returns how the nodes differ from what the
search has predicted, or "" if they confirm it.
"""

from collections.abc import Awaitable, Callable, Sequence
from contextlib import ExitStack, closing
from pathlib import Path
from tempfile import TemporaryDirectory

import trio

from somart.core.errors import SomaError
from somart.core.executor.app import App
from somart.core.jobs.transactions import transact
from somart.core.policies.slot_policy import Denial
from somart.samples.entry import with_sample_settings

from ....frontend.program import Program
from ....manifest import Manifest
from ..model.access_faults import HIDDEN_ROW, Fault
from ..model.access_model import AccessModel, Call
from ..model.compilation import compiled_program
from ..model.external_stubs import ReplayStubs, sandboxed
from ..model.program_state import State
from ..model.properties import StateProperty, with_stored_values
from ..model.timer_actions import FAR_FUTURE
from ..model.trace_runner import NodeModel, Trace
from .replay_node import Divergence, ReplayNode
from .replay_plan import Plan, plan_of, plan_of_calls
from .runtime_rules import RuntimeRule

Check = Callable[[Sequence[ReplayNode]], Awaitable[None]]
"""Raises Divergence unless the nodes show the violation."""


def unconfirmed_sentence(difference: str) -> str:
    """Return what a report says about a counterexample that a node does not show."""
    return f"the search suspects a violation, but its calls do not show it on a node: {difference}"


class Confirmation:
    """Replays the traces of a `model` of a program."""

    def __init__(self, program: Program, manifest: Manifest, model: NodeModel) -> None:
        spec, self._rules, _ = compiled_program(program, manifest)
        self._spec = with_sample_settings(spec)
        self._model = model

    def of_violation(self, prop: StateProperty, trace: Trace) -> str:
        """Return "" if the runtime's checks find `prop` false after `trace`, or else why not."""
        plan = plan_of(self._model, trace)
        declared = {rule.name for cell in self._spec.all_cells for rule in cell.soma_rules}
        handlers = {rule.name: handler for handler, rule in self._rules.items()}
        handler = "" if prop.name in declared else handlers.get(prop.name, "")
        rule = RuntimeRule(prop, handler)
        ids = [self._ids(prop, state) for state in plan.ends]

        async def check(nodes: Sequence[ReplayNode]) -> None:
            if any(prop.name in node.rules_against_jobs for node in nodes):
                return
            if not any(
                [
                    await rule.is_violated(node.app, node_ids)
                    for node, node_ids in zip(nodes, ids, strict=True)
                ]
            ):
                raise Divergence("it holds after them")

        return self._replay(plan, check, rule.watch)

    def _ids(self, prop: StateProperty, state: State) -> list[str]:
        """Return the values of `_id` that the search has tried, including the computed ones."""
        world = self._model.world
        ids = with_stored_values(world, state, self._model.actions.ids(state))
        world.load_state(state)
        world.stubs.compared.clear()
        world.run(prop.find_violation, (ids,))
        return [*ids, *world.stubs.compared]

    def of_stuck_entity(
        self, trace: Trace, table: str, entity: str, state: str, is_at_rest: bool
    ) -> str:
        """Return "" if an entity is in `state` after `trace`, or else how the node differs.

        If it `is_at_rest`, the jobs and timers that are due a century later run first.
        """

        async def check(nodes: Sequence[ReplayNode]) -> None:
            app = nodes[0].app
            if is_at_rest:
                await nodes[0].run_everything_after(FAR_FUTURE)
            machines = (*cell.soma_bound for cell in app.cells.values())
            machine = next(machine for machine in machines if machine.table.name == table)
            status = await transact(app, app.top_level[0], lambda: machine.status(entity))
            if status != state:
                raise Divergence(f"the entity is then in '{status}'")

        return self._replay(plan_of(self._model, trace), check)

    def of_policy_fault(self, access: AccessModel, calls: Sequence[Call], fault: Fault) -> str:
        """Return "" if `calls` store the predicted keys on a node, or else how the node differs.

        A hidden row must be hidden from them there too, and leaked data must be in the response.
        """
        hiding = fault.policy.node.name if fault.kind == HIDDEN_ROW else ""
        plan = plan_of_calls(self._model, access, calls)
        denials = list[Denial]()

        def observe(app: App) -> None:
            assert app.policies is not None
            app.policies.observer = denials.append

        async def check(nodes: Sequence[ReplayNode]) -> None:
            if hiding and hiding not in (denial.policy for denial in denials):
                raise Divergence("the policy hides no row from them")
            if fault.leaked and fault.leaked.lower() not in repr(nodes[0].response).lower():
                raise Divergence("the response does not have that data")
            self._check_rows(nodes[0], plan.ends[0])

        return self._replay(plan, check, observe)

    def _check_rows(self, node: ReplayNode, expected: State) -> None:
        """Raise Divergence unless each slot of a node has the keys of the `expected` state."""
        predicted = [self._model.world.facts[number] for number in expected]
        app = node.app
        for name in (
            slot.table for cell in app.cells.values() for slot in cell.soma_slots.values()
        ):
            keys = {row.key for row in predicted if row.table.name == name}
            if name in node.tables and keys != {*app.engine.hints().keys(node.tables[name])}:
                raise Divergence(f"they store other rows in `{name}`")

    def _replay(
        self,
        plan: Plan,
        check: Check,
        prepare: Callable[[App], None] = lambda _: None,
    ) -> str:
        """Follow a plan on new nodes, and run `check`. Return the difference, or "" if none."""
        model = self._model
        stubs = ReplayStubs(model.world.stubs, plan.start.time)

        async def replay() -> None:
            with sandboxed(stubs), ExitStack() as resources:
                # Only a restart needs the data on disk.
                folder = None
                if any(step.event.is_restart for step in plan.steps):
                    folder = Path(resources.enter_context(TemporaryDirectory()))
                settings = self._spec, stubs, folder, prepare, model.actions.times.depends_on_time
                nodes = [resources.enter_context(closing(ReplayNode(*settings))) for _ in plan.ends]
                await _follow(plan, nodes, stubs)
                await check(nodes)

        with model.world.meter.paused():
            try:
                trio.run(replay)
            except (Divergence, SomaError) as difference:
                return str(difference)
        return ""


async def _follow(plan: Plan, nodes: Sequence[ReplayNode], stubs: ReplayStubs) -> None:
    """Start the nodes, and take the steps of a plan with the replication that each causes."""
    stubs.begin_step((), plan.start.generated)
    for node in nodes:
        await node.start(runs_hook=not plan.start.received)
    for step in (plan.start, *plan.steps):
        await nodes[step.node].take(step)
        for node, rows in zip(nodes, step.received, strict=False):
            await node.receive(rows)

"""Repeats each counterexample on ordinary nodes before it is reported (design/verifier.md).

Each function returns how the nodes differ from what the search has predicted, or "" if they agree.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from contextlib import ExitStack, closing
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import cast

import trio

from somart.core.errors import SomaError
from somart.core.executor.app import App
from somart.core.jobs.transactions import transact
from somart.core.policies.slot_policy import Denial
from somart.core.txn.program import ProgramSpec
from somart.samples.entry import with_sample_settings

from ..codegen import generate, load_in_memory
from ..frontend import nodes as n
from ..frontend.program import Program
from ..manifest import Manifest
from ..resolve.stored_names import without_former_names
from ..verify.data_rules import as_handlers
from .access_model import AccessModel, Call
from .external_stubs import ReplayStubs, sandboxed
from .program_state import State
from .properties import StateProperty, with_stored_values
from .replay_node import Divergence, ReplayNode
from .replay_plan import Plan, plan_of, plan_of_calls
from .runtime_rules import RuntimeRule
from .timer_actions import FAR_FUTURE
from .trace_runner import NodeModel, Trace

Check = Callable[[Sequence[ReplayNode]], Awaitable[None]]
"""Raises Divergence unless the nodes show the violation."""
Compiled = tuple[ProgramSpec, dict[str, n.DataRule]]


def unconfirmed_sentence(difference: str) -> str:
    """Return what a report says about a counterexample that a node does not show."""
    return f"the search suspects a violation, but its calls do not show it on a node: {difference}"


class Confirmation:
    """Replays the traces of a `model` of a program."""

    def __init__(self, program: Program, manifest: Manifest, model: NodeModel) -> None:
        self._program, self._manifest, self._model = program, manifest, model

    def of_violation(self, prop: StateProperty, trace: Trace) -> str:
        """Confirm that the runtime's own evaluator finds a property false after a trace."""
        plan, (spec, handlers) = plan_of(self._model, trace), self._compiled(False)
        declared = {rule.name for cell in spec.all_cells for rule in cell.soma_rules}
        if prop.rule and prop.name not in declared:
            spec, handlers = self._compiled(True)
        rule = RuntimeRule(prop, next((x for x in handlers if handlers[x].name == prop.name), ""))
        ids = [self._ids(prop, state) for state in plan.ends]

        async def check(nodes: Sequence[ReplayNode]) -> None:
            if not any(
                [await rule.is_violated(x.app, own) for x, own in zip(nodes, ids, strict=True)]
            ):
                raise Divergence("it holds after them")

        return self._replay(spec, plan, check, rule.watch)

    def _ids(self, prop: StateProperty, state: State) -> list[str]:
        """Return the values of `_id` that the search has tried, including the computed ones."""
        world = self._model.world
        ids = with_stored_values(world, state, self._model.actions.ids(state))
        world.load_state(state)
        world.stubs.compared.clear()
        world.run(prop.broken, (ids,))
        return [*ids, *world.stubs.compared]

    def of_stuck_entity(
        self, trace: Trace, table: str, entity: str, state: str, is_at_rest: bool
    ) -> str:
        """Confirm an entity's state after a trace and, if it `is_at_rest`, a century later."""

        async def check(nodes: Sequence[ReplayNode]) -> None:
            app = nodes[0].app
            if is_at_rest:
                await nodes[0].run_everything_after(FAR_FUTURE)
            machines = (machine for cell in app.cells.values() for machine in cell.soma_bound)
            machine = next(machine for machine in machines if machine.table.name == table)
            status = await transact(app, app.top_level[0], lambda: machine.status(entity))
            if status != state:
                raise Divergence(f"the entity is then in '{status}'")

        return self._replay(self._compiled(False)[0], plan_of(self._model, trace), check)

    def of_policy_fault(self, access: AccessModel, calls: Sequence[Call], hiding: str) -> str:
        """Confirm that calls store the same rows, and that the policy `hiding` hides any."""
        plan, denials = plan_of_calls(self._model, access, calls), list[Denial]()

        def observe(app: App) -> None:
            assert app.policies is not None
            app.policies.observer = denials.append

        async def check(nodes: Sequence[ReplayNode]) -> None:
            if hiding and hiding not in (denial.policy for denial in denials):
                raise Divergence("the policy hides no row from them")
            self._check_rows(nodes[0], plan.ends[0])

        return self._replay(self._compiled(False)[0], plan, check, observe)

    def _check_rows(self, node: ReplayNode, expected: State) -> None:
        predicted, app = [self._model.world.facts[number] for number in expected], node.app
        for name in (
            slot.table for cell in app.cells.values() for slot in cell.soma_slots.values()
        ):
            keys = {row.key for row in predicted if row.table.name == name}
            if name in node.tables and keys != {*app.engine.hints().keys(node.tables[name])}:
                raise Divergence(f"they store other rows in `{name}`")

    def _compiled(self, with_rule_handlers: bool) -> Compiled:
        program, manifest, key = self._program, self._manifest, (Confirmation, with_rule_handlers)
        known = cast("tuple[Manifest, Compiled] | None", program.analyses.get(key))
        if known is None or known[0] is not manifest:
            with self._model.world.meter.paused():
                runnable, rules = as_handlers(program) if with_rule_handlers else (program, {})
                generated = generate(without_former_names(runnable), manifest, runtime="somart")
                known = manifest, (with_sample_settings(load_in_memory(generated)), rules)
            program.analyses[key] = known
        return known[1]

    def _replay(
        self,
        spec: ProgramSpec,
        plan: Plan,
        check: Check,
        prepare: Callable[[App], None] = lambda _: None,
    ) -> str:
        model = self._model
        stubs = ReplayStubs(model.world.stubs, plan.start.time)

        async def replay() -> None:
            with sandboxed(stubs), ExitStack() as resources:
                folder = None
                if any(step.event.is_restart for step in plan.steps):
                    folder = Path(resources.enter_context(TemporaryDirectory()))
                settings = spec, stubs, folder, prepare, model.actions.times.counts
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
    stubs.begin_step((), plan.start.generated)
    for node in nodes:
        await node.start(runs_hook=not plan.start.received)
    for step in (plan.start, *plan.steps):
        await nodes[step.node].take(step)
        for node, rows in zip(nodes, step.received, strict=False):
            await node.receive(rows)

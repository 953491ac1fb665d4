"""Evaluates all waits again when changes may have passed their watches (design/workflow-engine.md).

Another version may have written a row that it does not await, or may have had another condition.
"""

from functools import partial

lazy import trio

from ..base import limits
from ..errors import SomaError
from ..model import workflow_spec as w
from ..storage.fetching import gather
from ..storage.hints import pages
from ..txn.transaction import fetched, repeatable
from .transactions import commit
lazy from ..executor.app import App
lazy from ..workflows.workflow import Workflow

_LOOP = "the evaluation of waiting runs"


class WaitSweep:
    """Sweeps at the start, when the running versions change, and regularly while several run."""

    def __init__(self, app: App) -> None:
        self._app = app
        flows = app.workflows.by_name.values() if app.workflows else ()
        self._flows = [flow for flow in flows if _waits(flow)]
        self._deploy: object = None
        self._swept_at = 0

    async def run(self) -> None:
        """Sweep whenever that is due, until cancelled."""
        while self._flows:
            try:
                await self.sweep_if_due()
                self._app.loops.succeeded(_LOOP)
            except SomaError as error:
                self._app.loops.failed(_LOOP, error)
            await trio.sleep(limits.DEPLOY_POLL_SECONDS)

    async def sweep_if_due(self) -> None:
        """Sweep once if that is due. Raises SomaError."""
        link, clock = self._app.deploy, self._app.engine.clock
        running = link.running_versions
        deploy = link.serial, link.is_open, running
        is_overdue = len(running) > 1 and abs(clock() - self._swept_at) >= limits.WAIT_POLL_MS
        if self._app.runs_jobs and (deploy != self._deploy or is_overdue):
            for flow in self._flows:
                await self._sweep(flow)
            self._deploy, self._swept_at = deploy, clock()

    async def _sweep(self, flow: Workflow) -> None:
        adopts, waits = flow.spec.adopts, _waits(flow)  # an adopted run has only a state
        async for page in pages(self._app.engine, (flow.machine if adopts else flow.runs).table):
            tasks = [
                partial(flow.evaluate_wait, flow.runs.visible_key(key))
                for key, entry in page
                if (entry.value if adopts else w.step_at(entry.value[w.POSITION])) in waits
            ]
            if tasks:
                await commit(self._app, flow.cell, partial(fetched, repeatable, gather, tasks))


def _waits(flow: Workflow) -> set[str]:
    return {step.stored for step in flow.spec.steps if step.kind == w.UNTIL}

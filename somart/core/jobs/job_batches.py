"""Runs a job whose handler has an `each`, one transaction at a time (design/bulk.md).

Each transaction starts from the stored position, so a retry, another node and a repeated commit all
continue with the first batch that is not committed.
"""

from collections.abc import Awaitable, Callable
from functools import partial

from ..context.call_context import CAUSE
from ..errors import FAILURES, SomaError, as_soma_error
from ..storage.hints import yield_to_requests
from ..txn.outbox.job_failures import check_requests
from ..txn.outbox.job_runs import JobRun, Position
from ..txn.outcomes.caught_failures import result_of
from ..txn.transaction import CURRENT, fetched
from ..values import Value
from ..values.each_steps import Steps, continuations_of
from .resumable_runs import encoded_parts, rebuilt_plan, tolerate_old_values
from .transactions import commit
lazy from ..executor.app import App
lazy from ..executor.transaction_loop import Body
lazy from ..txn.cell import Cell


class JobBatches:
    """One attempt. Its transactions check `may_continue`, and the last one calls `finish`."""

    def __init__(
        self,
        app: App,
        owner: Cell,
        rows: JobRun,
        may_continue: Callable[[], bool],
        finish: Callable[[Value], Awaitable[None]],
    ) -> None:
        self._app, self._owner, self._rows = app, owner, rows
        self._may_continue, self._finish = may_continue, finish
        self._plans: dict[str, Steps] = {}

    async def run(self, method: Body, args: list[Value]) -> None:
        """Run until the job ends or may not continue. Raises SomaError if the handler fails."""
        cause, advance = CAUSE.get(), partial(self._advance, partial(method, *args))
        assert cause is not None
        with self._app.call_metrics.steps(cause):
            while await commit(self._app, self._owner, advance, advance):  # a batch may wait
                await yield_to_requests()

    async def _advance(self, begin: Callable[[], Value]) -> bool:
        """Do the work of one transaction, and return whether another must follow."""
        if not await fetched(self._may_continue):
            return False
        if (position := await fetched(self._rows.position, CURRENT.get())) is None:
            result = await result_of(begin())
        else:
            plan = self._plans.get(position.id) or await fetched(self._load, position)
            if position.done < position.total:
                await self._run_batch(plan, position)
                return True
            self._rows.delete(position)
            result = None if plan.rest is None else await result_of(plan.rest())
        if type(result) is Steps:
            check_requests()
            self._store(result)
            return True
        await self._finish(result)
        return False

    async def _run_batch(self, plan: Steps, position: Position) -> None:
        items = list(plan.items[position.done : position.done + plan.size])
        try:
            await result_of(plan.step(items))
        except FAILURES as error:
            raise plan.failed(as_soma_error(error), position.done, begun=True) from None
        check_requests()
        self._rows.store(position._replace(done=position.done + len(items)))

    def _store(self, plan: Steps) -> None:
        try:
            if plan.continuation is None:
                raise SomaError("it reads a variable that may be unassigned")
            parts = encoded_parts(plan.continuation[1], plan)
        except SomaError as error:
            raise SomaError(f"`each {plan.name}` cannot run in a job: {error}") from None
        position = Position(self._app.new_key(), plan.continuation[0], len(parts), len(plan.items))
        self._rows.store(position, parts)

    def _load(self, position: Position) -> Steps:
        continuation = continuations_of(self._owner).get(position.code)
        state = self._rows.state(position)
        if continuation is None or state is None:
            reason = "this program has another `each`" if state else "its items have not arrived"
            where = f"{position.done} of {position.total} items"
            raise SomaError(f"the job cannot continue after {where}: {reason}")
        self._plans = {position.id: rebuilt_plan(continuation, state)}
        tolerate_old_values(self._app, self._owner, self._plans[position.id])
        return self._plans[position.id]

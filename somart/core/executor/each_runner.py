"""Runs the plan of an `each`, with one transaction per batch (design/execution.md).

Each step runs like an ordinary call. So it is durable before the next begins and is retried on its
own after a conflict, and other calls can run in between.
"""

from collections.abc import Awaitable, Callable
from inspect import iscoroutinefunction

lazy import trio

from ..errors import SomaError
from ..values import Value
from ..values.each_steps import Steps
lazy from ..txn.cell import Cell
lazy from ..txn.host import Host

Recovery = Callable[[list[Value], SomaError], Awaitable[None]]
"""Deals with the items of a failed batch, or raises SomaError to end the plan."""


async def run_batches(
    app: Host, owner: Cell, plan: Steps, begun: bool, recover: Recovery | None = None
) -> Value:
    """Run a plan and return the value of its `rest`.

    Raises SomaError with the number of committed items. `begun` says whether the handler wrote
    anything before its `each`. With `recover`, the plan goes on after a failed batch.
    """
    stored = plan.start
    try:
        for items in plan.parts():
            app.each_progress = stored, len(plan.items)
            await trio.lowlevel.checkpoint()  # an in-memory commit does not yield to other tasks
            try:
                await app.run(owner, iscoroutinefunction(plan.step), plan.step, (items,))
            except SomaError as error:
                if recover is None:
                    raise
                await recover(list(items), error)
            stored += len(items)
        app.each_progress = None
        if plan.rest is None:
            return None
        return await app.run(owner, iscoroutinefunction(plan.rest), plan.rest)
    except SomaError as error:
        raise plan.failed(error, stored, begun) from error.__cause__

"""The node's side of `soma calls`. Programs without jobs take these commands too."""

import json

from ..errors import SomaError
from ..executor.job_switch import WEB
from ..protocols.wire.messages import Command, Done, Status
from .job_admin import drop, drop_pending, list_jobs, retry_jobs
lazy from ..executor.app import App

LIST, RETRY, DROP = "calls", "retry calls", "drop calls"
PAUSE, RESUME = "pause calls", "resume calls"
JOB_CHANGES = (RETRY, DROP, PAUSE, RESUME)
JOB_COMMANDS = (LIST, *JOB_CHANGES)


async def run_job_command(app: App, wanted: Command) -> Done | Status:
    """Execute one of `JOB_COMMANDS`."""
    if wanted.name in (PAUSE, RESUME):
        return _switch(app, wanted.name == PAUSE)
    try:
        if wanted.name == LIST:
            jobs = (
                await list_jobs(app) if app.outboxes else {"stopped": 0, "waiting": 0, "calls": []}
            )
            switch = app.job_switch
            return Status(json.dumps({**jobs, "role": switch.role, "paused": switch.paused}))
        count = await _change(app, wanted) if app.outboxes else 0
    except SomaError as error:
        return Done(str(error), True)
    done = "tried again" if wanted.name == RETRY else "dropped"
    return Done(f"{count} {'call' if count == 1 else 'calls'} {done}", not count)


async def _change(app: App, wanted: Command) -> int:
    if wanted.name == RETRY:
        return await retry_jobs(app, wanted.member)
    count = await drop(app, wanted.member)
    return count if count or not wanted.member else await drop_pending(app, wanted.member)


def _switch(app: App, paused: bool) -> Done:
    switch = app.job_switch
    if switch.role == WEB:
        return Done(f"{switch.idle_reason}: restart it with another --role", True)
    switch.paused = paused
    switch.apply(app)
    return Done(switch.idle_reason or "this node runs jobs", False)

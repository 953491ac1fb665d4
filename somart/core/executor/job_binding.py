"""Matches a stored job with this version of the program, which may differ from the enqueuer's."""

from collections.abc import Callable
from itertools import chain, repeat
from typing import Any

from ..errors import SomaError, no_handler
from ..migrations.job_conversions import STAMP
from ..model.job_parameters import bind_arguments
from ..txn.outbox.job_outbox import CALL, Job
from .old_data import job_outcome
lazy from ..model.program_spec import HandlerInfo
lazy from ..txn.cell import Cell, Handler
lazy from ..values import Value
lazy from .app import App


def find_handler(app: App, job: Job, name: str) -> Handler | None:
    """Return the job's handler or one of its callbacks, given its stored name."""
    queue, suffix = app.own_queue(job.queue), name.removeprefix(job.handler)
    if (renamed := app.former_handlers.get(queue)) is not None:
        return renamed[0].soma_find(renamed[1] + suffix)
    cell = app.cells.get(job.cell)
    return None if cell is None else cell.soma_find(queue.removeprefix(f"{job.cell}.") + suffix)


def cell_of(method: Callable[..., Any]) -> Cell:
    """Return the cell to which a handler's method is bound."""
    owner: Cell = method.__self__  # type: ignore[attr-defined]
    return owner


def is_outside(app: App, job: Job) -> bool:
    """Return whether a job's current stage runs outside any transaction."""
    found = find_handler(app, job, job.runs)
    return job.stage == CALL and found is not None and found[0].outside


def missing_for(app: App, job: Job) -> str:
    """Return what this version lacks to run a job and report its outcome, or "" if nothing."""
    for suffix in ("", *job.callbacks):
        if not suffix.startswith(STAMP) and find_handler(app, job, job.handler + suffix) is None:
            return str(no_handler(job.handler + suffix, job.cell))
    if missing := app.job_conversions.missing_for(job):
        return missing
    if app.job_conversions.has_old_parameters(job):
        return ""
    try:
        bind_arguments(_own_info(app, job), job.params, job.args)
    except SomaError as error:
        return str(error)
    return ""


def arguments_for(app: App, job: Job, info: HandlerInfo) -> list[Value]:
    """Return the arguments for `info`, the handler of a job's current stage. Raises SomaError."""
    own = _own_info(app, job)
    args = bind_arguments(own, job.params, job.args)
    if job.stage != CALL:  # the result comes last, however many of the others a callback takes
        args += [own.defaults.get(name) for name in own.params[len(args) : len(info.params) - 1]]
        args.append(job_outcome(job))
    info.check_count(len(args))
    return app.job_arguments.read(info, args)


def _own_info(app: App, job: Job) -> HandlerInfo:
    found = find_handler(app, job, job.handler)
    if found is None:
        raise no_handler(job.handler, job.cell)
    return found[0]


def named_arguments(app: App, job: Job) -> list[tuple[str, Value]]:
    """Return a job's arguments with the names of their parameters, or "" if that is unknown."""
    handler = find_handler(app, job, job.handler)
    names = job.params or (handler[0].params if handler else ())
    return list(zip(chain(names, repeat("")), job.args, strict=False))

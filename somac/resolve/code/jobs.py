"""Resolution of each `later` to its job handler and callbacks (design/jobs.md)."""

from collections import defaultdict
from collections.abc import Iterator

from somart.core.base.lazy_dataclass import Frozen

from ...frontend import nodes as n
from ...frontend.program import Program, handlers_of, per_program, python_of, tracked
from ..annotations.routes import is_published, unrouted_handlers
from .bodies import Body
from .each_loops import in_steps
from .name_resolution import Resolution, resolve

DONE, FAILED = "_done", "_failed"
"""The name suffixes of the callbacks that receive a job's result and its final error. They are
duplicated from `somart/core/model/retry_policy.py`, which `check` does not load.
"""

DEFAULT_TIMEOUT_MS = 30_000
"""The default timeout of a job, also duplicated from there."""

OUTSIDE = "outside"
"""The annotation of handlers that run outside any transaction."""

ANY_STATE = "any_state"
"""The annotation of a job that should run even if its entity has left the state that awaits it."""


def is_step_job(program: Program, body: Body) -> bool:
    """Return whether a body is the job of a workflow's step, which calls the step's handler."""
    steps = (*flow.steps for flow in program.workflows_of(body.cell).values())
    return any(step.handlers.get("call") == body.name for step in steps)


class JobCall(Frozen):
    """A `later` or `cancel` in a body.

    `callee` is the job's handler, or None if there is none. `done` and `failed` are the callbacks
    for its result and its final error, if they exist.
    """

    caller: Body
    node: n.Later
    callee: Body | None = None
    done: Body | None = None
    failed: Body | None = None

    @property
    def cancels(self) -> bool:
        """Whether this is a `cancel`."""
        return isinstance(self.node, n.Cancel)


def is_outside(body: Body) -> bool:
    """Return whether `body` is an `[outside]` handler."""
    return body.handler is not None and OUTSIDE in body.handler.annotations


def is_unique(node: n.Node) -> bool:
    """Return whether `node` is a `later` with the option `unique`."""
    return isinstance(node, n.Later) and any(option.word == "unique" for option in node.options)


def tenant_of_job(node: n.Later) -> n.Expr | None:
    """Return the key in `later … [tenant key]`, which confines the job to that tenant."""
    values = (option.value for option in node.options if option.word == n.TENANT)
    return next((value for value in values if not isinstance(value, n.Forever)), None)


@per_program
def job_calls(program: Program) -> tuple[JobCall, ...]:
    """Return every `later` and `cancel` in the program, body by body."""
    return tuple(*jobs_in(program, body) for body in resolve(program).bodies())


@tracked
def jobs_in(program: Program, body: Body) -> list[JobCall]:
    """Return every `later` and `cancel` in one body."""
    resolution = resolve(program)
    laters = (node for node in resolution.nodes(body) if isinstance(node, n.Later))
    return [_job_call(resolution, body, node) for node in laters]


@per_program
def batched_jobs(program: Program) -> list[tuple[n.Cell, Body]]:
    """Return the enqueuing cell and the handler of each job that has an `each`."""
    jobs = ((call.caller.cell, call.callee) for call in job_calls(program) if not call.cancels)
    return [(cell, callee) for cell, callee in jobs if callee and in_steps(callee.root)]


def job_targets(program: Program) -> defaultdict[int, list[Body]]:
    """Map the id of each body's root to the handlers and callbacks of the jobs it enqueues."""
    found: defaultdict[int, list[Body]] = defaultdict(list)
    for call in job_calls(program):
        if not call.cancels:
            found[id(call.caller.root)] += filter(None, (call.callee, call.done, call.failed))
    return found


def _job_call(resolution: Resolution, body: Body, node: n.Later) -> JobCall:
    callee = resolution.handler(body.cell, node.name)
    if callee is None:
        return JobCall(body, node)
    done = resolution.own_handler(callee.cell, callee.name + DONE) if is_outside(callee) else None
    failed = resolution.own_handler(callee.cell, callee.name + FAILED)
    return JobCall(body, node, callee, done, failed)


def policy_of(node: n.Later, callee: Body | None = None) -> dict[str, int]:
    """Return a job's retry and limit options under the runtime's names, with durations in ms.

    Jobs that have a concurrency key (`by`) but no explicit limit run one at a time. The default
    timeout is the one that `callee`, the job's handler, declares.
    """
    words = {option.word for option in node.options}
    policy = {"at_once": 1} if "by" in words and words.isdisjoint(("at_once", "rate")) else {}
    python = python_of(callee.handler) if callee and callee.handler else None
    if python is not None and python.timeout is not None and not isinstance(node, n.Cancel):
        policy["timeout"] = python.timeout
    for option in node.options:
        names = _NUMBERS.get(option.word, ())
        values = (option.value, option.until or option.value)
        policy |= {name: _number(value) for name, value in zip(names, values, strict=False)}
    return policy


_NUMBERS = {
    "tries": ("tries",),
    "timeout": ("timeout",),
    "pause": ("shortest", "longest"),
    "at_once": ("at_once",),
    "rate": ("rate", "per"),
    "priority": ("priority",),
}


def _number(value: n.Expr | n.Forever) -> int:
    if isinstance(value, n.Forever):
        return 0
    assert isinstance(value, n.Int | n.Duration), "`check` rejects this option"
    return value.value if isinstance(value, n.Int) else value.milliseconds


@per_program
def internal_handlers(program: Program) -> frozenset[int]:
    """Return the ids of the bodies that only the program itself may run.

    These are `[outside]` handlers, job callbacks, and the helpers of `unrouted_handlers`.
    Handlers with a route or an access annotation are excluded: they are open to those callers.
    """
    handlers = (*_job_handlers(program), *unrouted_handlers(program))
    return frozenset(id(handler.body) for handler in handlers if not is_published(handler))


def _job_handlers(program: Program) -> Iterator[n.Handler]:
    for cell in program.all_cells:
        handlers = handlers_of(cell)
        for name in (name for name, handler in handlers.items() if OUTSIDE in handler.annotations):
            related = (f"{name}{ending}" for ending in ("", DONE, FAILED))
            yield from (handlers[found] for found in related if found in handlers)
    for call in job_calls(program):
        if call.failed is not None and call.failed.handler is not None:
            yield call.failed.handler

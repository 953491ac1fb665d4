"""Checks of `later`, `[outside]` handlers and job callbacks (design/jobs.md).

`run` also rejects a program that breaks these rules, because it could not behave as intended.
"""

from collections.abc import Callable, Iterator

from somart.core.base.units import TIME_UNITS, format_exactly

from ...frontend import nodes as n
from ...frontend.ast_walk import walk
from ...frontend.base.spelling import nearest
from ...frontend.catalogue.annotations import (
    Target,
    annotation_fix,
    annotations_of,
)
from ...frontend.catalogue.builtins import Effect
from ...frontend.diagnostics import Diagnostic
from ...frontend.program import Program, handlers_of
from ...frontend.syntax.printer import params_text
from ...resolve.code.bodies import Body
from ...resolve.code.call_syntax import options
from ...resolve.code.each_loops import in_steps
from ...resolve.code.effects import ProgramEffects, effects_of
from ...resolve.code.jobs import (
    DEFAULT_TIMEOUT_MS,
    DONE,
    FAILED,
    OUTSIDE,
    JobCall,
    is_outside,
    job_calls,
    policy_of,
)
from ...resolve.code.name_resolution import resolve
from ...resolve.web.progress_streams import stream_calls
from ..context import CheckContext, diagnose, error
from ..names.name_errors import arity_message

STORING = ("handler", "every", "after", "effect")
"""The kinds of body that run in a transaction and may write, and so may enqueue jobs."""


def check_later(context: CheckContext) -> Iterator[Diagnostic]:
    """Report `later_errors` as a checker pass."""
    yield from later_errors(context.program)


def later_errors(program: Program) -> tuple[Diagnostic, ...]:
    """Return the errors that would prevent the program's jobs from running."""
    stored = job_calls(program)
    outside = [body for body in resolve(program).bodies() if is_outside(body)]
    found = [*_call(call, program) for call in stored]
    wanted = {id(call.callee.root) for call in stored if call.callee and not call.cancels}
    cancelled = [call for call in stored if call.cancels and call.callee]
    found += [_useless_cancel(c) for c in cancelled if c.callee and id(c.callee.root) not in wanted]
    by_handler = {(id(call.callee.root), call.callee.name): call for call in stored if call.callee}
    found += [*_check_callbacks(call) for call in by_handler.values()]
    found += [*_outside_writes(body, program) for body in outside]
    return tuple(found)


def advise_later(context: CheckContext) -> Iterator[Diagnostic]:
    """Report jobs that are valid but may not behave as intended."""
    stored = [call for call in job_calls(context.program) if not call.cancels]
    for call in {id(call.callee.root): call for call in stored if call.callee}.values():
        yield from _missing_callback(call)


def _missing_callback(call: JobCall) -> Iterator[Diagnostic]:
    """Advise when an `[outside]` job has only one of its `_done` and `_failed` callbacks."""
    callee = call.callee
    assert callee is not None
    if not is_outside(callee) or (call.done is None) == (call.failed is None):
        return
    if call.failed is None and policy_of(call.node).get("tries") == 0:
        return  # retried forever, so it never fails permanently
    ending, last = (FAILED, "error") if call.failed is None else (DONE, "result")
    why = "may fail permanently" if call.failed is None else "returns a result"
    yield diagnose(
        "A330",
        f"`later {callee.name}(…)` {why}, but there is no callback '{callee.name}{ending}'",
        call.node,
        f"add `on {callee.name}{ending}({_params(callee)}{last}: Map)`",
    )


def _params(callee: Body) -> str:
    """Return a handler's parameter list as source text, with a trailing comma if not empty."""
    assert callee.handler is not None
    written = params_text(callee.handler.params)
    return f"{written}, " if written else ""


# --- individual `later` and `cancel` statements ---------------------------------------------------


def _call(call: JobCall, program: Program) -> Iterator[Diagnostic]:
    node, callee = call.node, call.callee
    yield from _check_placement(call)
    for option in node.options:
        yield from _option(option)
    if callee is None:
        near = nearest(node.name, {*handlers_of(cell) for cell in program.all_cells})
        word = "cancel" if call.cancels else "later"
        fix = f"write `{word} {near}(…)`" if near else f"add `on {node.name}(…) [{OUTSIDE}]`"
        yield error("E250", "other", f"undefined job handler '{node.name}'", node, fix)
    elif not callee.takes(len(node.args)):
        fix = f"pass `{node.name}` the arguments that `on {node.name}(…)` declares"
        yield error("E203", "other", arity_message(callee, len(node.args)), node, fix)
    elif in_steps(callee.root) and is_outside(callee) and not call.cancels:
        yield error(
            "E252",
            "other",
            f"'{callee.name}' is [{OUTSIDE}], so it has no transactions for `each` to commit",
            node,
            f"remove `[{OUTSIDE}]`, and enqueue the external work of each item with `later`",
        )


def _useless_cancel(call: JobCall) -> Diagnostic:
    name = call.node.name
    message = f"`cancel {name}(…)` has no effect: the program has no `later {name}(…)`"
    return error("E250", "other", message, call.node, f"remove `cancel {name}(…)`")


def _check_placement(call: JobCall) -> Iterator[Diagnostic]:
    body, node = call.caller, call.node
    names = (*body.params, *_variables(body.root))
    word = "cancel" if call.cancels else "later"
    if word in names:
        yield error(
            "E253",
            "other",
            f"variable `{word}` shadows the keyword of this statement",
            node,
            "rename the variable",
        )
    if body.kind not in STORING or is_outside(body):
        where = "an [outside] handler" if is_outside(body) else f"the {body.kind} of a cell"
        yield error(
            "E253",
            "other",
            f"`{word}` is not allowed in {where}, because it needs a writable transaction",
            node,
            "move it to the handler that receives the result",
        )


def _variables(root: n.Node) -> Iterator[str]:
    for node in walk(root):
        if isinstance(node, n.Let | n.Assign | n.For | n.Binding):
            yield node.name
        elif isinstance(node, n.Lambda):
            yield node.param


# --- options -------------------------------------------------------------------------------------


def _is_count(option: n.Option) -> bool:
    return isinstance(option.value, n.Int) and option.value.value > 0 and option.until is None


def _is_tries(option: n.Option) -> bool:
    return _is_count(option) or isinstance(option.value, n.Forever)


def _is_duration(option: n.Option) -> bool:
    value = option.value
    return isinstance(value, n.Duration) and value.milliseconds > 0 and option.until is None


def _is_span(option: n.Option) -> bool:
    first, last = option.value, option.until or option.value
    if not (isinstance(first, n.Duration) and isinstance(last, n.Duration)):
        return False
    return 0 < first.milliseconds <= last.milliseconds


def _is_rate(option: n.Option) -> bool:
    count, per = option.value, option.until
    if not (isinstance(count, n.Int) and isinstance(per, n.Duration)):
        return False
    return count.value > 0 and per.milliseconds > 0


def _is_computed(option: n.Option) -> bool:
    return option.until is None


_VALUE_CHECKS: dict[str, Callable[[n.Option], bool]] = {
    "in": _is_computed,
    "at": _is_computed,
    "tries": _is_tries,
    "pause": _is_span,
    "timeout": _is_duration,
    "at_once": _is_count,
    "rate": _is_rate,
    "by": _is_computed,
    "priority": _is_count,
    "fair": _is_computed,
    "unique": _is_computed,
    "tenant": _is_computed,
}


def _option(option: n.Option) -> Iterator[Diagnostic]:
    known = annotations_of(Target.JOB).get(option.word)
    if known is None:
        message = f"`later` has no option '{option.word}'"
        fix = annotation_fix(option.word, Target.JOB)
        yield error("E251", "other", message, option, fix)
    elif not _VALUE_CHECKS[option.word](option):
        message = f"invalid value for option `{option.word}` of `later`"
        yield error("E251", "other", message, option, f"use the form `{known.example}`")


# --- callbacks ------------------------------------------------------------------------------------


def _check_callbacks(call: JobCall) -> Iterator[Diagnostic]:
    """Check that the `_done` and `_failed` callbacks take the job's arguments plus one."""
    callee = call.callee
    assert callee is not None
    for body, last in ((call.done, "result: Map"), (call.failed, "error: Map")):
        if body is None or body.handler is None or body.takes(len(callee.params) + 1):
            continue
        wanted = ", ".join((*callee.params, last.partition(":")[0]))
        yield error(
            "E255",
            "other",
            f"callback '{body.name}' of `later {callee.name}(…)` must have the parameters"
            f" ({wanted})",
            body.handler,
            f"write `on {body.name}({_params(callee)}{last})`",
        )


# --- restrictions on `[outside]` handlers ---------------------------------------------------------


def _outside_writes(body: Body, program: Program) -> Iterator[Diagnostic]:
    """Report the first write by an `[outside]` handler, either direct or through a callee."""
    for wanted in (Effect.TRANSACTIONAL & ~Effect.WRITE_JOBS, Effect.WRITE_JOBS):
        for one, call in effects_of(program).reached(body, wanted):
            if wanted is Effect.WRITE_JOBS and is_outside(one.body):
                continue  # reported as E253
            what = f"writes '{one.slot[1].name}'" if one.slot else f"uses `{one.name}`"
            via = f" via `{call.callee.name}`" if call else ""
            yield error(
                "E254",
                "other",
                f"[outside] handler '{body.name}' has no transaction, but {what}{via}",
                (call or one).node,
                f"return the value, and write it in `on {body.name}_done(…, result: Map)`",
            )
            return


def check_job_timeouts(context: CheckContext) -> Iterator[Diagnostic]:
    """Compare the timeout of each `[outside]` job with the literal timeouts that it reaches."""
    for call in job_calls(context.program):
        if call.cancels or call.callee is None or not is_outside(call.callee):
            continue
        longest, what = max(_timeouts(call.callee, context.effects), default=(0, ""))
        allowed = _timeout_of(call)
        if allowed is not None and allowed < longest:
            outer, inner = (format_exactly(ms, TIME_UNITS) for ms in (allowed, longest))
            yield diagnose(
                "W256",
                f"the job timeout ({outer}) is shorter than the timeout of {what} ({inner})",
                call.node,
                f"add the job option `timeout {inner}`, or reduce the inner timeout",
            )


def _timeout_of(call: JobCall) -> int | None:
    """Return a job's timeout in ms, or None if the option is invalid, which E251 reports."""
    given = tuple(option for option in call.node.options if option.word == "timeout")
    if not all(isinstance(option.value, n.Duration) for option in given):
        return None
    only_timeout = n.Later(call.node.name, (), given)
    return policy_of(only_timeout, call.callee).get("timeout", DEFAULT_TIMEOUT_MS)


def _timeouts(job: Body, effects: ProgramEffects) -> Iterator[tuple[int, str]]:
    """Yield each literal timeout that a job reaches, in ms, with a description of its call."""
    bodies = effects.graph.reachable([job], effects.graph.named_callees)
    for one in effects.in_bodies(bodies, Effect.PYTHON | Effect.NETWORK):
        given = options(one.args).get("timeout") if one.name == "http_request" else None
        if isinstance(one.node, n.PythonCall) and one.node.timeout is not None:
            yield one.node.timeout, f"'{one.body.name}'"
        elif isinstance(given, n.Duration | n.Int):
            ms = given.value if isinstance(given, n.Int) else given.milliseconds
            yield ms, f"the `http_request` in '{one.body.name}'"


def advise_progress(context: CheckContext) -> Iterator[Diagnostic]:
    """Report each cell that follows its streams but never publishes to them."""
    for cell in context.program.all_cells:
        found = dict(stream_calls(context.resolution, cell))
        if found.keys() == {"sse_progress"} and not _may_have_generator(cell):
            yield diagnose(
                "A338",
                f"cell '{cell.name}' never calls `progress`, so this stream stays empty",
                found["sse_progress"],
                "a stream belongs to one cell: call `sse_progress` in the cell that publishes",
            )


def _may_have_generator(cell: n.Cell) -> bool:
    nodes = (*walk(handler.body) for handler in handlers_of(cell).values())
    return any(isinstance(node, n.PythonCall) for node in nodes)

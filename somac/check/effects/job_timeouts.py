"""Warning W256: a job's timeout cuts short a longer one in the code that the job runs."""

from __future__ import annotations

from collections.abc import Iterator

from ...frontend import nodes as n
from ...frontend.builtins import Effect
from ...frontend.diagnostics import Diagnostic
from ...resolve.bodies import Body
from ...resolve.call_syntax import options
from ...resolve.effects import ProgramEffects
from ...resolve.jobs import DEFAULT_TIMEOUT_MS, JobCall, is_outside, job_calls, policy_of
from ..context import CheckContext, warning


def check_job_timeouts(context: CheckContext) -> Iterator[Diagnostic]:
    """Compare the timeout of each `[outside]` job with the literal timeouts that it reaches."""
    for call in job_calls(context.program):
        if call.cancels or call.callee is None or not is_outside(call.callee):
            continue
        longest, what = max(_timeouts(call.callee, context.effects), default=(0, ""))
        allowed = _timeout_of(call)
        if allowed is not None and allowed < longest:
            yield warning(
                "W256",
                f"the job timeout ({_duration(allowed)}) is shorter than the timeout of {what}"
                f" ({_duration(longest)})",
                call.node,
                f"add the job option `timeout {_duration(longest)}`, or reduce the inner timeout",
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


def _duration(milliseconds: int) -> str:
    """Return a duration as a literal in the largest unit that divides it."""
    units = (("h", 3_600_000), ("min", 60_000), ("s", 1000), ("ms", 1))
    return next(f"{milliseconds // size}{unit}" for unit, size in units if not milliseconds % size)

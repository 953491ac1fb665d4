"""What edition 2028 changes about requests in jobs, and about what tests run."""

from __future__ import annotations

from collections.abc import Iterator

from ...frontend import nodes as n
from ...frontend.catalogue.builtins import Effect
from ...frontend.diagnostics import Diagnostic
from ...resolve.code.bodies import Body
from ...resolve.code.jobs import is_outside, job_calls, job_targets
from ..context import CheckContext
from ..traps.findings import builtin_uses, quiet, trap
from ..traps.statements import tails

_RESPONSES = ("http_request", "response")
_BODIES = ("http_get", "http_post")


def check_job_responses(context: CheckContext) -> Iterator[Diagnostic]:
    """Warn where a job returns a failed response as its result, and note its other requests."""
    found: dict[int, Diagnostic] = {}
    for job in {
        id(c.callee.root): c.callee for c in job_calls(context.program) if c.callee
    }.values():
        returned = _returned(context, job)
        bodies = context.effects.graph.reachable([job])
        for use in (use for body in bodies for use in builtin_uses(context, body)):
            if use.name not in (*_RESPONSES, *_BODIES) or (use.integer(0) or 400) < 400:
                continue
            fix = (
                f"in edition 2028, handle the status in `{job.name}_failed`; to keep it as data,"
                " return a Map of the fields that you need"
            )
            if id(use.node) in returned and (use.name in _RESPONSES or not is_outside(job)):
                message = f"job '{job.name}' succeeds even if this returns a status such as 402"
                found[id(use.node)] = trap("A439", message, use.node, fix)
            else:
                message = (
                    "edition 2028 fails a job at once if it returns most 4xx statuses from here"
                )
                found.setdefault(id(use.node), quiet(trap("A439", message, use.node, fix)))
    yield from found.values()


def _returned(context: CheckContext, job: Body) -> set[int]:
    """Return the ids of the nodes whose value may become the result of `job`."""
    seen: set[int] = set()
    pending = [(job, job.root)]
    while pending:
        body, node = pending.pop()
        if id(node) in seen:
            continue
        seen.add(id(node))
        nodes, sources = context.resolution.nodes(body), list(tails(node))
        if node is body.root:
            sources += (one.value for one in nodes if isinstance(one, n.Return))
        elif isinstance(node, n.Propagate):
            sources.append(node.value)
        elif isinstance(node, n.Name):
            writes = (one for one in nodes if isinstance(one, n.Let | n.Assign))
            sources += (one.value for one in writes if one.name == node.name)
        elif isinstance(node, n.Call):
            sources += {"with": node.args[:1], "merge": node.args}.get(node.name, ())
            if callee := context.resolution.callee(body, node):
                pending.append((callee, callee.root))
        pending += ((body, one) for one in sources)
    return seen


def changes_to_tests(context: CheckContext) -> Iterator[Diagnostic]:
    """Note the external calls that tests may reach, and a start hook that assertions now run."""
    tests = [one for one in context.bodies if one.is_test]
    if not tests:
        return
    entries = [one for one in context.bodies if one.is_entry]
    hooks = [one for one in entries if one.name in ("init", "start") and not one.params]
    for hook in hooks:
        message = "edition 2028 runs this before single assertions too, and its failure fails tests"
        yield quiet(trap("A439", message, hook.root, "check that `soma test` passes"))
    has_blocks = any(one.kind == "test" for one in tests)
    timers = [one for one in entries if has_blocks and one.kind != "handler"]
    graph, jobs = context.effects.graph, job_targets(context.program)

    def successors(body: Body) -> list[Body]:
        enqueued = jobs[id(body.root)] if has_blocks else []
        return [*graph.callees(body), *enqueued]

    bodies = graph.reachable([*tests, *hooks, *timers], successors)
    for one in context.effects.in_bodies(bodies, Effect.NETWORK | Effect.SEND):
        message = "edition 2028 fails a test that makes this call without a stub"
        yield quiet(trap("A439", message, one.node, "use `stub` or `passthrough` in the test"))

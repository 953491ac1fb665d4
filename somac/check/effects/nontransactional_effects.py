"""External effects that may survive a rollback or happen twice (A311, A331, A333 and A334)."""

import re
from collections.abc import Iterator

from ...flow.origins import OriginFinder, Role
from ...flow.term_graph import term_graph
from ...flow.terms import Origin
from ...flow.texts import CONTENT, Reading, TextFinder
from ...frontend import nodes as n
from ...frontend.catalogue.builtins import Effect
from ...frontend.diagnostics import Diagnostic
from ...resolve.annotations.routes import EFFECTS
from ...resolve.annotations.scale_settings import consistency_of, is_replicated
from ...resolve.code.bodies import Body
from ...resolve.code.callgraph import CallEdge
from ...resolve.code.effects import Operation
from ...resolve.code.jobs import internal_handlers, is_outside, job_calls
from ...resolve.code.python_modules import ATTEMPT_PARAMETER, takes_attempt
from ..context import CheckContext, diagnose
from .jobs import STORING

_NEEDS_TRANSACTION = Effect.CHANGES & ~Effect.IRREVOCABLE
_IDEMPOTENT = ("GET", "HEAD", "OPTIONS", "PUT", "DELETE")
"""The methods of which a repetition has no further effect (RFC 9110, section 9.2.2)."""
_METHOD = Reading(word=re.compile(r"(?!)"))


def check_idempotency(context: CheckContext) -> Iterator[Diagnostic]:
    """Report transactions that send and write, and jobs that send no idempotency key."""
    if not context.effects.in_bodies(context.bodies, Effect.SEND):
        return
    jobs = {id(call.callee.root): call.callee for call in job_calls(context.program) if call.callee}
    keyless: dict[object, Diagnostic] = {}
    for job in jobs.values():
        # A transaction that sends and writes has an error of its own.
        if is_outside(job) or not context.effects.summary(job) & Effect.WRITE_DATA:
            for diagnostic in _without_key(job, context):
                keyless.setdefault(diagnostic.span, diagnostic)
    yield from keyless.values()
    for body in _transactions(context):
        if context.effects.summary(body) & Effect.SEND:
            yield from _in_transaction(body, context)


def _transactions(context: CheckContext) -> list[Body]:
    """Return the handlers and timers, without `[outside]` ones and helpers that only those use."""
    graph, entries = context.effects.graph, [body for body in context.bodies if body.is_entry]
    jobs = (x for job in job_calls(context.program) for x in (job.callee, job.done, job.failed))
    helpers = internal_handlers(context.program) | {id(x.root) for x in entries if x.name[0] == "_"}
    helpers &= {id(x.root) for x in graph.reachable(filter(is_outside, entries))}
    helpers -= {id(x.root) for x in jobs if x}
    # A transaction that also uses such a helper is reported itself.
    return [body for body in entries if not is_outside(body) and id(body.root) not in helpers]


def _without_key(job: Body, context: CheckContext) -> Iterator[Diagnostic]:
    effects, unaccepted = context.effects, _unaccepted(job, context)
    bodies = effects.graph.reachable([job], effects.graph.named_callees)
    sent = effects.in_bodies([x for x in bodies if id(x.root) in unaccepted], Effect.SEND)
    sent = [call for call in sent if _needs_key(call, job, context)]
    if sent and not _has_key(bodies, context):
        message = f"job '{job.name}' may run twice, and `{sent[0].name}` sends no idempotency key"
        fix = "send `call_key()` as the header `Idempotency-Key`: it is the same for every attempt"
        if isinstance(sent[0].node, n.PythonCall):
            fix = (
                f"add the keyword-only parameter `{ATTEMPT_PARAMETER}` and send its `key`, or mark"
                " the function `pure` if it has no side effects"
            )
        fix += f"; if a repetition does no harm, add `{EFFECTS}` to '{sent[0].body.name}'"
        yield diagnose("A334", message, sent[0].node, fix)


def _needs_key(call: Operation, job: Body, context: CheckContext) -> bool:
    """Return whether a call may take effect again when its job is repeated."""
    if isinstance(call.node, n.PythonCall):
        return is_outside(job) and not takes_attempt(context.program, call.node)
    if call.name != "http_request" or not call.args:
        return False
    methods = TextFinder(_METHOD).texts(term_graph(context.program).term(call.body, call.args[0]))
    return any("".join(map(str, method)).upper() not in _IDEMPOTENT for method in methods)


def _has_key(bodies: list[Body], context: CheckContext) -> bool:
    """Return whether a job uses `call_key()`, or names a key that it does not draw anew."""
    operations = context.effects.in_bodies(bodies)
    if any(operation.name == "call_key" for operation in operations):
        return True
    changing = Effect.RANDOM | Effect.CLOCK
    draws = {id(operation.node) for operation in operations if operation.effects & changing}

    def role_of(origin: Origin) -> Role:
        if origin.mark.slot or isinstance(origin.mark.node, n.Later):
            return Role.CLEAN  # it is the same for every attempt
        return Role.SOURCE if id(origin.mark.node) in draws else Role.PASSAGE

    graph, finder = term_graph(context.program), OriginFinder(role_of, follows_operations=True)
    return any(
        not finder.origins(graph.term(body, value), CONTENT)
        for body in bodies
        for node in context.resolution.nodes(body)
        if isinstance(node, n.RecordBuilder)
        for name, value in node.entries
        if isinstance(name, n.Str) and "idempoten" in name.value.lower()
    )


def _in_transaction(body: Body, context: CheckContext) -> Iterator[Diagnostic]:
    effects = context.effects
    reached = effects.graph.reachable([body], effects.graph.named_callees)
    bodies = [one for one in reached if not is_outside(one)]
    if any(_is_strong(one.cell) for one in bodies):
        return  # covered by the more specific A311
    unaccepted = _unaccepted(body, context)
    sent = effects.in_bodies([one for one in bodies if id(one.root) in unaccepted], Effect.SEND)
    if sent and effects.in_bodies(bodies, Effect.WRITE_DATA):
        yield _before_commit("A333", body, sent[0], None, "a rollback does not undo the call")


def check_irrevocable(context: CheckContext) -> Iterator[Diagnostic]:
    """Report irrevocable calls in transactions on strong memory, which conflicts retry."""
    effects = context.effects
    if not effects.in_bodies(context.bodies, Effect.IRREVOCABLE):
        return
    strong = (body for body in context.bodies if _uses_strong_memory(body, context))
    retried = {id(body.root) for body in effects.graph.reaching(strong)}
    risk = "a retry after a conflict with another node repeats the call"
    for body in _transactions(context):
        if id(body.root) in retried:
            reported = set()
            unaccepted = _unaccepted(body, context)
            for one, call in effects.reached(body, Effect.IRREVOCABLE):
                if one.name not in reported and id(one.body.root) in unaccepted:
                    reported.add(one.name)
                    only_reads = not effects.summary(body) & _NEEDS_TRANSACTION
                    yield _before_commit("A311", body, one, call, risk, only_reads)


def check_outside_calls(context: CheckContext) -> Iterator[Diagnostic]:
    """Report the direct calls of `[outside]` handlers whose effects a rollback would not undo."""
    if not any(map(is_outside, context.bodies)):
        return
    effects = context.effects
    for body in context.bodies:
        if is_outside(body) or body.kind not in STORING or _accepts_effects(body):
            continue
        for step in effects.graph.steps(body):
            if is_outside(step.callee) and effects.summary(step.callee) & Effect.IRREVOCABLE:
                name = step.callee.name
                message = (
                    f"[outside] handler '{name}' is called inside a transaction: a rollback does"
                    " not undo its effects"
                )
                fix = f"write `later {name}(…)`; {_acceptance(body)}"
                yield diagnose("A331", message, step.node, fix)


def _accepts_effects(body: Body) -> bool:
    return body.handler is not None and EFFECTS in body.handler.annotations


def _unaccepted(body: Body, context: CheckContext) -> set[int]:
    """Return the ids of the code that `body` runs without passing a handler with `effects`."""
    graph = context.effects.graph
    reached = graph.reachable([body], lambda x: [] if _accepts_effects(x) else graph.callees(x))
    return {id(one.root) for one in reached if not _accepts_effects(one)}


def _acceptance(body: Body) -> str:
    subject = f"'{body.name}'" if body.handler else "a handler that makes the call"
    return f"if that does no harm, add `[{EFFECTS}]` to {subject}"


def _is_strong(cell: n.Cell | None) -> bool:
    return cell is not None and consistency_of(cell) == "strong"


def _uses_strong_memory(body: Body, context: CheckContext) -> bool:
    """Return whether `body` belongs to a strong cell, or uses the shared memory of one."""
    for one in context.effects.own(body):
        if one.effects & Effect.STATE and _is_strong(context.resolution.machine_cell(body.cell)):
            return True
        if one.slot and _is_strong(one.slot[0]) and is_replicated(context.program, *one.slot):
            return True
    return _is_strong(body.cell)


def _before_commit(
    code: str,
    body: Body,
    one: Operation,
    call: CallEdge | None,
    risk: str,
    only_reads: bool = False,
) -> Diagnostic:
    """Return the error for the operation `one`, which `body` reaches directly or by `call`."""
    subject = f"handler '{body.name}'" if body.kind == "handler" else f"`{body.kind}`"
    span, via = one.node.site, ""
    if call is not None:
        file = "" if span.source is body.root.span.source else f"{span.source.path}, "
        names = {"call": call.callee.name, "emit": f"emit {call.callee.name}"}
        via = f" ({file}line {span.line}, via `{names.get(call.kind, call.kind)}`)"
    message = f"{subject} of cell '{body.cell.name}' reaches '{one.name}'{via} before its commit"
    fix = "move the call to an `[outside]` handler, and enqueue that with `later f(…)`"
    if only_reads and body.handler is not None and body.handler.routes:
        fix = "this route writes nothing, so add `outside` to it: it then runs once per request"
    if one.effects & Effect.PYTHON:
        fix = f"mark the function `pure` if it has no side effects; otherwise {fix}"
    return diagnose(code, f"{message}: {risk}", (call or one).node, f"{fix}; {_acceptance(body)}")

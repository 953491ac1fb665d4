"""Checks the audiences of jobs and events, and proposes those that are missing."""

from collections.abc import Iterator
from functools import partial

from ...analyses.protected_flow import EVENTS, event_arguments, job_bodies, protected_flow
from ...frontend import nodes as n
from ...frontend.ast_walk import children, walk
from ...frontend.catalogue.builtins import Effect
from ...frontend.declarations.policies import CALLER
from ...frontend.diagnostics import Diagnostic
from ...frontend.linking.slot_names import spelling_of
from ...frontend.program import Program
from ...resolve.access.audiences import audience_of, channel_options, named_slot
from ...resolve.access.policies import bypasses, policies_at, policies_of
from ...resolve.annotations.access_control import PUBLIC
from ...resolve.code.bodies import Body
from ...resolve.code.call_syntax import calls
from ...resolve.code.effects import Operation, effects_of
from ...resolve.code.jobs import JobCall, is_unique, tenant_of_job
from ...resolve.web.event_offers import socket_handler
from ...resolve.web.progress_streams import stream_calls
from ..context import CheckContext, diagnose, error

_SENT = EVENTS | Effect.WRITE_STREAM
_PLAIN = (n.Name, n.Field, n.Int, n.Str, n.Hole, n.ListLit)


def audience_errors(program: Program) -> Iterator[Diagnostic]:
    """Yield the audiences that cannot be enforced, and the channels that cannot be used."""
    resolution = effects_of(program).resolution
    for body in resolution.bodies():
        nodes = resolution.nodes(body)
        for node in [part for part in nodes if isinstance(part, (n.Later, n.Emit, n.Call))]:
            for audience in node.audience:
                head = "invalid channels" if audience.kind == n.CHANNELS else "invalid audience"
                for problem, fix in _problems(program, body, node, audience):
                    yield error("E258", "other", f"{head}: {problem}", audience, fix)


def _problems(
    program: Program, body: Body, node: n.Node, audience: n.Audience
) -> Iterator[tuple[str, str]]:
    effects, is_job = effects_of(program), isinstance(node, n.Later)
    if isinstance(node, n.Call) and all(use.node is not node for use in effects.own(body, _SENT)):
        yield f"this `{node.name}` is not the builtin", "rename the handler"
    if any(use.effects & Effect.CHANGES for use in effects.within(body, walk(audience))):
        yield "it has side effects", "compute the value with `let` first"
    if audience.kind == n.CHANNELS:
        if isinstance(node, n.Call) and node.name == "progress":
            yield "a progress stream has none", "remove `to`: the stream's name is its channel"
        elif audience is not channel_options(node)[0]:
            yield (
                "an event has one `to`, with one value",
                'name several channels in a List: `to ["a", "b"]`',
            )
        return
    if audience_of(node)[1:] and (is_job or audience.kind == PUBLIC):
        yield "it cannot be combined with another", "keep one"
    if audience.kind == CALLER and not policies_of(program):
        yield "the program has no policies, and so records no callers", "add a policy"
    if audience.value is None:
        return
    if (named := named_slot(program, body, audience)) is None:
        yield "it names no row of a slot", "write `row slot[key]` or `row value of slot`"
    elif not any(policy.slot is named[1] for policy in policies_of(program)):
        yield f"slot '{named[1].name}' has no policy", "add one, or write `public`"
    elif audience.slot and (is_job or not protected_flow(program).judges_values(named[1])):
        who = "a job" if is_job else f"a policy of '{audience.slot}'"
        yield f"{who} needs the key of the row", f"write `row {audience.slot}[key]`"


def check_missing_audiences(context: CheckContext) -> Iterator[Diagnostic]:
    """Report the jobs and events whose audience matters and is not named."""
    program, effects = context.program, context.effects
    if not policies_of(program):
        return
    flow = protected_flow(program)
    jobs = [call for call in flow.jobs.values() if not call.cancels and call.callee]
    for call in jobs:
        is_written = not (call.caller.is_test or call.node.site in program.generated_spans)
        has_owner = call.node.audience or tenant_of_job(call.node)
        if is_written and not has_owner and (risk := _job_risk(context, call)):
            message = f"job '{call.node.name}' names no audience, so {risk}"
            yield _missing(call.node, message, _job_audience(context, call))
    in_jobs = effects.graph.reachable(*job_bodies(call) for call in jobs)
    called = (
        call.name for body in context.bodies for call in calls(context.resolution.nodes(body))
    )
    has_listeners = socket_handler(program) is not None or "sse" in called
    hides_rows = any(flow.hides(policy.slot) for policy in policies_of(program))
    events = effects.in_bodies((body for body in context.bodies if not body.is_test), _SENT)
    for event in (event for event in events if not audience_of(event.node)):
        head = f"the event of `{event.name}` names no audience, so it reaches"
        if not event.effects & EVENTS:
            if all(body.root is not event.body.root for body in in_jobs):
                yield _missing(
                    event.node, f"{head} only the call's user", _default(context, event.body)
                )
        elif not (hides_rows and (has_listeners or event.name == "publish")):
            continue
        elif flow.is_protected(event.body):
            message = f"{head} only those who may read all rows that it could reveal"
            yield _missing(event.node, message, _EventRows(context, event).audience())
        else:
            yield _missing(event.node, f"{head} every listener", PUBLIC)


def _missing(node: n.Node, message: str, proposal: str) -> Diagnostic:
    """An audience grants access, so only the author may write one."""
    fix = f"add `[row slot[key]]` or `[{CALLER}]`, or `[{PUBLIC}]` if anybody may see it"
    return diagnose(
        "W257", message, node, fix if proposal in ("", PUBLIC) else f"add `[{proposal}]`"
    )


def _default(context: CheckContext, body: Body) -> str:
    """Return the audience that a job or a progress value without a row has anyway."""
    is_open = body.handler is None and not protected_flow(context.program).is_protected(body)
    return PUBLIC if is_open else CALLER


def _keyed(slot: str, key: n.Node) -> str:
    """Return the audience for a row, or "" if its key cannot be repeated as written."""
    is_plain = all(isinstance(node, _PLAIN) for node in walk(key))
    return f"row {slot}[{key.span.text}]" if is_plain else ""


# --- jobs -----------------------------------------------------------------------------------------


def _is_observed(context: CheckContext, call: JobCall) -> bool:
    """Return whether a job's result or progress can be read."""
    for body in job_bodies(call):
        effects = context.effects.summary(body)
        may_yield = effects & Effect.PYTHON and any(stream_calls(context.resolution, body.cell))
        if effects & Effect.WRITE_STREAM or may_yield:
            return True
    return is_unique(call.node)


def _job_risk(context: CheckContext, call: JobCall) -> str:
    """Return what depends on a job's audience, or "" if nothing does."""
    graph, jobs = context.effects.graph, protected_flow(context.program).jobs.values()
    is_cancelled = any(other.cancels and other.callee == call.callee for other in jobs)
    if is_cancelled or _is_observed(context, call):
        return "its result, progress, key and cancellation belong to whoever enqueues it"
    reached = graph.reachable(
        job_bodies(call), lambda body: () if bypasses(body) else graph.callees(body)
    )
    uses = context.effects.in_bodies(body for body in reached if not bypasses(body))
    slots = [policy.slot.name for use in uses for policy in policies_at(context.program, use)]
    has_user = call.caller.kind in ("handler", "effect") and not bypasses(call.caller)
    return f"it loses its rows of '{slots[0]}' when its user does" if slots and has_user else ""


def _job_audience(context: CheckContext, call: JobCall) -> str:
    """Return an audience that reveals no other row, or "" if the author must choose."""
    flow, effects = protected_flow(context.program), context.effects
    if (row := flow.subject_of(call)) is None:
        return _default(context, call.caller)
    slot, key = row
    keys = (option.value for option in call.node.options if option.word == "unique")
    uses = effects.in_bodies(effects.graph.reachable(job_bodies(call)))
    reads_more = any(
        other is not slot or not use.args for use in uses for other in flow.hiding_slots([use])
    )
    if (reads_more and _is_observed(context, call)) or any(key not in walk(x) for x in keys):
        return ""
    return _keyed(spelling_of(context.program, call.caller.cell, slot), key)


# --- events ---------------------------------------------------------------------------------------


class _EventRows:
    """Traces the payload of an event to the rows from which it is built."""

    def __init__(self, context: CheckContext, event: Operation) -> None:
        self._effects, self._event, self._body = context.effects, event, event.body
        self._flow = protected_flow(context.program)
        self._nodes = context.resolution.nodes(event.body)
        self._writes = [
            (use.slot[1], use.args)
            for use in self._effects.own(event.body, Effect.WRITE_SLOT)
            if use.slot and use.args and self._flow.hides(use.slot[1])
            if use.node.span.end <= event.node.span.start
        ]
        self._seen: set[str] = set()
        self._spelling = partial(spelling_of, context.program, event.body.cell)

    def audience(self) -> str:
        """Return the rows as an audience, or "" if a part of the payload cannot be traced."""
        rows = [*self._rows(arg) for arg in event_arguments(self._event)]
        if not rows and len(self._writes) == 1 and self._writes[0][0].type.name == "Map":
            rows = [_keyed(self._spelling(self._writes[0][0]), self._writes[0][1][0])]
        return ", ".join(dict.fromkeys(rows)) if all(rows) else ""

    def _rows(self, node: n.Node) -> list[str]:
        if isinstance(node, n.Name):
            return self._rows_of_variable(node)
        if not self._flow.reads_private_data(self._body, [node]):
            return [*self._rows(child) for child in children(node)]
        use = self._effects.at(self._body, node)
        slots = self._flow.hiding_slots([use]) if use and use.args else []
        return [_keyed(self._spelling(slots[0]), use.args[0]) if use and slots else ""]

    def _rows_of_variable(self, name: n.Name) -> list[str]:
        flow, body = self._flow, self._body
        for slot, args in self._writes:
            if args[-1] == name and (args[1:] or slot.type.name == "List"):
                by_value = (
                    f"row {name.name} of {self._spelling(slot)}" if flow.judges_values(slot) else ""
                )
                return [(_keyed(self._spelling(slot), args[0]) if args[1:] else "") or by_value]
        if typed := flow.slot_of_parameter(body, name):
            return [f"row {name.name} of {self._spelling(typed)}"]
        if keyed := [slot for slot, key in flow.rows_of(body) if key == name and flow.hides(slot)]:
            return [_keyed(self._spelling(keyed[0]), name)]
        if name.name in self._seen or name.name[0].isupper():
            return []
        self._seen.add(name.name)
        if name.name in body.params:
            is_called = any(not edge.caller.is_test for edge in self._effects.graph.callers(body))
            return [""] if is_called or id(self._event.node) in flow.with_earlier_keys else []
        values = [
            node.value
            for node in self._nodes
            if isinstance(node, n.Let | n.Assign) and node.name == name.name
        ]
        is_sugar = not name.name.isidentifier()  # the subject of `?.`, which is traced by itself
        return [*self._rows(value) for value in values] if values or is_sugar else [""]

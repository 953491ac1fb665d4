"""Decides which code runs under row policies, and which as the system (design/serving.md)."""

from collections.abc import Collection, Iterator

from ...frontend import nodes as n
from ...frontend.program import LoweredWorkflow, Program, per_program, slots_of
from ..annotations.access_control import access_of
from ..annotations.routes import ERROR_HANDLER, START_HOOKS, is_published, is_redraw_handler
from ..code.bodies import Body
from ..code.callgraph import call_graph
from ..code.jobs import internal_handlers, job_calls, job_targets, tenant_of_job
from .audiences import named_row
from .policies import bypasses, policies_of


@per_program
def rights_of(program: Program) -> ProgramRights:
    """Return the program's rights."""
    return ProgramRights(program)


def is_exempt(body: Body) -> bool:
    """Return whether a body runs as the system, whoever has called it."""
    return bypasses(body) or body.kind in ("invariant", "rule")


class ProgramRights:
    """The rights with which a serving node runs each body. A helper or a job may have both.

    `entries` are the handlers, jobs and callbacks that start a transaction under policies.
    """

    def __init__(self, program: Program) -> None:
        graph, policies = call_graph(program), policies_of(program)
        self.analyses = program.analyses
        self._graph, self._jobs = graph, job_targets(program)
        for flow in program.workflows:  # the runtime enqueues some of them for a run's user
            (start,) = self._bodies_of(flow, [flow.spec.name])
            self._jobs[id(start.root)] += self._bodies_of(flow, flow.spec.continuations)
        requested = [x for x in client_handlers(program) if not bypasses(x)] if policies else []
        restricted = graph.reachable(requested, self.restricted_successors)
        self._restricted = {id(body.root) for body in restricted}
        jobs = (*self._jobs.get(id(body.root), ()) for body in restricted)
        entries = {id(body.root): body for body in (*requested, *jobs) if self.is_restricted(body)}
        self.entries = list(entries.values())
        exempt = [x for x in graph.bodies if not (self.is_restricted(x) or x.is_test)]
        exempt += filter(_is_start_hook, graph.bodies)  # even if a client can call it too
        self._system = {id(body.root) for body in graph.reachable(exempt, self.successors)}
        with_user = (body for body in requested if not _is_webhook(body))
        identified = graph.reachable(with_user, self.restricted_successors)
        self._anonymous = self._restricted - {id(body.root) for body in identified}
        scripts = (body for body in requested if body.handler and not is_published(body.handler))
        self._scripted = {id(body.root) for body in graph.reachable(scripts, self.successors)}

    def is_scripted(self, body: Body) -> bool:
        """Return whether an unpublished handler, such as one for `soma run`, leads to a body."""
        return id(body.root) in self._scripted

    def is_anonymous(self, body: Body) -> bool:
        """Return whether a body runs under policies, but only for webhooks, which have no user."""
        return id(body.root) in self._anonymous

    def is_restricted(self, body: Body) -> bool:
        """Return whether a body may run under policies."""
        return id(body.root) in self._restricted

    def is_confined(self, body: Body) -> bool:
        """Return whether a body may run within one tenant, as `later … [tenant key]` makes it.

        It then has the system's rights to that tenant's rows, and is anonymous in other slots.
        """
        return id(body.root) in self._confined()

    @per_program
    def _confined(self) -> set[int]:
        calls = (call for call in job_calls(self._graph.program) if tenant_of_job(call.node))
        jobs = (job for call in calls for job in (call.callee, call.done, call.failed) if job)
        entries = [job for job in jobs if not is_exempt(job)]
        return {id(x.root) for x in self._graph.reachable(entries, self.restricted_successors)}

    def may_be_system(self, body: Body) -> bool:
        """Return whether the program itself may run a body as the system."""
        return id(body.root) in self._system

    def kept_slots(self, body: Body) -> tuple[n.Slot, ...]:
        """Return the slots in which a job or a callback may keep the right to a row."""
        return tuple(self._kept().get(id(body.root), ()))

    @per_program
    def _kept(self) -> dict[int, list[n.Slot]]:
        program, kept = self._graph.program, dict[int, list[n.Slot]]()
        for call in job_calls(program):
            rows = [named_row(program, call.caller, audience) for audience in call.node.audience]
            for job in filter(None, (call.callee, call.done, call.failed)):
                kept.setdefault(id(job.root), []).extend(row[0][1] for row in rows if row)
        for flow in (flow for flow in program.workflows if flow.kept):
            for job in self._bodies_of(flow, flow.spec.continuations):
                kept.setdefault(id(job.root), []).append(slots_of(job.cell)[flow.kept])
        return kept

    def _bodies_of(self, flow: LoweredWorkflow, names: Collection[str]) -> list[Body]:
        own = (body for body in self._graph.bodies if body.cell.name == flow.cell)
        return [body for body in own if body.handler and body.name in names]

    def successors(self, body: Body) -> list[Body]:
        """Return the callees of a body, and the jobs and steps that it may start."""
        return self._graph.callees(body) + self._jobs.get(id(body.root), [])

    def restricted_successors(self, body: Body) -> Iterator[Body]:
        """Yield the callees and jobs that run with the rights of a body's caller."""
        return (callee for callee in self.successors(body) if not is_exempt(callee))


def _is_start_hook(body: Body) -> bool:
    return body.is_entry and body.name in START_HOOKS and not body.params


def _is_webhook(body: Body) -> bool:
    access = access_of(body.handler) if body.handler else None
    return access is not None and bool(access.signed) and not (access.user or access.roles)


def client_handlers(program: Program) -> Iterator[Body]:
    """Yield the handlers that run for a client, which include those that show its errors."""
    internal = internal_handlers(program)
    for body in call_graph(program).bodies:
        if body.is_entry and body.handler:
            is_hook = _is_start_hook(body)
            is_closed = is_hook or body.name.startswith("_") or id(body.root) in internal
            is_called = is_published(body.handler) or ERROR_HANDLER in body.handler.annotations
            if is_called or not is_closed or is_redraw_handler(program, body.handler):
                yield body


def only_redraws(program: Program, body: Body) -> bool:
    """Return whether a handler runs only as a part of the routes that are `rejected_to` it."""
    handler = body.handler
    return handler is not None and not handler.routes and is_redraw_handler(program, handler)

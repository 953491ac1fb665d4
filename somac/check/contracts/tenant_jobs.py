"""Checks the jobs that run within a tenant, and the timers whose work for a tenant does not."""

from collections import defaultdict
from collections.abc import Iterator

from ...analyses.protected_flow import job_bodies
from ...frontend import nodes as n
from ...frontend.ast_walk import walk
from ...frontend.declarations.foreign_keys import fields_of
from ...frontend.declarations.tenant_slots import tenant_path
from ...frontend.diagnostics import Diagnostic
from ...frontend.program import Program
from ...resolve.access.audiences import named_slot
from ...resolve.access.policies import BYPASS, bypasses, restricting, slots_at
from ...resolve.access.rights import is_exempt, rights_of
from ...resolve.access.tenants import Tenant, tenant_of
from ...resolve.access.unchecked_code import policy_operations
from ...resolve.annotations.routes import is_published
from ...resolve.code.bodies import Body
from ...resolve.code.effects import Operation
from ...resolve.code.jobs import JobCall, job_calls, tenant_of_job
from ..context import CheckContext, error

_ROW_LISTINGS = ("keys", "values", "list")
_LISTINGS = (*_ROW_LISTINGS, "len")


def check_tenant_jobs(context: CheckContext) -> Iterator[Diagnostic]:
    """Check each `later … [tenant key]`, and report where a timer needs one."""
    program, tenant = context.program, tenant_of(context.program)
    confined = [call for call in job_calls(program) if tenant_of_job(call.node)]
    for call in confined:
        for problem, fix in _problems(context, call):
            message = f"job '{call.node.name}' cannot run within a tenant: {problem}"
            yield error("E590", "other", message, call.node, fix)
    if tenant and confined:
        yield from _foreign_slots(context)
    if tenant:
        yield from _TimerWork(context, tenant).errors()


def _problems(context: CheckContext, call: JobCall) -> Iterator[tuple[str, str]]:
    graph, rights = context.effects.graph, rights_of(context.program)
    if tenant_of(context.program) is None:
        yield "the program declares none", "declare `tenant org in orgs { … }`"
    elif call.node.site in context.program.generated_spans:
        yield "it is a step, which has the rights of its run", "start the run from such a job"
    elif call.callee and bypasses(call.callee):
        yield f"its handler has `{BYPASS}`", "remove that, and move what needs it to a helper"
    else:
        routes = (body for body in rights.entries if body.handler and is_published(body.handler))
        for route in routes:
            reached = graph.reachable([route], rights.restricted_successors)
            if any(body.root is call.caller.root for body in reached):
                fix = f"remove `tenant`, or check the user and enqueue it under `[{BYPASS}]`"
                yield f"a user of '{route.name}' would gain the rights of the whole tenant", fix
                return


def _foreign_slots(context: CheckContext) -> Iterator[Diagnostic]:
    """Report the uses of slots outside the tenant, whose policies would silently hide the rows."""
    program, rights = context.program, rights_of(context.program)
    for use in context.effects.in_bodies(filter(rights.is_confined, context.bodies)):
        for slot in slots_at(program, use):
            if _needs_user(program, slot, use):
                message = (
                    f"a job within a tenant has no user, so it cannot use '{slot.name}',"
                    " which belongs to no tenant"
                )
                fix = f"use it in a small helper with `[{BYPASS}]`"
                yield error("E591", "other", message, use.node, fix)


def _needs_user(program: Program, slot: n.Slot, use: Operation) -> bool:
    is_cascade = use.name == "delete" and not use.args
    if tenant_path(slot) or program.is_generated(slot.name) or is_cascade:
        return False
    operations = set(policy_operations(use))
    policies = restricting(program, slot, writes=True)
    return any(not x.is_public and operations.intersection(x.operations) for x in policies)


class _TimerWork:
    """Finds where the system's timers turn to one tenant, and can still list the rows of all."""

    def __init__(self, context: CheckContext, tenant: Tenant) -> None:
        self._context, self._tenant = context, tenant
        self._jobs: dict[int, list[JobCall]] = {}
        for call in job_calls(context.program):
            if not (call.cancels or tenant_of_job(call.node)):
                self._jobs.setdefault(id(call.caller.root), []).append(call)

    def errors(self) -> Iterator[Diagnostic]:
        """Yield one error for each loop over the tenants, and for each job about a tenant's row."""
        timers = (body for body in self._context.bodies if body.kind in ("every", "after"))
        reported: set[int] = set()
        for body in self._context.effects.graph.reachable(timers, self._successors):
            for node in self._context.resolution.nodes(body):
                listings = self._listings(body, self._work_for_tenant(body, node))
                if new := [use for use in listings if id(use.node) not in reported]:
                    reported.update(id(use.node) for use in new)
                    yield self._error(node, new[0])

    def _successors(self, body: Body) -> list[Body]:
        """Return the callees and jobs that run as the system, although nothing says so."""
        jobs = [*job_bodies(call) for call in self._jobs.get(id(body.root), ())]
        return [x for x in (*self._context.effects.graph.callees(body), *jobs) if not is_exempt(x)]

    def _work_for_tenant(self, body: Body, node: n.Node) -> list[n.Node]:
        """Return the nodes that a statement runs or uses for a single tenant, if it does."""
        match node:
            case (
                n.For(iterable=source, body=work)
                | n.Each(iterable=source, step=work)
                | n.Call(args=(source, *_, n.Lambda() as work))
            ):
                if any(self._turns_to_tenant(slot, work) for slot in self._listed(body, source)):
                    return self._with_definitions(body, work)
            case n.Later():
                rows = (named_slot(self._context.program, body, x) for x in node.audience)
                names_row = any(row and tenant_path(row[1]) for row in rows)
                listed = (*self._listed(body, arg) for arg in node.args)
                if names_row or any(slot is self._tenant.slot for slot in listed):
                    return [node]
        return []

    def _turns_to_tenant(self, slot: n.Slot, work: n.Node) -> bool:
        """Return whether a loop over a slot visits the tenants, or uses the tenant of each row."""
        if slot is self._tenant.slot:
            return True
        if not (path := tenant_path(slot)):
            return False
        fields = fields_of(path)
        return not fields or any(
            isinstance(node, n.Field) and node.name == fields[-1] for node in walk(work)
        )

    def _listed(self, body: Body, source: n.Node) -> list[n.Slot]:
        """Return the slots whose keys or rows a value may have, also from a variable or helper."""
        effects, nodes = self._context.effects, self._with_definitions(body, source)
        callees = [edge.callee for node in nodes for edge in effects.graph.edges_at(body, node)]
        uses = [*effects.within(body, nodes), *effects.in_bodies(effects.graph.reachable(callees))]
        return [use.slot[1] for use in uses if use.slot and use.name in _ROW_LISTINGS]

    def _with_definitions(self, body: Body, root: n.Node) -> list[n.Node]:
        """Return the nodes of some code, and those that compute the variables which it reads."""
        resolution, nodes = self._context.resolution, list(walk(root))
        scopes, definitions = resolution.scopes(body), defaultdict(list)
        for node in resolution.nodes(body):
            if isinstance(node, n.Let | n.Assign):
                definitions[scopes.var(node)].append(node.value)
        for node in nodes:  # grows during iteration
            if isinstance(node, n.Name) and (var := scopes.var(node)):
                nodes += (*walk(value) for value in definitions.pop(var, ()))
        return nodes

    def _listings(self, body: Body, nodes: list[n.Node]) -> list[Operation]:
        """Return the listings of the tenant's slots that some nodes run as the system."""
        if not nodes:
            return []
        effects, inside = self._context.effects, set(map(id, nodes))
        started = [edge.callee for node in nodes for edge in effects.graph.edges_at(body, node)]
        for call in self._jobs.get(id(body.root), ()):
            if id(call.node) in inside:
                started += job_bodies(call)
        reached = effects.graph.reachable(
            [x for x in started if not is_exempt(x)], self._successors
        )
        uses = [use for use in effects.own(body) if id(use.node) in inside]
        uses += effects.in_bodies(reached)
        return [
            use for use in uses if use.name in _LISTINGS and use.slot and tenant_path(use.slot[1])
        ]

    def _error(self, node: n.Node, listing: Operation) -> Diagnostic:
        assert listing.slot is not None
        message = (
            f"this work of a timer is for one tenant, but '{listing.body.name}' can list the"
            f" '{listing.slot[1].name}' of all tenants"
        )
        fix = (
            f"run it as a job within that tenant: `later … [tenant {self._tenant.role.params[1]}]`;"
            f" or list them in a handler with `[{BYPASS}]`"
        )
        return error("E592", "other", message, node, fix)

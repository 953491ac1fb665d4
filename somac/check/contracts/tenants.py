"""Checks a tenant's role, the slots that decide it, and those that omit their tenant field."""

import re
from collections.abc import Iterator
from dataclasses import replace
from functools import partial

from ...frontend import nodes as n
from ...frontend.ast_walk import walk
from ...frontend.catalogue.builtins import Effect
from ...frontend.declarations.foreign_keys import KEY, fields_of, foreign_keys, type_at
from ...frontend.declarations.policies import WRITES
from ...frontend.declarations.tenant_roles import tenant_error
from ...frontend.declarations.tenant_slots import CUSTOM_POLICIES, NO_TENANT, has_members_policy
from ...frontend.diagnostics import Diagnostic
from ...frontend.program import Program, slots_of
from ...frontend.syntax.printer import type_text
from ...frontend.text_edits import Edit
from ...resolve.access.audiences import is_public_slot
from ...resolve.access.policies import is_protected, policies_of
from ...resolve.access.tenants import Tenant, tenant_of
from ...resolve.annotations.slot_annotations import slot_annotations
from ...resolve.code.bodies import Body
from ...resolve.code.jobs import job_calls
from ...resolve.data_flow.fresh_keys import inserting_handlers
from ..context import CheckContext, diagnose

_ROLE_KINDS = ("Variant", "String", "Bool", "Unit", "Any", "Never")


def check_tenant(context: CheckContext) -> Iterator[Diagnostic]:
    """Check the program's tenant, if it has one."""
    if tenant := tenant_of(context.program):
        yield from _role_errors(context, tenant)
        yield from _open_grants(context, tenant)
        yield from _slots_without_roles(context.program, tenant)
        yield from (_unmarked_slot(*unmarked) for unmarked in unmarked_slots(context.program))
        yield from _leftover_rows(context, tenant)


def without_tenant_handlers(program: Program, diagnostic: Diagnostic) -> Diagnostic:
    """Return a diagnostic that names the declaration in place of the handlers that it became."""
    if (tenant := tenant_of(program)) is None:
        return diagnostic
    names = re.compile(rf"(handler )?['`]?(\w+\.)?({tenant.role.name}|{tenant.test.name})['`]?")
    worded = partial(names.sub, "the tenant declaration")
    fix = diagnostic.fix and worded(diagnostic.fix)
    return replace(diagnostic, message=worded(diagnostic.message), fix=fix)


def _role_errors(context: CheckContext, tenant: Tenant) -> Iterator[Diagnostic]:
    role, nodes = context.types.result(tenant.role), context.resolution.nodes(tenant.role)
    caller, key = tenant.role.params
    if unused := [name for name in (caller, key) if n.Name(name) not in nodes]:
        problem = f"the role does not depend on `{unused[0]}`, so it isolates nothing"
        fix = f"write a lookup such as `members[({key}, caller.user)]`, or compare a claim"
        yield tenant_error(tenant.node, problem, fix)
    elif any(option.kind not in _ROLE_KINDS for option in role.options):
        problem = f"a role is a variant, a String or a Bool, but this is {role}"
        yield tenant_error(
            tenant.role.root, problem, "select a field such as `?.role`, or use `has`"
        )


def _open_grants(context: CheckContext, tenant: Tenant) -> Iterator[Diagnostic]:
    """Report the tenants and the memberships that every member could write."""
    reads = context.effects.reached(tenant.role, Effect.READ_SLOT)
    deciding = [tenant.slot, *(read.slot[1] for read, _ in reads if read.slot)]
    # A policy that admits further roles does not restrict those of the slot.
    stated = [
        policy
        for policy in policies_of(context.program)
        if not (policy.node.of_tenant or policy.node.of_roles or policy.node.admits)
    ]
    for slot in filter(has_members_policy, {id(slot): slot for slot in deciding}.values()):
        covered = {*policy.operations for policy in stated if policy.slot is slot}
        needed = ("insert",) if slot.type.name == "List" else WRITES
        if missing := ", ".join(name for name in needed if name not in covered):
            content = "the tenants" if slot is tenant.slot else "their roles"
            who = "its roles" if slot.tenant and slot.tenant.roles else "every member"
            problem = f"{who} could write '{slot.name}', which holds {content}"
            fix = f'say who may: `policy "…" [{missing}] for row in {slot.name} {{ … }}`'
            yield tenant_error(slot, problem, fix)


def _slots_without_roles(program: Program, tenant: Tenant) -> Iterator[Diagnostic]:
    """Report the slots that are wholly open to a role which another slot admits to some rows."""
    policies = policies_of(program)
    if (role := next((*policy.node.admits for policy in policies), None)) is None:
        return
    for slot in (policy.slot for policy in policies if policy.node.of_tenant):
        if slot is not tenant.slot and slot.tenant and not slot.tenant.roles:
            problem = f"'{slot.name}' is open to every role, including {role.span.text}"
            fix = f"name those that use all its rows: `tenant({tenant.field_of(slot)}, roles(…))`"
            yield tenant_error(slot, problem, fix)


def _leftover_rows(context: CheckContext, tenant: Tenant) -> Iterator[Diagnostic]:
    """Report the slots whose rows may stay when their tenant is deleted.

    There is no edit, because only the author can decide that data is to be deleted.
    """
    graph, name = context.effects.graph, tenant.slot.name
    uses = context.effects.on_slot(tenant.slot)
    deleters = [use.body for use in uses if use.name == "delete" and not use.body.is_test]
    if not deleters:
        return
    if _may_reuse_keys(context, tenant.slot):  # before a job has deleted the rows
        callers = (body for body in graph.reaching(deleters) if not body.is_test)
        erased = _erased_by(context, graph.reachable(callers), by_cascade=False)
        for slot, path in _untied_slots(context.program, tenant, erased):
            message = (
                f"rows of '{slot.name}' may outlive their tenant, and a new tenant with the"
                " same key would inherit them"
            )
            fix = (
                f"add `references({path} -> {name}, cascade)`, or create tenants"
                " under keys from `next_id()` or `uuid()`"
            )
            yield diagnose("W135", message, slot, fix)
        return
    timers = [body for body in graph.bodies if body.kind == "every"]
    erased = _erased_by(context, _surrounding_code(context, deleters + timers), by_cascade=True)
    for slot, path in _untied_slots(context.program, tenant, erased):
        message = f"deleting a row of '{name}' does not delete its '{slot.name}'"
        fix = (
            f"declare `references({path} -> {name}, cascade)`, or delete the rows"
            " before their tenant, in batches if they are many"
        )
        yield diagnose("W136", message, slot, fix)


def _may_reuse_keys(context: CheckContext, tenants: n.Slot) -> bool:
    """Return whether handlers create tenants, and none does so under a generated key."""
    uses = (use for use in context.effects.on_slot(tenants) if not use.body.is_test)
    writes = [use for use in uses if use.name == "set" and use.args]
    for write in writes:
        parts = list(walk(write.args[0]))
        for let in (x for x in context.resolution.nodes(write.body) if isinstance(x, n.Let)):
            parts += walk(let.value) if n.Name(let.name) in parts else ()
        graph = context.effects.graph
        helpers = (edge.callee for part in parts for edge in graph.edges_at(write.body, part))
        parts += [*context.resolution.nodes(body) for body in graph.reachable(helpers)]
        draws_uuid = n.Call("uuid", ()) in parts
        if draws_uuid or inserting_handlers(context.program, write.args[0]) is not None:
            return False
    return bool(writes)


def _erased_by(context: CheckContext, bodies: list[Body], by_cascade: bool) -> set[int]:
    """Return the ids of the slots from which some bodies delete. A cascade has no arguments."""
    deletions = (use for use in context.effects.in_bodies(bodies) if use.name == "delete")
    return {id(use.slot[1]) for use in deletions if use.slot and (use.args or by_cascade)}


def _untied_slots(
    program: Program, tenant: Tenant, erased: set[int]
) -> Iterator[tuple[n.Slot, str]]:
    """Yield the tenant's slots whose rows last, each with the path of its tenant field.

    Rows do not last if they expire, or if required foreign keys tie them to an `erased` slot.
    """
    keys = [*foreign_keys(cell) for cell in program.all_cells]
    required = [key for key in keys if not type_at(program, key.slot, key.path).optional]
    slots = [*slots_of(cell).values() for cell in program.all_cells]
    tied = [slot for slot in slots if id(slot) in erased and tenant.field_of(slot)]
    for parent in tied:  # grows during iteration
        tied += [x.slot for x in required if x.parent(program) is parent and x.slot not in tied]
    for slot in (slot for slot in slots if slot not in tied):
        if (path := tenant.field_of(slot)) and not slot_annotations(program, slot).expires:
            yield slot, path


def _surrounding_code(context: CheckContext, bodies: list[Body]) -> list[Body]:
    """Return the handlers that lead to `bodies`, and all that those call or enqueue."""
    graph = context.effects.graph
    enqueued = [
        (job.caller, handler)
        for job in job_calls(context.program)
        for handler in (job.callee, job.done, job.failed)
        if handler and not job.cancels
    ]

    def predecessors(body: Body) -> list[Body]:
        callers = [edge.caller for edge in graph.callers(body)]
        callers += (caller for caller, handler in enqueued if handler.root is body.root)
        return [caller for caller in callers if not caller.is_test]

    def successors(body: Body) -> list[Body]:
        jobs = [handler for caller, handler in enqueued if caller.root is body.root]
        return graph.callees(body) + jobs

    return graph.reachable(graph.reachable(bodies, predecessors), successors)


def unmarked_slots(program: Program) -> Iterator[tuple[n.Cell, n.Slot, str]]:
    """Yield the slots that should name their tenant field, each with the path of that field."""
    if (tenant := tenant_of(program)) is None:
        return
    cells = (cell for cell in program.all_cells if cell.kind != "test")
    slots = [(cell, slot) for cell in cells for slot in slots_of(cell).values()]
    paths = (tenant.field_of(slot) or KEY for _, slot in slots)
    usual = {tenant.role.params[1], *(path for path in paths if fields_of(path))}
    for cell, slot in slots:
        if slot.tenant or program.is_generated(slot.name):
            continue
        if path := next(_tenant_paths(program, tenant, cell, slot, usual), None):
            yield cell, slot, path


def _tenant_paths(
    program: Program, tenant: Tenant, cell: n.Cell, slot: n.Slot, usual: set[str]
) -> Iterator[str]:
    """Yield the paths at which every row of a slot evidently has a tenant."""
    keys = (key for key in foreign_keys(cell) if key.slot is slot and not key.target_field)
    paths = [key.path for key in keys if key.parent(program) is tenant.slot]
    record = program.records.get(slot.type.args[-1].name) if slot.type.args else None
    if record:
        paths += (field.name for field in record.fields if field.name in usual)
    expected = type_text(tenant.slot.type.args[0])
    return (path for path in paths if type_text(type_at(program, slot, path)) == expected)


def _unmarked_slot(cell: n.Cell, slot: n.Slot, path: str) -> Diagnostic:
    message = f"slot '{slot.name}' has a tenant in `{path}`, but nothing keeps its rows within it"
    accept = f"or add `{NO_TENANT}` if its rows belong to no tenant"
    if is_public_slot(slot):
        return diagnose("W127", message, slot, f"replace `public` by `tenant({path})`, {accept}")
    if is_protected(cell, slot.name):
        # No edit: its policies may admit outsiders, on purpose or because the property is missing.
        custom = f"`tenant({path}, {CUSTOM_POLICIES})` if its policies are to admit outsiders"
        return diagnose("W127", message, slot, f"add `tenant({path})`, or {custom}, {accept}")
    reported = diagnose("W127", message, slot, f"add `tenant({path})`, {accept}")
    return replace(reported, edits=(_property_edit(slot, f"tenant({path})"),))


def _property_edit(slot: n.Slot, text: str) -> Edit:
    """Return the edit that gives a slot another property."""
    last = slot.properties[-1] if slot.properties else slot.tenant or slot.was
    at, added = (last.span.end, f", {text}") if last else (slot.span.end, f" [{text}]")
    return Edit(at, at, added)

"""Puts the access table of a program together: its policies, its routes and its public copies."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import suppress
from functools import cache, partial

from ...frontend import nodes as n
from ...frontend.declarations.policies import READ, WRITES
from ...frontend.program import Program
from ...manifest import Manifest
from ...resolve.access.policies import policies_of
from ...resolve.access.public_copies import public_copies
from ...resolve.access.rights import client_handlers
from ...resolve.access.tenants import tenant_of
from ...resolve.access.unchecked_code import unchecked_operations
from ...verify.access_table import (
    ACT_AS,
    ANONYMOUS,
    ANY_ROLE,
    COPY_TO,
    NO_POLICY,
    UNDECIDED,
    USER,
    AccessTable,
    Entry,
    Grant,
    route_name,
    slot_names,
)
from ..budget import OutOfBudget
from ..smt.solver import Script, Solver, SolverError
from ..symbolic.execution import Unmodelled
from ..symbolic.steps import Step, job_steps, start_hook_of, transactions_of
from .policy_grants import PolicyGrants
from .route_grants import RouteGrants
from .row_lemmas import RowFacts
from .rows import AccessContext
from .traces import trace_of


def access_table(
    program: Program, manifest: Manifest, new_solver: Callable[[], Solver] = Solver
) -> AccessTable:
    """Return the table of a program that passes `check`. Raises SolverError if z3 is missing.

    If the solver's budget is used up, the table has only the entries that were found before.
    """
    context, solver = AccessContext(program, manifest), new_solver()
    solver.load(Script(), [])
    solver.check("true")  # Without z3, every entry would be undecided.
    entries: list[Entry] = []
    with suppress(OutOfBudget):
        entries += _solved_entries(context, solver)
    return AccessTable([*entries, *_copy_entries(program)], slot_names(program).values())


def _solved_entries(context: AccessContext, solver: Solver) -> Iterator[Entry]:
    program = context.program
    steps, trace = list(_steps(context)), cache(partial(trace_of, context))
    facts, names = RowFacts(context, steps, trace, solver), slot_names(program)
    policies = PolicyGrants(context, facts, solver)
    yield from _role_entries(program, policies)
    yield from _policy_entries(context, policies)
    routes = {id(body.root) for body in client_handlers(program)}
    for step in steps:
        if (route := step.body) is None or id(route.root) not in routes:
            continue
        routes.remove(id(route.root))  # It may also be a job.
        if any(unchecked_operations(program, [route], is_system=False)):
            excesses = RouteGrants(route, trace(step), facts, solver).excesses()
            for slot, operation, grant, node in excesses:
                yield Entry(route_name(route), names[id(slot)], operation, grant, node.span)


def _steps(context: AccessContext) -> Iterator[Step]:
    """Yield all transactions, those that a client starts first."""
    yield from transactions_of(context, context.manifest.serve.types != "loose")
    yield from job_steps(context)
    if hook := start_hook_of(context):
        yield Step(hook.name, lambda code: [code.call(hook, [], hook.root)], hook)


def _role_entries(program: Program, policies: PolicyGrants) -> Iterator[Entry]:
    if (tenant := tenant_of(program)) is None:
        return
    try:
        roles = list(policies.of_roles(tenant.slot))
    except (SolverError, Unmodelled, RecursionError):
        roles = [(ANY_ROLE, [Grant(USER, (UNDECIDED,))])]
    slot = slot_names(program)[id(tenant.slot)]
    for role, grants in roles:
        yield from (Entry("", slot, ACT_AS + role, grant, tenant.node.span) for grant in grants)


def _policy_entries(context: AccessContext, policies: PolicyGrants) -> Iterator[Entry]:
    names = slot_names(context.program)
    for table in context.tables:
        slot = context.tables.owners[table.name]
        if not (isinstance(slot, n.Slot) and table.kind == "slot" and id(slot) in names):
            continue
        own = [policy for policy in policies_of(context.program) if policy.slot is slot]
        operations = (READ, "insert") if slot.type.name == "List" else (READ, *WRITES)
        for operation in operations:
            try:
                grants = policies.of(slot, operation) if own else [Grant(ANONYMOUS, (NO_POLICY,))]
            except (SolverError, Unmodelled, RecursionError):
                grants = [Grant(ANONYMOUS, (UNDECIDED,))]
            *_, last = slot, *(policy.node for policy in own if operation in policy.operations)
            yield from (Entry("", names[id(slot)], operation, x, last.span) for x in grants)


def _copy_entries(program: Program) -> Iterator[Entry]:
    names = slot_names(program)
    for copy in public_copies(program):
        target = names[id(copy.target)] if isinstance(copy.target, n.Slot) else copy.target
        source, readers = names[id(copy.source)], Grant(ANONYMOUS)
        yield Entry(route_name(copy.entry), source, COPY_TO + target, readers, copy.node.span)

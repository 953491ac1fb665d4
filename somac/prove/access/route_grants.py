"""Decides for whom a route does what the policies would not allow."""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial

from ...frontend import nodes as n
from ...frontend.declarations.policies import READ
from ...resolve.access.policies import restricting
from ...resolve.access.tenants import tenant_of
from ...resolve.access.unchecked_code import unchecked_operations
from ...resolve.annotations.access_control import access_of
from ...resolve.code.bodies import Body
from ...verify.access_table import ANONYMOUS, FOUNDER, UNDECIDED, USER, Grant
from ..memory_model import values as v
from ..memory_model.state import BEFORE
from ..smt import terms as t
from ..smt.solver import Solver, SolverError
from ..smt.terms import FALSE, Term
from ..symbolic.callers import passes_guards
from ..symbolic.execution import Unmodelled
from . import conditions
from .conditions import Candidates
from .queries import Query, may_hold
from .row_lemmas import RowFacts
from .rows import Access
from .standing import Classes, Standing
from .traces import Trace, caller_in, with_jobs

Excess = tuple[n.Slot, str, Grant, n.Node]
"""A slot, an operation, who can do it, and the code that does."""


class RouteGrants:
    """The accesses of one route, and of the jobs and runs that it starts."""

    def __init__(self, route: Body, trace: Trace, facts: RowFacts, solver: Solver) -> None:
        assert route.handler is not None
        self._context, self._facts, self._solver = trace.context, facts, solver
        self._caller = caller_in(trace, route)
        self._trace = with_jobs(trace, self._caller)
        self._standing = Standing(trace.context, trace.run, self._caller.request)
        self._arguments = [f"{trace.run.name} {name}" for name in route.params]
        guard = access_of(route.handler)
        self._signed = ("signed",) if guard and guard.signed else ()
        self._passes_guards = passes_guards(trace.run, route.handler, self._caller.request)

    def excesses(self) -> Iterator[Excess]:
        program = self._context.program
        anybody = ANONYMOUS if self._standing.user.may_be(v.UNIT) else USER
        undecided = Grant(anybody, (*self._signed, UNDECIDED))
        for access, happens in self._suspects():
            slot = self._context.slot_of(access.table)
            try:
                grants = self._grants(access, happens)
            except (SolverError, Unmodelled, RecursionError):
                grants = [undecided]
            yield from ((slot, access.operation, grant, access.node) for grant in grants)
        for code in self._trace.untraced:
            for slot, operation, node in unchecked_operations(program, *code):
                yield slot, operation, undecided, node

    def _suspects(self) -> list[tuple[Access, Term]]:
        """Return the unchecked accesses, unless one query shows that the policies allow all."""
        context = self._context
        unchecked = [
            (access, happens)
            for access, happens in self._trace.accesses.values()
            if not access.is_checked
            if restricting(context.program, context.slot_of(access.table), access.operation != READ)
        ]
        try:
            exceeds = t.or_(*(self._exceeds(*pair)[0] for pair in unchecked))
        except (Unmodelled, RecursionError):
            return unchecked
        is_possible = may_hold(context, self._solver, exceeds, self._facts.about_tenants)
        return unchecked if is_possible else []

    def _exceeds(self, access: Access, happens: Term) -> tuple[Term, Term]:
        """Return the conditions that an access exceeds the policies, and that they permit it."""
        permitted = self._standing.ever_permits(access)
        is_client = t.and_(t.not_(self._caller.is_system), self._passes_guards)
        return t.and_(happens, t.not_(permitted), is_client), permitted

    def _grants(self, access: Access, happens: Term) -> list[Grant]:
        standing = self._standing
        exceeds, permitted = self._exceeds(access, happens)
        tenant = self._tenant_of(access)
        if tenant and access.cause and (cause := self._tenant_of(access.cause)):
            exceeds = t.and_(exceeds, t.eq(self._tenant_key(tenant), self._tenant_key(cause)))
        if exceeds is FALSE:
            return []
        later = access.state if access.is_later else BEFORE
        classes = standing.classes(tenant, exceeds, later, self._creates(tenant))
        inserted = self._facts.of_insertions(self._trace, t.and_(exceeds, classes.assumed))
        formula = t.and_(exceeds, classes.assumed, *inserted)
        gaps = conditions.gaps_in(self._trace.run, permitted)
        return self._decide(access, formula, happens, classes, conditions.varied(permitted, gaps))

    def _decide(
        self, access: Access, formula: Term, happens: Term, classes: Classes, may_permit: Term
    ) -> list[Grant]:
        """`may_permit` are the policies, if the code that is not modelled behaves otherwise."""
        context, standing = self._context, self._standing
        of_role = list(classes.conditions.values())
        candidates = conditions.ownership(context, standing, access, formula)
        candidates |= conditions.token_roles(standing, t.and_(happens, self._passes_guards))
        if access.old and access.operation != READ and USER in classes.conditions:
            candidates["can read it"] = standing.permits(access._replace(operation=READ), BEFORE)
        of_caller = conditions.flags_of_caller(context, standing, happens, classes)
        if self._trace.passwords:
            candidates["knows a password"] = t.or_(*self._trace.passwords)
        flags = conditions.flags_of_row(context, access, happens)
        terms = [may_permit, *of_role, *candidates.values(), *of_caller.values(), *flags.values()]
        query = Query(context, formula, terms, self._facts.about)
        candidates |= self._credentials(access, query, classes) | of_caller
        query.load(self._solver, list(candidates.values()))
        if not query.may_hold():
            return []
        grants = []
        for who, is_in_class in classes.conditions.items():
            relevant = {} if who == FOUNDER else candidates  # A new tenant has nobody's rows.
            for names in conditions.minimal_sets(query, is_in_class, relevant):
                given = [is_in_class, *(candidates[name] for name in names)]
                names += (x for x, test in flags.items() if not query.may_hold(given, [[test]]))
                marks = [UNDECIDED] if query.may_hold([*given, may_permit]) else []
                grants.append(Grant(who, (*names, *self._signed, *marks)))
        return conditions.with_excluded_roles(grants, classes)

    def _credentials(self, access: Access, query: Query, classes: Classes) -> Candidates:
        """Return the candidates that are about what the caller has sent, or is listed in."""
        context, standing = self._context, self._standing
        others = context.names_except(*classes.tables)
        reads = (x for x, _ in self._trace.accesses.values() if x.operation == READ)
        unchecked = {read.table.name for read in reads}
        hidden = {table: x for table, x in context.names_except().items() if table in unchecked}
        sent = conditions.secrets(hidden, query.parts, self._arguments, access)
        listed = conditions.lookups(others, query.parts, partial(conditions.is_of_user, standing))
        return conditions.claims(standing, query.parts, classes.conditions.values()) | listed | sent

    def _tenant_of(self, access: Access) -> v.Value | None:
        """Return the tenant of the row. An update that may move it concerns either one."""
        tenant_of_row = partial(self._standing.tenant_of, access.table, access.key)
        tenant = tenant_of_row(access.row, access.state)
        is_fixed = self._context.slot_of(access.table).tenant is not None
        if tenant and access.old and access.new and not is_fixed:
            moved = tenant_of_row(access.new, access.state) or tenant
            return v.choice(self._trace.run.fresh("Bool"), tenant, moved)
        return tenant

    def _tenant_key(self, tenant: v.Value) -> Term:
        declared = tenant_of(self._context.program)
        assert declared is not None
        return self._standing.key_in(declared.slot, tenant)

    def _creates(self, tenant: v.Value | None) -> Term:
        """Return the condition that the route inserts this tenant."""
        declared = tenant_of(self._context.program)
        if tenant is None or declared is None:
            return FALSE
        table, key = self._context.table_of(declared.slot), self._tenant_key(tenant)
        insertions = (
            t.and_(happens, t.eq(access.key, key))
            for access, happens in self._trace.accesses.values()
            if access.table is table and access.old is None
        )
        return t.and_(t.or_(*insertions), t.not_(BEFORE.has(table.name, key)))

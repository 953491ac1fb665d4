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
from .requirements import Case, Requirements
from .row_lemmas import RowFacts
from .rows import Access
from .standing import Classes, Standing
from .tracer import SENT_FIELDS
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
        self._arguments += (f"{trace.run.name} .{field}" for field in SENT_FIELDS)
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
            exceeds = t.or_(*(t.and_(happens, self._is_denied(x)) for x, happens in unchecked))
        except (Unmodelled, RecursionError):
            return unchecked
        is_possible = may_hold(context, self._solver, exceeds, self._facts.about_tenants)
        return unchecked if is_possible else []

    def _is_denied(self, access: Access) -> Term:
        is_client = t.and_(t.not_(self._caller.is_system), self._passes_guards)
        return t.and_(is_client, t.not_(self._standing.ever_permits(access)))

    def _grants(self, access: Access, happens: Term) -> list[Grant]:
        self._standing.begin()
        is_denied, tenant = self._is_denied(access), self._tenant_of(access)
        if (exceeds := t.and_(happens, is_denied)) is FALSE:
            return []
        later = access.state if access.is_later else BEFORE
        classes = self._standing.classes(tenant, exceeds, later, self._creates(tenant))
        known = [classes.assumed]
        if tenant and access.cause and (cause := self._tenant_of(access.cause)):
            known.append(t.eq(self._tenant_key(tenant), self._tenant_key(cause)))
        known += self._facts.of_insertions(self._trace, t.and_(exceeds, *known))
        grants = self._decide(access, happens, is_denied, classes._replace(assumed=t.and_(*known)))
        return conditions.with_excluded_roles(list(grants), classes)

    def _decide(
        self, access: Access, happens: Term, is_denied: Term, classes: Classes
    ) -> Iterator[Grant]:
        context, standing = self._context, self._standing
        candidates = self._candidates(access, happens, is_denied, classes)
        of_caller = conditions.flags_of_caller(context, standing, happens, classes)
        required = Requirements(
            context, standing, access, happens, self._trace.log, self._arguments
        )
        stays_denied = conditions.with_other_gaps(self._trace.run, is_denied)
        admitted = {who: t.and_(x, happens) for who, x in classes.conditions.items()}
        groups = admitted, classes.conditions, candidates, of_caller
        terms = [*(x for group in groups for x in group.values()), stays_denied, *required.terms]
        query = Query(context, t.and_(is_denied, classes.assumed), terms, self._facts.about)
        parts = [query.without_sums(happens), *query.parts]
        candidates |= self._credentials(access, parts, classes) | of_caller
        query.load(self._solver, list(candidates.values()))
        if not query.may_hold([happens]):
            return
        if FOUNDER in admitted and query.may_hold([admitted.pop(FOUNDER)]):
            yield Grant(FOUNDER, self._signed)
        for who, is_admitted in admitted.items():
            for names in conditions.minimal_sets(query, is_admitted, candidates):
                grounds = {name: candidates[name] for name in names}
                case = Case([classes.conditions[who], *grounds.values()], grounds)
                further, _ = required.of(query, case, candidates)
                marks = [UNDECIDED] if case.may_hold(query, [happens], [stays_denied]) else []
                yield Grant(who, (*names, *further, *self._signed, *marks))

    def _candidates(
        self, access: Access, happens: Term, is_denied: Term, classes: Classes
    ) -> Candidates:
        standing, exceeds = self._standing, t.and_(happens, is_denied)
        candidates = conditions.ownership(self._context, standing, access, exceeds)
        candidates |= conditions.token_roles(standing, t.and_(happens, self._passes_guards))
        if access.old and access.operation != READ and USER in classes.conditions:
            candidates["can read it"] = standing.permits(access._replace(operation=READ), BEFORE)
        if self._trace.passwords:
            candidates["knows a password"] = t.or_(*self._trace.passwords)
        return candidates

    def _credentials(self, access: Access, parts: list[Term], classes: Classes) -> Candidates:
        """Return the candidates that are about what the caller has sent, or is listed in."""
        context, standing = self._context, self._standing
        others = context.names_except(*classes.tables)
        reads = (x for x, _ in self._trace.accesses.values() if x.operation == READ)
        unchecked = {read.table.name for read in reads}
        hidden = {table: x for table, x in context.names_except().items() if table in unchecked}
        sent = conditions.secrets(hidden, parts, self._arguments, access)
        listed = conditions.lookups(
            standing, others, parts, partial(conditions.is_of_user, standing)
        )
        return conditions.claims(standing, parts, classes.conditions.values()) | listed | sent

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

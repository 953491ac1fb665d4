"""Decides whom the policies of a slot admit, whichever routes the program has."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from ...frontend import nodes as n
from ...frontend.declarations.policies import READ
from ...frontend.declarations.tenant_slots import has_members_policy
from ...resolve.access.policies import restricting
from ...verify.access_table import NOT_ROLES, OUTSIDER, UNDECIDED, Grant
from ..memory_model import values as v
from ..memory_model.state import BEFORE
from ..smt import terms as t
from ..smt.solver import Solver
from ..smt.terms import Term
from ..symbolic.execution import Execution
from . import conditions
from .conditions import Candidates
from .queries import Query, columns_in
from .requirements import Case, Requirements
from .row_lemmas import RowFacts
from .rows import ANY_KEY, Access, AccessContext, any_access, any_request
from .standing import Standing


class PolicyGrants:
    """The policies of one program, for any caller and any row."""

    def __init__(self, context: AccessContext, facts: RowFacts, solver: Solver) -> None:
        self._context, self._facts, self._solver = context, facts, solver
        self._run = Execution("policies", context.types)
        self._standing = Standing(context, self._run, any_request(context))
        self._decided: dict[tuple[Term, Term], list[Grant]] = {}

    def of(self, slot: n.Slot, operation: str) -> list[Grant]:
        """Return the grants of an operation. Raises SolverError and Unmodelled."""
        access, exists = self._any_access(slot, operation)
        standing = self._standing
        standing.begin()
        permitted = standing.permits(access, BEFORE)
        if (exists, permitted) not in self._decided:  # Most operations share their policies.
            tenant = standing.tenant_of(access.table, ANY_KEY, access.row, BEFORE)
            self._decided[exists, permitted] = self._grants(access, exists, permitted, tenant)
        return self._decided[exists, permitted]

    def of_roles(self, tenants: n.Slot) -> Iterator[tuple[str, list[Grant]]]:
        """Yield each role in a tenant, with the users to whom the declaration gives it."""
        access, _ = self._any_access(tenants, READ)
        self._standing.begin()
        tenant = self._standing.tenant_of(access.table, ANY_KEY, access.row, BEFORE)
        for role, has_role in self._standing.classes(tenant, t.TRUE).conditions.items():
            if role not in NOT_ROLES:
                yield role, self._grants(access, t.TRUE, has_role, None)

    def _grants(
        self, access: Access, exists: Term, permitted: Term, tenant: v.Value | None
    ) -> list[Grant]:
        decision = _Decision(self._context, self._standing, self._run, access, permitted, tenant)
        return decision.grants(exists, self._facts, self._solver)

    def _any_access(self, slot: n.Slot, operation: str) -> tuple[Access, Term]:
        """Return an access to an arbitrary row, and the condition that it is of this operation."""
        access, exists = any_access(self._context, self._context.table_of(slot), operation)
        policies = restricting(self._context.program, slot, writes=True)
        has_changes = any(x.node.of_changes and operation in x.operations for x in policies)
        if operation == "update" and not has_changes:  # Any other row can only be rejected.
            return access._replace(new=access.old), BEFORE.has(access.table.name, ANY_KEY)
        return access, exists


class _Decision:
    """The questions about one operation, whose policies hold if it is `permitted`."""

    def __init__(
        self,
        context: AccessContext,
        standing: Standing,
        run: Execution,
        access: Access,
        permitted: Term,
        tenant: v.Value | None,
    ) -> None:
        self._context, self._standing = context, standing
        self._table, self._permitted = access.table, permitted
        self._classes = standing.classes(tenant, permitted)
        of_role = list(self._classes.conditions.values())
        self._candidates = self._find_candidates(access, permitted, of_role)
        self._required = Requirements(context, standing, access, permitted, standing.log)
        self._unchanged = self._unchanged_fields(access)
        self._stays_permitted = conditions.with_other_gaps(run, permitted)
        # Neither a missing parent nor a claim of the wrong type is worth a condition.
        read = columns_in([tenant.number, tenant.atom] if tenant else [])
        parents = (column for column in read if column.data.name != access.table.name)
        self._is_usual = t.and_(
            conditions.have_expected_types(context, standing, permitted),
            *(BEFORE.has(column.data.name, column.args[0]) for column in parents),
        )

    def grants(self, exists: Term, facts: RowFacts, solver: Solver) -> list[Grant]:
        classes = self._classes
        admitted = {who: t.and_(x, self._permitted) for who, x in classes.conditions.items()}
        if has_members_policy(self._context.slot_of(self._table)):
            admitted.pop(OUTSIDER, None)  # even if the role is not modelled, or reads the clock
        groups = classes.conditions, admitted, self._candidates, self._unchanged
        terms = [term for group in groups for term in group.values()]
        terms += [self._is_usual, self._stays_permitted, *self._required.terms]
        self._query = Query(self._context, t.and_(exists, classes.assumed), terms, facts.about)
        self._query.load(solver)
        grants = [grant for pair in admitted.items() for grant in self._of_class(*pair)]
        return conditions.with_excluded_roles(grants, classes)

    def _of_class(self, who: str, is_admitted: Term) -> Iterator[Grant]:
        query, candidates = self._query, self._candidates
        # In `p.published || p.author == caller.user`, the author needs a grant of their own.
        sufficient: list[str] = []
        is_unconditional = self._suffices(self._case(who, []))
        for name, holds in candidates.items():
            is_new = query.may_hold([is_admitted, holds], ([candidates[x]] for x in sufficient))
            if is_new and self._suffices(self._case(who, [name])) and not is_unconditional:
                sufficient.append(name)
                yield self._grant(who, self._case(who, [name]))
        for names in conditions.minimal_sets(query, is_admitted, candidates, sufficient):
            yield self._grant(who, self._case(who, names, sufficient))

    def _case(self, who: str, true: Sequence[str], false: Sequence[str] = ()) -> Case:
        grounds = {name: self._candidates[name] for name in true}
        stated = [self._standing.tenant_path(self._table), *conditions.own_paths(true)]
        kept = (term for path, term in self._unchanged.items() if path in stated)
        return Case(
            [self._classes.conditions[who], *grounds.values()],
            grounds,
            [self._candidates[name] for name in false],
            [self._is_usual, *kept],
        )

    def _suffices(self, case: Case, further: Sequence[Term] = ()) -> bool:
        return not case.may_hold(self._query, [*case.usual, *further], [self._permitted])

    def _grant(self, who: str, case: Case) -> Grant:
        if not case.grounds and self._suffices(case):
            return Grant(who)
        if case.may_hold(self._query, [self._permitted], [self._stays_permitted]):
            return Grant(who, (*case.grounds, UNDECIDED))
        names, terms = self._required.of(self._query, case, self._candidates)
        if not self._suffices(case, terms):
            names.append("depending on other data")
        return Grant(who, (*case.grounds, *names))

    def _find_candidates(self, access: Access, permitted: Term, of_role: list[Term]) -> Candidates:
        context, standing = self._context, self._standing
        others = context.names_except(*t.tables_of(*of_role))
        own_row = BEFORE.has(access.table.name, ANY_KEY)
        return (
            conditions.ownership(context, standing, access, permitted)
            | conditions.token_roles(standing, permitted)
            | conditions.claims(standing, [permitted], of_role)
            | conditions.lookups(standing, others, [permitted], lambda row: row is not own_row)
        )

    def _unchanged_fields(self, access: Access) -> dict[str, Term]:
        """Return for each field the condition that an update keeps it."""
        if not (access.old and access.new) or access.old is access.new:
            return {}
        context, table, unchanged = self._context, access.table, {}
        for path in context.paths_of(table):
            old, new = (context.value_at(table, ANY_KEY, x, path) for x in (access.old, access.new))
            parts = (old.number, new.number), (old.atom, new.atom)
            unchanged[path] = t.and_(new.is_(*v.PRESENT), *(t.eq(*pair) for pair in parts))
        return unchanged

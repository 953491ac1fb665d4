"""Decides whom the policies of a slot admit, whichever routes the program has."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from ...frontend import nodes as n
from ...frontend.declarations.foreign_keys import VALUE
from ...frontend.declarations.tenant_slots import has_members_policy
from ...resolve.access.policies import restricting
from ...verify.access_table import OUTSIDER, UNDECIDED, Grant
from ..memory_model import values as v
from ..memory_model.state import BEFORE, HAS
from ..memory_model.tables import Table
from ..smt import terms as t
from ..smt.solver import Solver
from ..smt.terms import Symbol, Term
from ..symbolic.callers import any_claims
from ..symbolic.declared_types import argument
from ..symbolic.execution import Execution
from . import conditions
from .conditions import Candidates
from .queries import Query, columns_in
from .row_lemmas import RowFacts
from .rows import NEW, Access, AccessContext
from .standing import Standing, plain_words

_KEY = t.apply(Symbol("input", "the key"), "String")


class PolicyGrants:
    """The policies of one program, for any caller and any row."""

    def __init__(self, context: AccessContext, facts: RowFacts, solver: Solver) -> None:
        self._context, self._facts, self._solver = context, facts, solver
        self._run = Execution("policies", context.types)
        self._standing = Standing(context, self._run, _any_request(context))
        self._decided: dict[tuple[Term, Term], list[Grant]] = {}

    def of(self, slot: n.Slot, operation: str) -> list[Grant]:
        """Return the grants of an operation. Raises SolverError and Unmodelled."""
        access, exists = self._any_access(slot, operation)
        permitted = self._standing.permits(access, BEFORE)
        if (exists, permitted) not in self._decided:  # Most operations share their policies.
            decision = _Decision(self._context, self._standing, self._run, access, permitted)
            self._decided[exists, permitted] = decision.grants(exists, self._facts, self._solver)
        return self._decided[exists, permitted]

    def _any_access(self, slot: n.Slot, operation: str) -> tuple[Access, Term]:
        """Return an access to an arbitrary row, and the condition that it is of this operation."""
        context, table = self._context, self._context.table_of(slot)
        after = BEFORE.arbitrary([table.name], NEW)
        old, new = context.row(BEFORE, table, _KEY), context.row(after, table, _KEY)
        access = Access(operation, table, _KEY, old, None, BEFORE, slot)
        has_old, has_new = BEFORE.has(table.name, _KEY), after.has(table.name, _KEY)
        if operation == "insert":
            return access._replace(old=None, new=new), t.and_(t.not_(has_old), has_new)
        if operation != "update":
            return access, has_old
        policies = restricting(context.program, slot, writes=True)
        if not any(x.node.of_changes and operation in x.operations for x in policies):
            return access._replace(new=old), has_old  # Any other row can only be rejected.
        return access._replace(new=new), t.and_(has_old, has_new)


class _Decision:
    """The questions about one operation, whose policies hold if it is `permitted`."""

    def __init__(
        self,
        context: AccessContext,
        standing: Standing,
        run: Execution,
        access: Access,
        permitted: Term,
    ) -> None:
        self._context, self._standing, self._run = context, standing, run
        self._table, self._permitted = access.table, permitted
        tenant = standing.tenant_of(access.table, _KEY, access.row, BEFORE)
        self._classes = standing.classes(tenant, permitted)
        of_role = list(self._classes.conditions.values())
        self._candidates = self._find_candidates(access, permitted, of_role)
        self._unchanged = self._unchanged_fields(access)
        self._variations = self._find_variations(access.table, permitted, of_role)
        # No missing parent, claim of the wrong type or Int too long for a key is worth a condition.
        parents = columns_in([tenant.number, tenant.atom] if tenant else [])
        bounds = (x for x in t.subterms([permitted]) if t.is_call(x, "fits_key") and not x.free)
        self._is_usual = t.and_(
            *bounds,
            conditions.have_expected_types(context, standing, permitted),
            *(
                BEFORE.has(x.data.name, x.args[0])
                for x in parents
                if x.data.name != self._table.name
            ),
        )

    def grants(self, exists: Term, facts: RowFacts, solver: Solver) -> list[Grant]:
        classes = self._classes
        admitted = {who: t.and_(x, self._permitted) for who, x in classes.conditions.items()}
        if has_members_policy(self._context.slot_of(self._table)):
            del admitted[OUTSIDER]  # even if the role is not modelled, or reads the clock
        groups = classes.conditions, admitted, self._candidates, self._unchanged, self._variations
        terms = [self._permitted, self._is_usual, *(x for group in groups for x in group.values())]
        self._query = Query(self._context, t.and_(exists, classes.assumed), terms, facts.about)
        self._query.load(solver)
        grants = [grant for pair in admitted.items() for grant in self._of_class(*pair)]
        return conditions.with_excluded_roles(grants, classes)

    def _of_class(self, who: str, is_admitted: Term) -> Iterator[Grant]:
        query, candidates = self._query, self._candidates
        # In `p.published || p.author == caller.user`, the author needs a grant of their own.
        sufficient: list[str] = []
        for name, holds in candidates.items():
            is_new = query.may_hold([is_admitted, holds], ([candidates[x]] for x in sufficient))
            if is_new and not self._remainder(who, [name]) and self._remainder(who, []):
                sufficient.append(name)
                yield Grant(who, (name,))
        for names in conditions.minimal_sets(query, is_admitted, candidates, sufficient):
            yield Grant(who, (*names, *self._remainder(who, names, sufficient)))

    def _remainder(self, who: str, true: Sequence[str], false: Sequence[str] = ()) -> list[str]:
        """Describe what else the policies look at, unless the `true` candidates suffice."""
        query, permitted = self._query, self._permitted
        stated = [self._standing.tenant_path(self._table), *conditions.own_paths(true)]
        given = [self._classes.conditions[who], self._is_usual]
        given += (self._candidates[name] for name in true)
        given += (term for path, term in self._unchanged.items() if path in stated)
        others = [[self._candidates[name]] for name in false]
        if not query.may_hold(given, [[permitted], *others]):
            return []
        fields = [
            name
            for name, varied in self._variations.items()
            if name not in stated and query.may_hold([*given, permitted], [[varied], *others])
        ]
        if UNDECIDED in fields:
            return [UNDECIDED]
        return [f"depending on {', '.join(fields) or 'other data'}"]

    def _find_candidates(self, access: Access, permitted: Term, of_role: list[Term]) -> Candidates:
        context, standing = self._context, self._standing
        others = context.names_except(*t.tables_of(*of_role))
        own_row = BEFORE.has(access.table.name, _KEY)
        return (
            conditions.ownership(context, standing, access, permitted)
            | conditions.token_roles(standing, permitted)
            | conditions.claims(standing, [permitted], of_role)
            | conditions.lookups(others, [permitted], lambda row: row is not own_row)
        )

    def _unchanged_fields(self, access: Access) -> dict[str, Term]:
        """Return for each field the condition that an update keeps it."""
        if not (access.old and access.new) or access.old is access.new:
            return {}
        context, table, unchanged = self._context, access.table, {}
        for path in context.paths_of(table):
            old, new = (context.value_at(table, _KEY, x, path) for x in (access.old, access.new))
            parts = (old.number, new.number), (old.atom, new.atom)
            unchanged[path] = t.and_(new.is_(*v.PRESENT), *(t.eq(*pair) for pair in parts))
        return unchanged

    def _find_variations(self, own: Table, permitted: Term, of_role: list[Term]) -> dict[str, Term]:
        """Return the policies for another value of each field that is not part of the role."""
        names = self._context.names_except()
        known = {column.data for column in columns_in(of_role)}
        fields = {UNDECIDED: conditions.gaps_in(self._run, permitted)}
        columns = columns_in([permitted])
        in_keys = set(t.subterms(column.args[0] for column in columns))  # `through` names those
        for column in (column for column in columns if column not in in_keys):
            symbol, path = column.data, "".join(column.data.path[:1])
            is_own = (symbol.name, column.args[0]) == (own.name, _KEY)
            if symbol.part != HAS and (is_own or symbol not in known):
                own_name = path[1:] or VALUE
                name = own_name if is_own else names.get(symbol.name, "state") + path
                fields.setdefault(plain_words(name), set()).add(symbol)
        return {name: conditions.varied(permitted, fields[name]) for name in sorted(fields)}


def _any_request(context: AccessContext) -> v.Value:
    program = context.program
    user = argument(program, "the user", n.TypeRef("String", optional=True))
    roles = argument(program, "the roles", n.TypeRef("List", (n.TypeRef("String"),)))
    claims = any_claims("the claims")
    is_anonymous = user.is_(v.UNIT)
    fields = {
        "user": user,
        "roles": v.choice(is_anonymous, v.of_elements([]), roles),
        "claims": v.choice(is_anonymous, v.of_map({}, t.ZERO), claims),
    }
    return v.of_map(fields, t.number(len(fields)))

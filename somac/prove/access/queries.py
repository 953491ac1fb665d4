"""Asks the solver about one formula, given what is known of the rows that it reads."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import cache

from ...frontend import nodes as n
from ...frontend.catalogue.builtins import Effect
from ...frontend.program import sections
from ...resolve.code.effects import effects_of
from ..budget import OutOfBudget
from ..invariants.descriptions import Model
from ..invariants.properties import KEY, Property, properties_of
from ..limits import REFERENCE_DEPTH
from ..memory_model.state import BEFORE, HAS
from ..smt import terms as t
from ..smt.solver import Script, Solver, SolverError
from ..smt.sums import Sums
from ..smt.terms import Symbol, Term
from ..symbolic.axioms import axioms
from .rows import AccessContext
from .traces import LATER

Facts = Callable[[Sequence[Term]], Iterable[Term]]
"""Returns true statements about the rows that some formulas without sums read."""


def columns_in(terms: Iterable[Term], seen: set[Term] | None = None) -> list[Term]:
    return [term for term in t.subterms(terms, seen) if t.has_role(term, "column")]


def closed(term: Term) -> Term:
    """Return a term about one arbitrary iteration of each loop."""
    for variable in sorted(term.free, key=lambda free: str(free.data)):
        term = t.substitute(term, variable, t.apply(Symbol("unknown", variable.data), "String"))
    return term


class Query:
    """A formula, and further `terms` that the questions about it may use or negate.

    Its methods raise SolverError if the solver cannot decide a question, and OutOfBudget.
    """

    def __init__(
        self, context: AccessContext, formula: Term, terms: Sequence[Term], facts: Facts
    ) -> None:
        given = [closed(term) for term in (formula, *terms)]
        sums = Sums(given, [])
        self._ground = dict(zip((formula, *terms), map(sums.ground, given), strict=True))
        self.parts = [self._ground[formula], *sums.comparisons(0), *sums.bounds()]
        """The formula without its sums, as a conjunction."""
        self._known = list(facts([*self.parts, *self._ground.values()]))
        self._context, self._script = context, Script()

    def without_sums(self, term: Term) -> Term:
        return self._ground[term]

    def load(self, solver: Solver, more: Sequence[Term] = ()) -> None:
        """Send the query to a solver. `more` are terms that are made from those in `parts`."""
        self._solver = solver
        self._ground = {term: term for term in more} | self._ground
        required, named = [*self.parts, *self._known], list(self._ground.values())
        # A filter that fails for an Int too long for a key would seem to let any row pass.
        required += (x for x in t.subterms([*required, *named]) if t.is_call(x, "fits_key"))
        for term in (*required, *axioms([*required, *named], self._context.tables.by_name)):
            self._script.require(term)
        for term in named:
            self._script.name(term)
        solver.load(self._script, [])

    def may_hold(self, true: Iterable[Term] = (), false: Iterable[Sequence[Term]] = ()) -> bool:
        """Return whether all of `true` can hold, while each group in `false` has a false term."""
        if not self._solver.budget.left:
            raise OutOfBudget
        groups = (f"(not {self._conjunction(group)})" for group in false)
        outcome = self._solver.check(f"(and {self._conjunction(true)} {' '.join(groups)})")
        if outcome == "unknown":
            raise SolverError("the solver gave up")
        return outcome == "sat"

    def model(self) -> Model:
        """Return the values for which the latest question has held."""
        return Model(self._solver, self._script)

    def _conjunction(self, terms: Iterable[Term]) -> str:
        return f"(and true {' '.join(map(self._name, terms))})"

    def _name(self, term: Term) -> str:
        if term in self._ground:
            return self._script.name(self._ground[term])
        return f"(not {self._script.name(self._ground[t.not_(term)])})"


def may_hold(context: AccessContext, solver: Solver, formula: Term, facts: Facts) -> bool:
    """Return False only if a formula is certain never to hold."""
    if formula is t.FALSE:
        return False
    try:
        query = Query(context, formula, (), facts)
        query.load(solver)
        return query.may_hold()
    except (SolverError, RecursionError):
        return True


class TrustedRules:
    """The rules that hold between transactions: nodes enforce them, or `verify` must prove them.

    Whether the prover finds a proof for any other rule depends on its budget, and the table must
    not.
    """

    def __init__(self, context: AccessContext) -> None:
        self._context = context
        self._rules: dict[str, list[tuple[Property, bool, set[str]]]] = {}
        self._is_usable = cache(self._translate)
        rules = (rule for cell in context.program.all_cells for rule in sections(cell, n.DataRule))
        proved = {id(rule.value) for rule in rules if "proved" in rule.annotations}
        for rule in properties_of(context, context.manifest):
            is_proved = any(id(body.root) in proved for body in rule.bodies)
            reads = effects_of(context.program).in_bodies(rule.bodies, Effect.READ_SLOT)
            tables = [context.table_of(read.slot[1]).name for read in reads if read.slot]
            if (is_proved or rule.enforced) and tables and not rule.change:
                self._rules.setdefault(tables[0], []).append((rule, is_proved, set(tables)))

    def instances(self, terms: Sequence[Term]) -> Iterator[tuple[Property, Term]]:
        """Yield the rules of each row that is read, and of the rows that these refer to.

        A rule that also concerns a table which the formulas do not read rarely helps.
        """
        tables = set(t.tables_of(*terms))
        seen: set[Term] = set()
        for _ in range(REFERENCE_DEPTH):
            rows = (term for term in columns_in(terms, seen) if term.data.part == HAS)
            instances = [instance for row in rows for instance in self._of_row(row, tables)]
            yield from instances
            terms = [term for _, term in instances]

    def _of_row(self, has: Term, tables: set[str]) -> Iterator[tuple[Property, Term]]:
        version = has.data.version
        if version and not version.startswith(LATER):  # Inside a loop, a rule may not hold.
            return
        for rule in self._rules_of(has.data.name, tables):
            violation = rule.violation
            if version:
                violation = BEFORE.arbitrary(rule.tables, version).resolve(violation)
            yield rule, t.not_(t.substitute(violation, KEY, has.args[0]))

    def _rules_of(self, table: str, tables: set[str]) -> Iterator[Property]:
        for rule, is_proved, read in self._rules.get(table, ()):
            if read <= tables and self._is_usable(rule, is_proved):
                yield rule

    def _translate(self, rule: Property, is_proved: bool) -> bool:
        """Translate a rule, and return whether it is a fact about single rows."""
        rule.translate(self._context, 0)
        is_weak = any(self._context.tables.by_name[name].is_weak for name in rule.tables)
        return (is_proved or rule.is_checked) and not (rule.gap or rule.violation.height or is_weak)

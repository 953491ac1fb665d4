"""Asks the solver about one formula, given what is known of the rows that it reads."""

from collections.abc import Callable, Iterable, Sequence

from ..budget import OutOfBudget
from ..invariants.descriptions import Model
from ..smt import terms as t
from ..smt.solver import Script, Solver, SolverError
from ..smt.sums import Sums
from ..smt.terms import Symbol, Term
from ..symbolic.axioms import axioms
from .rows import AccessContext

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

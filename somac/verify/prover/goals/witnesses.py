"""Turns one successful call into a condition on the states that allow it (design/verifier.md).

    success:    id == ENTITY && yes && !decisions.has(id)
    witness:    id = ENTITY, yes = true
    condition:  !decisions.has(ENTITY)

This decides "in every state, some call succeeds" with quantifier-free queries.
"""

from collections.abc import Collection, Mapping, Sequence
from fractions import Fraction

from ..memory_model.state import HAS
from ..smt import terms as t
from ..smt.terms import Term
from ..symbolic.execution import Execution
from ..symbolic.input_checks import with_format


def positions_in(formula: Term) -> set[Term]:
    """Return the unknown positions in stored Lists, such as that of the first item."""
    columns = (term for term in t.subterms([formula]) if t.has_role(term, "column"))
    return {at for column in columns for at in column.args[1:] if t.has_role(at, "unknown")}


def choices_in(formula: Term, run: Execution) -> set[Term]:
    """Return the terms that may differ when a client tries again, such as the arguments.

    That excludes the time, the order of a stored List and the results of unmodelled code.
    """
    given = {*t.subterms(run.clock.values()), *positions_in(formula)}
    return {
        term
        for term in t.subterms([formula])
        if t.has_role(term, "input") or t.has_role(term, "unknown")
        if term.data.name.startswith(f"{run.name} ") and term not in given
        if not (term.data.part and term.data.name in run.gaps)
    }


class Witnesses:
    """Instances of `success` without its `choices`. They need a model's values of `terms`.

    `checks` is the part of `success` that validates the arguments, and `sendable` the part that
    says whether a request can carry them.
    """

    def __init__(
        self,
        success: Term,
        choices: Collection[Term],
        ids: Sequence[Term],
        checks: Term,
        sendable: Term,
    ) -> None:
        self._success, self._choices, self._ids = success, choices, ids
        self._formatted = with_format(checks)
        self._checks = {term for term in t.subterms([checks, sendable]) if term.sort == "Bool"}
        self._leaves: dict[Term, frozenset[Term]] = {}
        closed = [term for term in t.subterms([*ids, success]) if not term.free]
        self.terms = [term for term in closed if term.op not in ("and", "or", "not")]

    def _leaves_of(self, term: Term) -> frozenset[Term]:
        """Return the choices and the parts of the state on which a term depends."""
        if term not in self._leaves:
            own = [term] if term.op == "apply" and not t.has_role(term, "pure") else []
            args = () if term in self._choices else term.args
            self._leaves[term] = frozenset(own).union(*map(self._leaves_of, args))
        return self._leaves[term]

    def condition(self, values: Mapping[Term, Fraction]) -> Term:
        """Return a condition under which a call like that of a model succeeds."""
        ids = self._matches(values, {x: x for x in self._ids})
        others = set(self._choices) - ids.keys()
        with_ids = t.rewriter(lambda term, _: ids.get(term))
        stored = [x for x in self.terms if self._leaves_of(x).isdisjoint(others)]
        strings = {x: with_ids(x) for x in stored if x.sort == "String"}
        numbers = {x: with_ids(x) for x in stored if x.sort in ("Int", "Real") and x.args}
        # A number may equal a stored one by accident, so it is also tried as a constant.
        witnesses = (self._matches(values, x) | ids for x in (strings, strings | numbers))
        return t.or_(*(self._instance(values, witness) for witness in witnesses))

    def _matches(
        self, values: Mapping[Term, Fraction], replacements: dict[Term, Term]
    ) -> dict[Term, Term]:
        """Return for each choice the replacement of the first term with the same value."""
        by_value = {(x.sort, values[x]): new for x, new in reversed(replacements.items())}
        chosen = (x for x in self.terms if x in self._choices)
        return {x: same for x in chosen if (same := by_value.get((x.sort, values[x])))}

    def _instance(self, values: Mapping[Term, Fraction], witness: dict[Term, Term]) -> Term:
        fixed = {x for x in self._choices if x not in witness or witness[x].op == "constant"}
        unused = {x for x in fixed if x.sort == "String" and x not in witness}
        unused |= {t.text(x) for x in fixed if x.sort == "Int" and t.has_role(x, "unknown")}
        for term in (term for term in self.terms if term.sort != "String"):
            leaves = self._leaves_of(term)
            is_lookup = term.op == "=" or (t.has_role(term, "column") and term.data.part == HAS)
            # Every state leaves some string, and some result of `next_id`, unused.
            is_miss = is_lookup and not values[term] and not unused.isdisjoint(term.args)
            if is_miss or (leaves and leaves <= fixed and not self._depends_on_format(term)):
                witness[term] = _constant(term.sort, values[term])
        return t.replace(self._success, witness)

    def _depends_on_format(self, term: Term) -> bool:
        """Return whether a format may rule out a model's result of a function, such as `len`."""
        if term in self._checks or self._formatted.isdisjoint(self._leaves_of(term)):
            return False
        calls = (x for x in t.subterms([term]) if t.has_role(x, "pure"))
        return any(not self._formatted.isdisjoint(self._leaves_of(call)) for call in calls)


def _constant(sort: t.Sort, value: Fraction) -> Term:
    if sort == "Bool":
        return t.boolean(bool(value))
    return t.number(int(value) if sort == "Int" else value)

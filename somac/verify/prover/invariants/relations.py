"""Guesses lemmas from the rows that the search for counterexamples has seen.

    seen:    { ordered: 3, shipped: 1, held: 2 }  of an open order
             { ordered: 3, shipped: 1, held: 0 }  of a cancelled order
    guesses: shipped + held <= ordered
             ordered <= shipped + held, unless the order is cancelled

There are too many such relations to try them all, and the rows refute most at almost no cost. An
equation is guessed as two bounds, because a short search may have missed what breaks one of them.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import suppress
from itertools import combinations, permutations
from typing import Any, NamedTuple

from somart.core.rules.constraint import Undecidable
from somart.core.rules.formulas import MISSING, FormulaEvaluator

from ..limits import RELATED_FIELDS, RELATIONS
from ..memory_model.context import Context
from ..memory_model.state import BEFORE
from ..memory_model.tables import Table
from ..results import SeenState
from ..smt import terms as t
from ..smt.terms import ONE, TRUE, ZERO, Term
from ..symbolic.steps import Step
from .properties import KEY
from .queries import Fact, mask_of
from .row_facts import Flows
from .stored_facts import formula_of

_Status = Sequence[tuple[Term, int]]
"""The test for each value of a status, with the observed rows that pass it."""
_CANNOT_EVALUATE = Undecidable, TypeError, ValueError


class _Claim(NamedTuple):
    """A statement about a row. The masks are sets of the observed rows.

    `broken` rows refute it. `tight` rows just satisfy it, and the `telling` ones among those do so
    without the help of a zero. If one of the `stronger` claims holds, this one is rarely needed.
    """

    violation: Term
    broken: int
    tight: int
    telling: int
    stronger: tuple[_Claim, ...] = ()


class _Guess(NamedTuple):
    """A claim about the `rows` that satisfy `guard`."""

    claim: _Claim
    guard: Term
    rows: int

    @property
    def evidence(self) -> tuple[bool, bool, int]:
        """A key by which the likeliest lemmas come last."""
        telling = self.claim.telling & self.rows
        return bool(telling), self.guard is TRUE, telling.bit_count()


class _SeenTable:
    """One table in one state, for the evaluator."""

    def __init__(self, rows: Mapping[str, Any]) -> None:
        self._rows = rows

    def get(self, key: str) -> Any:
        return self._rows.get(key, MISSING)

    def rows(self) -> Iterator[tuple[str, Any]]:
        return iter(self._rows.items())


class Relations:
    """The guesses about the slots among some tables."""

    def __init__(
        self,
        context: Context,
        steps: Sequence[Step],
        names: Collection[str],
        states: Sequence[SeenState],
    ) -> None:
        tables = [x for x in context.tables if x.name in names and context.types.at(x, ())]
        tables = [table for table in tables if not context.program.is_generated(table.name)]
        flows = Flows(context, steps, tables)
        slots = (table for table in tables if table.kind == "slot")
        self._slots = [_SlotRelations(context, flows, slot, states) for slot in slots]

    def likely(self) -> list[Fact]:
        """Return what all seen rows satisfy, or else all those in some statuses."""
        return [*slot.likely() for slot in self._slots]

    def narrowed(self, is_proved: Callable[[Fact], bool]) -> list[Fact]:
        """Return weaker forms of the likely facts that have no proof, such as for one status."""
        return [*slot.narrowed(is_proved) for slot in self._slots]


class _SlotRelations:
    """The guesses about the rows of one slot."""

    def __init__(
        self, context: Context, flows: Flows, slot: Table, states: Sequence[SeenState]
    ) -> None:
        self._slot, self._flows = slot, flows
        numbers = flows.numbers(slot)[:RELATED_FIELDS]
        own = list(flows.own_statuses(slot))
        statuses = [*own, *flows.statuses_of_targets(slot)]
        observed = [*numbers, *map(flows.defined, numbers)]
        observed += (*status for status in statuses)
        targets = list(flows.targets(slot)) if own else []
        observed += (*pair for pair in targets)
        self._rows = _observe(context, slot, observed, states) if numbers or targets else []
        self._all = mask_of(range(len(self._rows)))
        self._statuses = [[(test, self._where(test)) for test in status] for status in statuses]
        claims = list(self._number_claims(numbers))
        self._spare = [x for x in claims if any(not other.broken for other in x.stronger)]
        guesses = (self._guarded(x, self._statuses) for x in claims if x not in self._spare)
        self._guesses = _likeliest([*some for some in guesses])
        # A reference needs no example: the status that makes it may be one that is hard to reach.
        for claim in (self._exists(*pair) for pair in targets):
            self._guesses += self._guarded(claim, self._statuses[: len(own)])

    def _where(self, test: Term) -> int:
        return mask_of(at for at, row in enumerate(self._rows) if row[test])

    def _number_claims(self, numbers: Sequence[Term]) -> Iterator[_Claim]:
        for field in numbers:
            yield self._at_most([ZERO], [field])
            yield self._at_most([ONE], [field])
            yield self._at_most([field], [ZERO])
        # A price and a count are multiplied, but neither added nor compared.
        pairs = [(a, b) for a, b in permutations(numbers, 2) if a.sort == b.sort]
        at_most = {(a, b): self._at_most([a], [b]) for a, b in pairs}
        yield from at_most.values()
        for a, b in combinations(numbers, 2):
            for whole in (field for field in numbers if field not in (a, b)):
                if a.sort == b.sort == whole.sort:
                    yield self._at_most([a, b], [whole])
                    stronger = at_most[whole, a], at_most[whole, b]
                    yield self._at_most([whole], [a, b])._replace(stronger=stronger)
                if t.mul(a, b).sort == whole.sort:
                    yield self._is_product(whole, a, b)

    def _at_most(self, smaller: Sequence[Term], larger: Sequence[Term]) -> _Claim:
        """Return the claim that one sum is at most another."""

        def total(terms: Sequence[Term], row: Mapping[Term, Any]) -> Any:
            return sum(term.data if term.op == "constant" else row[term] for term in terms)

        return self._claim(
            t.lt(t.add(*larger), t.add(*smaller)),
            [term for term in (*smaller, *larger) if term.op != "constant"],
            lambda row: total(smaller, row) - total(larger, row),
        )

    def _is_product(self, whole: Term, a: Term, b: Term) -> _Claim:
        differs = t.not_(t.eq(whole, t.mul(a, b)))
        claim = self._claim(differs, [whole, a, b], lambda row: abs(row[whole] - row[a] * row[b]))
        return claim._replace(tight=claim.telling)  # Zeros satisfy every product.

    def _claim(
        self, violation: Term, fields: Sequence[Term], excess: Callable[[Mapping[Term, Any]], Any]
    ) -> _Claim:
        """Return the claim that `excess` is never positive."""
        conditions = [self._flows.defined(field) for field in fields]
        rows = [(at, row) for at, row in enumerate(self._rows) if all(row[x] for x in conditions)]
        tight = [(at, row) for at, row in rows if excess(row) == 0]
        return _Claim(
            t.and_(*conditions, violation),
            broken=mask_of(at for at, row in rows if excess(row) > 0),
            tight=mask_of(at for at, _ in tight),
            telling=mask_of(at for at, row in tight if not fields[1:] or all(map(row.get, fields))),
        )

    def _exists(self, refers: Term, exists: Term) -> _Claim:
        """Return the claim that the row to which a row refers exists."""
        referring, existing = self._where(refers), self._where(exists)
        violation = t.and_(refers, t.not_(exists))
        return _Claim(violation, referring & ~existing, referring & existing, referring & existing)

    def _guarded(self, claim: _Claim, statuses: Sequence[_Status]) -> Iterator[_Guess]:
        """Yield a claim that no row refutes, or else the claim for the statuses that do not."""
        if not claim.broken:
            yield _Guess(claim, TRUE, self._all)
            return
        for status in statuses:
            unbroken = [(test, rows) for test, rows in status if not rows & claim.broken]
            if 0 < len(unbroken) < len(status):
                guard = t.or_(*(test for test, _ in unbroken))
                yield _Guess(claim, guard, sum(rows for _, rows in unbroken))

    def _fact(self, guess: _Guess) -> Fact:
        has = BEFORE.has(self._slot.name, KEY)
        return Fact(t.and_(has, guess.guard, guess.claim.violation), home=self._slot.name)

    def likely(self) -> list[Fact]:
        return [self._fact(guess) for guess in self._guesses]

    def narrowed(self, is_proved: Callable[[Fact], bool]) -> list[Fact]:
        proved = {guess.claim for guess in self._guesses if is_proved(self._fact(guess))}
        claims = dict.fromkeys(guess.claim for guess in self._guesses if guess.claim not in proved)
        spare = [claim for claim in self._spare if proved.isdisjoint(claim.stronger)]
        tests = [*status for status in self._statuses]
        guesses = [_Guess(claim, TRUE, self._all) for claim in spare if not claim.broken]
        for claim in (*claims, *spare):
            guesses += (_Guess(claim, *pair) for pair in tests if not pair[1] & claim.broken)
        # A status that the search has never reached may be the successor of one that it has.
        unseen = [guess for guess in guesses if not guess.rows]
        return [self._fact(guess) for guess in (*_likeliest(guesses), *unseen)][: 2 * RELATIONS]


def _likeliest(guesses: Sequence[_Guess]) -> list[_Guess]:
    """Return the best guesses among those that some row just satisfies. Others are accidents."""
    tight = [guess for guess in guesses if guess.claim.tight & guess.rows]
    return sorted(tight, key=lambda guess: guess.evidence, reverse=True)[:RELATIONS]


def is_seen(context: Context, fact: Term, states: Sequence[SeenState]) -> bool:
    """Return whether a fact holds in one of the states, at the key of one of its rows."""
    tables = [context.tables.by_name[name] for name in t.tables_of(fact)]
    parts = {term.data.part for term in t.subterms([fact]) if t.has_role(term, "column")}
    if parts & {"size", "member"} or any(x.kind not in ("slot", "machine") for x in tables):
        return False  # The states record neither Lists nor logs.
    formula = formula_of(context, fact)
    keyed = Fact(fact).keyed
    for state in states:
        rows = {table.name: state.get(context.tables.label(table), {}) for table in tables}
        value = FormulaEvaluator({name: _SeenTable(rows[name]) for name in rows}).value
        keys = [*rows[name] for name in keyed] if keyed else [""]
        for key in keys:
            with suppress(*_CANNOT_EVALUATE):
                if value(formula, {KEY.data: key}):
                    return True
    return False


def _observe(
    context: Context, slot: Table, terms: Sequence[Term], states: Sequence[SeenState]
) -> list[dict[Term, Any]]:
    """Return the distinct values that some terms have for the rows of a slot."""
    formulas = [formula_of(context, term) for term in terms]
    tables = [context.tables.by_name[name] for name in t.tables_of(*terms)]
    observations: dict[tuple[Any, ...], None] = {}
    for state in states:
        rows = {x.name: _SeenTable(state.get(context.tables.label(x), {})) for x in tables}
        value = FormulaEvaluator(rows).value
        for key in state.get(context.tables.label(slot), ()):
            with suppress(*_CANNOT_EVALUATE):
                observations[tuple(value(formula, {KEY.data: key}) for formula in formulas)] = None
    return [dict(zip(terms, values, strict=True)) for values in observations]

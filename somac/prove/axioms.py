"""True statements about the uninterpreted functions that occur in a query."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Iterator, Mapping
from itertools import combinations

from . import terms as t
from .operators import is_json
from .tables import Table
from .terms import ONE, ZERO, Term


def id_in(key: Term) -> Term:
    """Return the digits of a key, which are the id in a key such as "order-17"."""
    return t.pure("digits", "String", key)


def axioms(formulas: Iterable[Term], tables: Mapping[str, Table]) -> Iterator[Term]:
    """Yield instances of the axioms for the subterms of closed formulas without sums."""
    terms = list(t.subterms(formulas))
    applied = [term for term in terms if term.op == "apply"]
    for term in applied:
        symbol = term.data
        if symbol.part == "size":
            yield t.le(ZERO, term)
        elif symbol.role == "column" and symbol.part == "atom" and tables[symbol.name].states:
            yield t.or_(*(t.eq(term, t.string(state)) for state in tables[symbol.name].states))
        elif symbol.role == "pure" and not symbol.part and symbol.name in _OF_FUNCTIONS:
            yield from _OF_FUNCTIONS[symbol.name](term, *term.args)
    literals = [term for term in terms if term.op == "constant" and term.sort == "String"]
    joined = [term for term in applied if t.is_concat(term)]
    used = {term.data.name for term in applied if term.data.role == "pure"}
    yield from _of_concatenations(joined, literals)
    if "is_json" in used:
        plain = (literal for literal in literals if is_json(literal) is t.FALSE)
        yield from (t.not_(t.pure("is_json", "Bool", literal)) for literal in plain)
    if "digits" in used:
        yield from _of_ids([*joined, *(term for term in terms if term.op == "text")])


def _product(term: Term, a: Term, b: Term) -> Iterator[Term]:
    yield t.eq(term, t.mul(b, a))
    for x, y in ((a, b), (b, a)):
        yield t.implies(t.eq(x, ZERO), t.eq(term, ZERO))
        yield t.implies(t.eq(x, ONE), t.eq(term, y))
        yield t.implies(t.and_(t.le(ONE, x), t.le(ZERO, y)), t.le(y, term))
        yield t.implies(t.and_(t.le(ZERO, x), t.le(x, ONE), t.le(ZERO, y)), t.le(term, y))
        yield t.implies(t.and_(t.lt(ZERO, x), t.lt(y, ZERO)), t.lt(term, ZERO))
    yield t.implies(t.and_(t.lt(ZERO, a), t.lt(ZERO, b)), t.lt(ZERO, term))
    yield t.implies(t.and_(t.lt(a, ZERO), t.lt(b, ZERO)), t.lt(ZERO, term))
    for bound in (t.number(100), t.number(1000)):  # Shares are often given in these units.
        for x, y in ((a, b), (b, a)):
            yield t.implies(t.and_(t.le(x, bound), t.le(ZERO, y)), t.le(term, t.mul(bound, y)))


def _quotient(term: Term, a: Term, b: Term) -> Iterator[Term]:
    yield t.implies(t.and_(t.le(ZERO, a), t.lt(ZERO, b)), t.and_(t.le(ZERO, term), t.le(term, a)))
    yield t.implies(t.eq(b, ONE), t.eq(term, a))


def _remainder(term: Term, a: Term, b: Term) -> Iterator[Term]:
    in_range = t.and_(t.le(ZERO, term), t.lt(term, b), t.le(term, a))
    yield t.implies(t.and_(t.le(ZERO, a), t.lt(ZERO, b)), in_range)


def _length(term: Term, atom: Term) -> Iterator[Term]:
    yield t.le(ZERO, term)
    yield t.eq(t.eq(term, ZERO), t.eq(atom, t.EMPTY))


_OF_FUNCTIONS: dict[str, Callable[..., Iterator[Term]]] = {
    "product": _product,
    "quotient": _quotient,
    "remainder": _remainder,
    "len": _length,
}


def _literal(part: Term) -> str:
    return part.data if part.op == "constant" else ""


def _of_concatenations(joined: list[Term], literals: list[Term]) -> Iterator[Term]:
    for term in joined:
        pattern = ".*".join(re.escape(_literal(part)) for part in term.args)
        for literal in literals:
            if len(literal.data) < _LONGEST_MATCHED and not re.fullmatch(
                pattern, literal.data, re.S
            ):
                yield t.not_(t.eq(term, literal))
        interpolations = [part for part in term.args if part.op != "constant"]
        if len(interpolations) == 1:
            inverse = f"inside {[_literal(part) for part in term.args]}"
            yield t.eq(t.pure(inverse, "String", term), interpolations[0])
    for a, b in combinations(joined, 2):
        x, y = _literal(a.args[0]), _literal(b.args[0])
        if not (x.startswith(y) or y.startswith(x)):
            yield t.not_(t.eq(a, b))


_LONGEST_MATCHED = 24
"""A pattern with many interpolations takes too long on a longer literal."""


def _of_ids(keys: list[Term]) -> Iterator[Term]:
    for key in keys:
        parts = key.args if t.is_concat(key) else (key,)
        interpolations = [part for part in parts if part.op != "constant"]
        has_digits = any(character.isdigit() for part in parts for character in _literal(part))
        if len(interpolations) == 1 and interpolations[0].op == "text" and not has_digits:
            yield t.implies(
                t.le(ZERO, interpolations[0].args[0]), t.eq(id_in(key), interpolations[0])
            )

"""True statements about the uninterpreted functions that occur in a query."""

import re
from collections.abc import Callable, Iterable, Iterator, Mapping
from fractions import Fraction
from functools import partial
from itertools import combinations

from somart.core.model.index_spec import CASE_CHANGES

from ....frontend.catalogue.builtins import builtins_marked
from ..limits import PRODUCT_TERMS, RELATED_ROUNDINGS
from ..memory_model.state import HAS
from ..memory_model.tables import Table
from ..smt import terms as t
from ..smt.terms import ONE, ZERO, Term
from .distinct import length_axioms, surplus_axioms
from .functions import ROUNDINGS, fails, has_places, is_time, rank
from .input_checks import FORMATS, format_axioms
from .keys import components, is_valid
from .operators import is_json
from .times import MILLISECOND, SCALES, month_days


def id_in(key: Term) -> Term:
    """Return the digits of a key, which are the id in a key such as "order-17"."""
    return t.pure("digits", "String", key)


def axioms(formulas: Iterable[Term], tables: Mapping[str, Table]) -> Iterator[Term]:
    """Yield instances of the axioms for the subterms of closed formulas without sums."""
    seen: set[Term] = set()
    terms = list(t.subterms(formulas, seen))
    rows = (term for term in terms if t.has_role(term, "column") and term.data.part == HAS)
    typed = [t.implies(has, is_valid(tables[has.data.name], has.args[0])) for has in rows]
    yield from (one for one in typed if one is not t.TRUE)
    terms += t.subterms(typed, seen)
    applied = [term for term in terms if term.op == "apply"]
    if any(term.data.part == "uuid" for term in applied):
        yield from filter(None, map(_novelty, terms))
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
    functions = [term for term in applied if term.data.role == "pure"]  # A slot may have any name.
    used = {term.data.name for term in functions}
    for term in (term for term in terms if term.op == "div"):
        yield from _share(term, *term.args)
    roundings = [term for term in functions if term.data.name.startswith("round ")]
    yield from _of_roundings(roundings[:RELATED_ROUNDINGS], terms)
    for scale in SCALES.values():
        for term in (x for x in functions if x.data.name in (scale.to_number, scale.to_text)):
            yield from scale.axioms(term, with_order="rank" in used or "is_time" in used)
    yield from _of_concatenations(joined, literals)
    if "is_json" in used:
        plain = (literal for literal in literals if is_json(literal) is t.FALSE)
        yield from (t.not_(t.pure("is_json", "Bool", literal)) for literal in plain)
    if "lowercase" in used:
        yield from (
            t.eq(t.pure("lowercase", "String", x), t.string(x.data.lower())) for x in literals
        )
    if not used.isdisjoint(FORMATS):
        yield from format_axioms(applied, literals)
    if "len" in used:
        yield from (t.eq(t.pure("len", "Int", x), t.number(len(x.data))) for x in literals)
    if "digits" in used:
        yield from _of_ids([*joined, *(term for term in terms if term.op == "text")])


def _novelty(term: Term) -> Term | None:
    """State that a new UUID is no part of any earlier String.

    `age` is the number of the latest UUID in a String. A step numbers its symbols in order.
    """
    age = partial(t.pure, "age", "Int")
    if t.is_call(term, "concat", "tuple") or _is_reformatted_uuid(term):
        return t.and_(*(t.le(age(x), age(term)) for x in term.args if x.sort == "String"))
    if _is_uuid(term):
        return t.eq(age(term), t.number(int(term.data.name.split()[-1])))
    if t.has_role(term, "column") and (number := f"0 {term.data.version}".split()[-1]).isdigit():
        if term.data.part == HAS:
            return t.implies(term, t.le(age(term.args[0]), t.number(int(number))))
        return t.le(age(term), t.number(int(number))) if term.sort == "String" else None
    is_short = term.op == "constant" and term.sort == "String" and len(term.data) < _UUID_LENGTH
    is_given = t.has_role(term, "input") and term.data.part == "atom"
    return t.le(age(term), ZERO) if is_short or is_given or term.op == "text" else None


def _is_uuid(term: Term) -> bool:
    return t.has_role(term, "unknown") and term.data.part == "uuid"


def _is_reformatted_uuid(term: Term) -> bool:
    """Return whether a String has all digits of a new UUID, in another case or without hyphens."""
    keeps_digits = t.is_call(term, *CASE_CHANGES) or (
        t.is_call(term, "replace") and term.args[1:] == (t.string("-"), t.EMPTY)
    )
    if not keeps_digits or term.sort != "String" or not term.args:
        return False
    return _is_uuid(term.args[0]) or _is_reformatted_uuid(term.args[0])


def _product(term: Term, a: Term, b: Term) -> Iterator[Term]:
    yield t.eq(term, t.mul(b, a))
    yield from _distributed(term, a, b)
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


def _distributed(term: Term, a: Term, b: Term) -> Iterator[Term]:
    """State that `price * (count + n)` is `price * count + price * n`, also inside choices."""
    products: dict[tuple[Term, Term], Term] = {}
    simple: list[Term] = []

    def expand(x: Term, y: Term) -> Term:
        if (x, y) not in products:
            products[x, y] = multiply(_with_real_operands(x), _with_real_operands(y))
        return products[x, y]

    def multiply(x: Term, y: Term) -> Term:
        if len(products) > PRODUCT_TERMS:
            return t.mul(x, y)
        if x.op == y.op == "ite" and x.args[0] is y.args[0]:  # Both are fields of a written row.
            return t.ite(x.args[0], *map(expand, x.args[1:], y.args[1:]))
        for factor, other in ((x, y), (y, x)):
            if factor.op == "ite":
                return t.ite(factor.args[0], *(expand(arg, other) for arg in factor.args[1:]))
            if factor.op == "+":
                return t.add(*(expand(arg, other) for arg in factor.args))
            if factor.op == "*":
                return t.mul(factor.args[0], expand(factor.args[1], other))
        simple.append(t.mul(x, y))
        return simple[-1]

    yield t.eq(term, expand(a, b))
    for product in simple:  # The solver decides which factors are equal, so either may be first.
        if product is not term and t.is_call(product, "product"):
            yield t.eq(product, t.mul(*product.args[::-1]))


def _with_real_operands(term: Term) -> Term:
    """Turn the conversion of an Int sum or choice into a sum or choice of conversions."""
    if term.op != "to_real":
        return term
    inner = term.args[0]
    if inner.op == "ite":
        return t.ite(inner.args[0], *map(t.real, inner.args[1:]))
    return t.rebuild(inner, tuple(map(t.real, inner.args))) if inner.op in ("+", "*") else term


def _quotient(term: Term, a: Term, b: Term) -> Iterator[Term]:
    yield t.implies(t.and_(t.le(ZERO, a), t.lt(ZERO, b)), t.and_(t.le(ZERO, term), t.le(term, a)))
    yield t.implies(t.eq(b, ONE), t.eq(term, a))
    yield from _share(term, a, b)


def _share(term: Term, a: Term, b: Term) -> Iterator[Term]:
    """State that `x * y / b` is at most `x` if `y` is at most `b`."""
    a = a.args[0] if a.op == "to_real" else a
    if t.is_call(a, "product"):
        for x, y in (a.args, a.args[::-1]):
            is_part = t.and_(t.le(ZERO, x), t.le(ZERO, y), t.le(y, b), t.lt(ZERO, b))
            yield t.implies(is_part, t.le(term, x))


def _divided(term: Term, a: Term, b: Term) -> Iterator[Term]:
    """Bound a quotient of Decimals, which is rounded to at least 28 digits and places."""
    if b.op == "constant" and b.data:
        exact = t.mul(t.number(1 / b.data), a)
    else:
        exact, is_positive = t.pure("ratio", "Real", a, b), t.lt(ZERO, b)
        yield t.implies(is_positive, t.eq(t.le(ZERO, a), t.le(ZERO, exact)))
        yield t.implies(t.and_(is_positive, t.le(a, b)), t.le(term, ONE))
        yield t.implies(t.and_(t.le(ZERO, a), t.le(ONE, b)), t.le(exact, a))
    yield from _share(exact, a, b)
    size = t.ite(t.lt(exact, ZERO), t.neg(exact), exact)
    for error in (_DIVISION_ERROR, t.mul(_DIVISION_ERROR, size)):
        yield t.and_(t.le(t.sub(exact, error), term), t.le(term, t.add(exact, error)))


def _rounded(rounding: str, term: Term, a: Term, places: Term) -> Iterator[Term]:
    unit, half = (t.number(Fraction(1, parts * 10**places.data)) for parts in (1, 2))
    floor = t.and_(t.le(term, a), t.lt(a, t.add(term, unit)))
    ceil = t.and_(t.le(a, term), t.lt(term, t.add(a, unit)))
    nearest = t.and_(t.le(a, t.add(term, half)), t.le(term, t.add(a, half)))
    down, up = t.ite(t.le(ZERO, a), floor, ceil), t.ite(t.le(ZERO, a), ceil, floor)
    yield {"floor": floor, "ceil": ceil, "down": down, "up": up}.get(rounding, nearest)
    yield has_places(term, places.data)
    yield t.eq(has_places(a, places.data), t.eq(term, a))


def _of_roundings(roundings: list[Term], terms: list[Term]) -> Iterator[Term]:
    """State that rounding keeps the order, and that round numbers differ by a whole unit."""
    for term in roundings:
        amount, places = term.args
        unit = t.number(Fraction(1, 10**places.data))
        tests = (x for x in terms if x.op == "<=" and (amount in x.args or term in x.args))
        operands = [x for x in t.subterms([amount]) if x.sort == "Real" and x.op != "constant"]
        for bound in dict.fromkeys((ZERO, *operands[:_OPERANDS], *(*x.args for x in tests))):
            apart = t.le(t.add(term, unit), bound), t.le(t.add(bound, unit), term)
            yield t.implies(_is_round(bound, places.data), t.or_(t.eq(term, bound), *apart))
        for other in (x for x in roundings if x.data == term.data and x.args[1] is places):
            yield t.implies(t.le(amount, other.args[0]), t.le(term, other))


def _is_round(amount: Term, places: int) -> Term:
    """Return a sufficient condition for `has_places`, from the operands of a number."""
    found: dict[Term, Term] = {}

    def visit(term: Term) -> Term:
        if term not in found:
            found[term] = own = has_places(term, places)
            if own.op != "constant" and term.op == "ite":
                found[term] = t.ite(term.args[0], *map(visit, term.args[1:]))
            elif term.op == "+" or _is_multiple(term):
                found[term] = t.or_(own, t.and_(*map(visit, term.args)))
        return found[term]

    return visit(amount)


def _is_multiple(term: Term) -> bool:
    is_product = term.op == "*" or t.is_call(term, "product")
    return is_product and any(has_places(arg, 0) is t.TRUE for arg in term.args)


def _has_places(term: Term, amount: Term, places: Term) -> Iterator[Term]:
    yield t.implies(_is_round(amount, places.data), term)


def _tuple(term: Term, *parts: Term) -> Iterator[Term]:
    yield from map(t.eq, components([part.sort for part in parts], term), parts)


def _fits_key(term: Term, a: Term) -> Iterator[Term]:
    yield t.eq(term, t.and_(t.lt(a, _KEY_BOUND), t.lt(t.neg(_KEY_BOUND), a)))


def _idempotent(term: Term, *args: Term) -> Iterator[Term]:
    if args[0].sort == "String":
        yield t.eq(t.rebuild(term, (term, *args[1:])), term)


def _time(term: Term, *args: Term) -> Iterator[Term]:
    """Relate the functions on DateTimes without a zone to their order."""
    succeeds = t.not_(fails(term.data.name, args))
    match term.data.name, *(arg.sort for arg in args):
        case "datetime", "Int":
            position = t.mul(MILLISECOND, args[0])
            yield t.implies(succeeds, t.and_(is_time(term), t.eq(rank(term), position)))
        case "parse_time", "String":
            rest = t.sub(rank(args[0]), t.mul(MILLISECOND, term))
            is_floor = t.and_(t.le(ZERO, rest), t.lt(rest, MILLISECOND))
            yield t.implies(is_time(args[0]), t.and_(succeeds, is_floor))
        case name, "String", "Int" if name.startswith("add_"):
            shift = t.sub(rank(term), rank(args[0]))
            signs = (t.eq(test(ZERO, args[1]), test(ZERO, shift)) for test in (t.lt, t.le))
            exact = t.eq(shift, t.mul(MILLISECOND, args[1]))
            known = exact if name == "add_time" else t.and_(*signs)
            yield t.implies(t.and_(succeeds, is_time(args[0])), t.and_(is_time(term), known))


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
    "month_days": month_days,
    "divided": _divided,
    "has_places": _has_places,
    "tuple": _tuple,
    "distinct_length": length_axioms,
    "surplus": surplus_axioms,
    "fits_key": _fits_key,
    **{f"round {rounding}": partial(_rounded, rounding) for rounding in ROUNDINGS},
    **dict.fromkeys(builtins_marked("normalizes"), _idempotent),
    **dict.fromkeys(("datetime", "parse_time", "add_time", "add_days", "add_months"), _time),
}
_DIVISION_ERROR = t.number(Fraction(1, 10**9))  # A tighter bound only slows the solver.
_KEY_BOUND = t.number(10**26)
_OPERANDS = 8  # of a rounded number, which are tried as its bounds
_UUID_LENGTH = 36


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
        holes = [at for at, part in enumerate(term.args) if part.op != "constant"]
        for at in holes:  # The key "{w}/{d}" determines both numbers.
            following = "".join(map(_literal, term.args[at + 1 : at + 2]))
            is_delimited = term.args[at].op == "text" and following and not following[0].isdigit()
            if not is_delimited and at != holes[-1]:
                break
            inverse = f"inside {at} {[_literal(part) for part in term.args]}"
            yield t.eq(t.pure(inverse, "String", term), term.args[at])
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

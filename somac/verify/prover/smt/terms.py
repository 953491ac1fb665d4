"""Logical terms, shared by structure and simplified on construction.

Equal terms are the same object. Most type tests of the dynamically typed language therefore fold to
constants before the solver sees them, and `is` tells whether a step has changed a formula.
"""

from collections.abc import Callable, Iterable, Iterator
from fractions import Fraction
from typing import Any, Literal, NamedTuple
from weakref import WeakValueDictionary

Sort = Literal["Bool", "Int", "Real", "String"]
"""Strings are atoms, which can only be compared."""

Path = tuple[str, ...]
"""A position inside a value. ".name" selects a field, and `ITEM` an item of a List."""
ITEM = "[]"


class Symbol(NamedTuple):
    """An uninterpreted function, which stands for one `part` of the value at `path`.

    A "column" belongs to the table `name`, and takes a key. An "input" is an argument of a step.
    An "unknown" is chosen by the environment or is not modelled. A "pure" function is the same in
    every state. `version` distinguishes the states that a column or an unknown belongs to.
    """

    role: Literal["column", "input", "unknown", "pure"]
    name: str
    path: Path = ()
    part: str = ""
    version: str = ""


class Term:
    """A node of a formula. `free` are its free variables.

    `height` is zero without sums, and otherwise exceeds the number of each variable that they bind.
    `digest` is empty until `digests.py` needs it.
    """

    __slots__ = ("__weakref__", "args", "data", "digest", "free", "height", "op", "sort")
    op: str
    sort: Sort
    args: tuple[Term, ...]
    data: Any
    free: frozenset[Term]
    height: int
    digest: str

    def __reduce__(self) -> tuple[object, ...]:
        return _term, (self.op, self.sort, self.args, self.data)  # keeps equal terms identical


_TERMS: WeakValueDictionary[tuple[object, ...], Term] = WeakValueDictionary()
_CLOSED: frozenset[Term] = frozenset()
_BOUND = "k"


def _term(op: str, sort: Sort, args: tuple[Term, ...] = (), data: Any = None) -> Term:
    key = (op, sort, args, data)
    term = _TERMS.get(key)
    if term is None:
        term = _TERMS[key] = Term()
        free, height = _CLOSED, 0
        for arg in args:
            if arg.free:
                free = free | arg.free if free else arg.free
            if arg.height > height:
                height = arg.height
        if op == "variable":
            free = frozenset((term,))
        elif op == "sum":
            free, height = free - {args[0]}, max(height, int(args[0].data[len(_BOUND) :])) + 1
        term.op, term.sort, term.args, term.data = key
        term.free, term.height, term.digest = free, height, ""
    return term


def restored(op: str, sort: Sort, args: tuple[Term, ...], data: Any) -> Term:
    """Return the term that had these parts when it was stored."""
    return _term(op, sort, args, data)


def boolean(value: bool) -> Term:
    return _term("constant", "Bool", data=value)


def number(value: int | Fraction) -> Term:
    return _term("constant", "Int" if isinstance(value, int) else "Real", data=value)


def string(value: str) -> Term:
    return _term("constant", "String", data=value)


def variable(name: str) -> Term:
    """Return a variable that ranges over keys."""
    return _term("variable", "String", data=name)


def apply(symbol: Symbol, sort: Sort, *args: Term) -> Term:
    return _term("apply", sort, args, symbol)


def pure(name: str, sort: Sort, *args: Term) -> Term:
    """Apply a function about which nothing is known but what `axioms.py` says."""
    return apply(Symbol("pure", name), sort, *args)


TRUE, FALSE, ZERO, ONE, EMPTY = boolean(True), boolean(False), number(0), number(1), string("")


# --- Booleans -------------------------------------------------------------------------------------


def not_(a: Term) -> Term:
    if a.op == "constant":
        return FALSE if a is TRUE else TRUE
    return a.args[0] if a.op == "not" else _term("not", "Bool", (a,))


def _junction(op: str, neutral: Term, terms: Iterable[Term]) -> Term:
    found: dict[Term, None] = {}
    for term in terms:
        if term.op == op:
            found.update(dict.fromkeys(term.args))
        elif term.op != "constant":
            found[term] = None
        elif term is not neutral:
            return term
    if len(found) < 2:
        return next(iter(found), neutral)
    if any(term.op == "not" and term.args[0] in found for term in found):
        return not_(neutral)
    return _term(op, "Bool", tuple(found))


def and_(*terms: Term) -> Term:
    return _junction("and", TRUE, terms)


def or_(*terms: Term) -> Term:
    return _junction("or", FALSE, terms)


def implies(a: Term, b: Term) -> Term:
    return or_(not_(a), b)


def ite(condition: Term, a: Term, b: Term) -> Term:
    """Return `a` if `condition` holds, and otherwise `b`."""
    if condition.op == "not":
        condition, a, b = condition.args[0], b, a
    if a.op == "ite" and a.args[0] is condition:
        a = a.args[1]
    if b.op == "ite" and b.args[0] is condition:
        b = b.args[2]
    if condition is TRUE or a is b:
        return a
    if condition is FALSE:
        return b
    if a.sort == "Bool" and a.op == "constant":
        return or_(condition, b) if a is TRUE else and_(not_(condition), b)
    if b.sort == "Bool" and b.op == "constant":
        return implies(condition, a) if b is TRUE else and_(condition, a)
    a, b = _same_sort(a, b)
    return _term("ite", a.sort, (condition, a, b))


def eq(a: Term, b: Term) -> Term:
    a, b = _same_sort(a, b)
    if a is b:
        return TRUE
    if a.op == "constant":
        a, b = b, a
    if a.op == "constant":
        return FALSE
    if b.op == "constant" and b.sort == "Bool":
        return a if b is TRUE else not_(a)
    if b.op == "constant" and a.op == "ite" and "constant" in (a.args[1].op, a.args[2].op):
        return ite(a.args[0], eq(a.args[1], b), eq(a.args[2], b))
    if a.op == b.op == "text":
        return eq(a.args[0], b.args[0])
    return _term("=", "Bool", (a, b))


# --- Numbers --------------------------------------------------------------------------------------


def real(a: Term) -> Term:
    if a.sort == "Real":
        return a
    return number(Fraction(a.data)) if a.op == "constant" else _term("to_real", "Real", (a,))


def floor(a: Term) -> Term:
    """Return a number as an Int. The result matters only where its value has that type."""
    if a.sort == "Int":
        return a
    if a.op == "constant":
        return number(int(a.data // 1))
    if a.op == "ite":
        return ite(a.args[0], floor(a.args[1]), floor(a.args[2]))
    # z3 is slow at finding fractions that are whole.
    if a.op == "apply" and a.data.part == "real":
        return ZERO
    if a.op in ("+", "*") or is_call(a, "product"):
        return rebuild(a, tuple(map(floor, a.args)))
    return a.args[0] if a.op == "to_real" else _term("to_int", "Int", (a,))


def _same_sort(a: Term, b: Term) -> tuple[Term, Term]:
    return (a, b) if a.sort == b.sort else (real(a), real(b))


def le(a: Term, b: Term) -> Term:
    a, b = _same_sort(a, b)
    if a.op == b.op == "constant":
        return boolean(a.data <= b.data)
    return TRUE if a is b else _term("<=", "Bool", (a, b))


def lt(a: Term, b: Term) -> Term:
    return not_(le(b, a))


def add(*terms: Term) -> Term:
    constant = sum(term.data for term in terms if term.op == "constant")
    rest = [term for term in terms if term.op != "constant"]
    if constant or not rest:
        rest.append(number(constant))
    if any(term.sort == "Real" for term in terms):
        rest = [real(term) for term in rest]
    return rest[0] if len(rest) == 1 else _term("+", rest[0].sort, tuple(rest))


def sub(a: Term, b: Term) -> Term:
    return add(a, neg(b))


def neg(a: Term) -> Term:
    return mul(number(-1), a)


def mul(a: Term, b: Term) -> Term:
    """Multiply. A product of two unknowns is uninterpreted, which keeps all queries decidable."""
    a, b = _same_sort(a, b)
    if b.op == "constant":
        a, b = b, a
    if a.op != "constant":
        return pure("product", a.sort, a, b)
    if b.op == "constant":
        return number(a.data * b.data)
    return a if a.data == 0 else b if a.data == 1 else _term("*", a.sort, (a, b))


def quotient(a: Term, b: Term) -> Term:
    """Divide two Ints, rounding toward zero."""
    if b.op != "constant" or b.data <= 0:
        return pure("quotient", "Int", a, b)
    return ite(le(ZERO, a), floor_quotient(a, b), neg(floor_quotient(neg(a), b)))


def floor_quotient(a: Term, b: Term) -> Term:
    return number(a.data // b.data) if a.op == "constant" else _term("div", "Int", (a, b))


def remainder(a: Term, b: Term) -> Term:
    """Return the remainder of two Ints, which has the sign of `a`."""
    if b.op != "constant" or b.data <= 0:
        return pure("remainder", "Int", a, b)
    return sub(a, mul(b, quotient(a, b)))


def total(position: Term, body: Term) -> Term:
    """Return the sum of `body` over all values of a variable. Almost all summands must be zero."""
    if body.op == "constant" and body.data == 0:
        return body
    bound = variable(f"{_BOUND}{body.height}")  # No sum inside `body` binds this name.
    return _term("sum", body.sort, (bound, substitute(body, position, bound)))


def count(position: Term, condition: Term) -> Term:
    return total(position, ite(condition, ONE, ZERO))


def surplus(occurrences: Term) -> Term:
    """Return how often a value is repeated, given how often it occurs."""
    if occurrences.op == "constant":
        return number(max(occurrences.data - 1, 0))
    return pure("surplus", "Int", occurrences)


def exists(position: Term, condition: Term) -> Term:
    return lt(ZERO, count(position, condition))


# --- Strings --------------------------------------------------------------------------------------


def text(a: Term) -> Term:
    """Return the String that an Int prints as."""
    return string(str(a.data)) if a.op == "constant" else _term("text", "String", (a,))


def concat(*terms: Term) -> Term:
    parts: list[Term] = []
    flattened: list[Term] = []
    for term in terms:
        flattened += term.args if is_concat(term) else (term,)
    for part in flattened:
        if parts and part.op == parts[-1].op == "constant":
            parts[-1] = string(parts[-1].data + part.data)
        elif part is not EMPTY:
            parts.append(part)
    return pure("concat", "String", *parts) if parts[1:] else next(iter(parts), EMPTY)


def is_concat(term: Term) -> bool:
    return is_call(term, "concat")


def is_call(term: Term, *names: str) -> bool:
    """Return whether a term is the result of one of these `pure` functions."""
    return has_role(term, "pure") and term.data.name in names and not term.data.part


# --- Traversal ------------------------------------------------------------------------------------

_CONSTRUCTORS: dict[str, Callable[..., Term]] = {
    "not": not_,
    "and": and_,
    "or": or_,
    "ite": ite,
    "=": eq,
    "<=": le,
    "+": add,
    "*": mul,
    "div": floor_quotient,
    "to_real": real,
    "to_int": floor,
    "text": text,
}
_FUNCTIONS: dict[str, Callable[..., Term]] = {
    "product": mul,
    "quotient": quotient,
    "remainder": remainder,
    "concat": concat,
    "surplus": surplus,
}


def rebuild(term: Term, args: tuple[Term, ...]) -> Term:
    """Return `term` with other arguments."""
    if args == term.args:
        return term
    if term.op == "sum" and args[1].op == "constant" and args[1].data == 0:
        return args[1]
    make = _CONSTRUCTORS.get(term.op)
    if term.op == "apply" and term.data.role == "pure" and not term.data.part:
        make = _FUNCTIONS.get(term.data.name)
    return _term(term.op, term.sort, args, term.data) if make is None else make(*args)


def substitute(term: Term, name: Term, value: Term, done: dict[Term, Term] | None = None) -> Term:
    """Replace the variable `name`. Calls with the same `name` and `value` can share `done`."""
    known = {} if done is None else done

    def visit(node: Term) -> Term:
        if name not in node.free:
            return node
        found = known.get(node)
        if found is None:
            found = value if node is name else rebuild(node, tuple(map(visit, node.args)))
            known[node] = found
        return found

    return visit(term)


def rewriter(change: Callable[[Term, tuple[Term, ...]], Term | None]) -> Callable[[Term], Term]:
    """Return a function that rewrites terms from the leaves up, and caches its results.

    `change` gets a term and its rewritten arguments, and returns None to keep the operator.
    """
    known: dict[Term, Term] = {}
    depth = 0

    def visit(node: Term) -> Term:
        nonlocal depth
        found = known.get(node)
        if found is None and node.op == "sum":
            # A replacement may contain sums, which must not capture the variable of this one.
            depth += 1
            position = variable(f"open {id(known)} {depth}")
            found = known[node] = total(position, visit(summand(node, position)))
            depth -= 1
        elif found is None:
            args = tuple(map(visit, node.args))
            found = known[node] = change(node, args) or rebuild(node, args)
        return found

    return visit


def replace(term: Term, replacements: dict[Term, Term]) -> Term:
    return rewriter(lambda node, _: replacements.get(node))(term)


def summand(term: Term, position: Term) -> Term:
    """Return the body of a sum at one position."""
    return substitute(term.args[1], term.args[0], position)


def subterms(terms: Iterable[Term], seen: set[Term] | None = None) -> Iterator[Term]:
    """Yield each subterm that is not in `seen` once, parents first, and add it to `seen`."""
    seen = set() if seen is None else seen
    pending = list(terms)[::-1]
    while pending:
        term = pending.pop()
        if term not in seen:
            seen.add(term)
            yield term
            pending.extend(term.args[::-1])


def has_role(term: Term, role: str) -> bool:
    return term.op == "apply" and term.data.role == role


def tables_of(*terms: Term) -> tuple[str, ...]:
    """Return the names of the tables that the terms read."""
    return tuple({t.data.name: None for t in subterms(terms) if has_role(t, "column")})

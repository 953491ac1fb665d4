"""Symbolic values: for each type that a value may have, a condition and the content."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from fractions import Fraction
from functools import cache

from ..smt import terms as t
from ..smt.terms import FALSE, ITEM, TRUE, Path, Sort, Term

UNIT, BOOL, INT, DECIMAL, FLOAT = "Unit", "Bool", "Int", "Decimal", "Float"
STRING, LIST, MAP, VARIANT = "String", "List", "Map", "Variant"
OTHER = "Other"
"""Any value but `()` that is not modelled, such as Bytes. All operations on it are arbitrary."""

EXACT = (INT, DECIMAL)
NUMBERS = (*EXACT, FLOAT)
SCALARS = (UNIT, BOOL, *NUMBERS, STRING)
ANY = (*SCALARS, LIST, MAP, VARIANT, OTHER)
PRESENT = ANY[1:]
COMPOSITES = (LIST, MAP, VARIANT)
IDENTITY = "identity"

Types = tuple[str, ...]


def union(*types: Iterable[str]) -> Types:
    """Return the union of sets of types, in the order of `ANY`."""
    found = {*some for some in types}
    return tuple(name for name in ANY if name in found)


def _nothing(_: object) -> Value:
    return NOTHING


@dataclass(frozen=True, eq=False)
class Value:
    """A value. Exactly one of the conditions in `cases` holds, unless its computation has failed.

    Each other attribute is meaningful only for some types. A Float's `number` gives its order, and
    a variant's `atom` is its name. `field` is `()` for a missing entry. `names` are the entries
    of a Map literal. A List is unordered: `member` tells which keys are positions in it, and `item`
    what they hold. Only a List literal also has its `elements` in order. `call` applies a lambda.
    If `nullable` is known, no other entry of a Map is present with the value `()`. A patch
    with nested patches has `over`, which gives its entries for the Map that it is spread over.

    `declared` names a type whose codec would leave the value as it is. Two values of such a type
    that are `identified` are equal if and only if they have the same `identity`.
    """

    cases: Mapping[str, Term]
    number: Term = t.ZERO
    truth: Term = FALSE
    atom: Term = t.EMPTY
    nan: Term = FALSE
    size: Term = t.ZERO
    field: Callable[[str], Value] = _nothing
    names: tuple[str, ...] | None = None
    member: Callable[[Term], Term] = lambda _: FALSE
    item: Callable[[Term], Value] = _nothing
    elements: tuple[Value, ...] | None = None
    call: Callable[[Value], Value] | None = None
    nullable: tuple[str, ...] | None = None
    over: Callable[[Value], Value] | None = None
    declared: str = ""
    identified: Term = FALSE
    identity: Term = t.EMPTY

    def is_(self, *types: str) -> Term:
        """Return the condition that the value has one of these types."""
        found = [condition for name, condition in self.cases.items() if name in types]
        return TRUE if found and len(found) == len(self.cases) else t.or_(*found)

    def may_be(self, *types: str) -> bool:
        return any(name in self.cases for name in types)

    def only(self, *types: str) -> Value:
        """Return the value for use where it is known to have one of these types."""
        cases = {name: condition for name, condition in self.cases.items() if name in types}
        if len(cases) == len(self.cases):
            return self
        amount = self.number if DECIMAL in cases or FLOAT in cases else t.floor(self.number)
        return replace(self, cases=possible(cases), number=amount)

    @property
    def literal(self) -> str | None:
        """The content of a String that is known exactly."""
        known = tuple(self.cases) == (STRING,) and self.atom.op == "constant"
        return self.atom.data if known else None


def possible(cases: Mapping[str, Term]) -> dict[str, Term]:
    """Return exhaustive cases without those that cannot hold."""
    found = {name: condition for name, condition in cases.items() if condition is not FALSE}
    return dict.fromkeys(found, TRUE) if len(found) == 1 else found


NOTHING = Value({})
"""The result of a computation that fails or is not reached."""
NULL = Value({UNIT: TRUE})


def of_bool(truth: Term) -> Value:
    return Value({BOOL: TRUE}, truth=truth)


def of_int(amount: Term | int) -> Value:
    return Value({INT: TRUE}, number=t.number(amount) if isinstance(amount, int) else amount)


def of_fraction(name: str, amount: Fraction) -> Value:
    return Value({name: TRUE}, number=t.number(amount))


def of_string(atom: Term | str) -> Value:
    return Value({STRING: TRUE}, atom=t.string(atom) if isinstance(atom, str) else atom)


def of_map(fields: Mapping[str, Value], size: Term, base: Value | None = None) -> Value:
    """Return a Map with these entries, and the others of `base`."""

    def field(name: str) -> Value:
        return fields[name] if name in fields else NULL if base is None else base.field(name)

    known = () if base is None else base.names
    names = None if known is None else tuple(dict.fromkeys((*known, *fields)))
    return Value({MAP: TRUE}, size=size, field=field, names=names)


def of_variant(name: str, fields: Mapping[str, Value]) -> Value:
    return Value({VARIANT: TRUE}, atom=t.string(name), field=of_map(fields, t.ZERO).field)


def of_list(size: Term, member: Callable[[Term], Term], item: Callable[[Term], Value]) -> Value:
    return Value({LIST: TRUE}, size=size, member=member, item=cache(item))


def of_elements(elements: Sequence[Value]) -> Value:
    found = of_list(t.ZERO, NOTHING.member, _nothing)
    for index, element in enumerate(elements):
        found = with_item(found, t.string(str(index)), element)
    return replace(found, elements=tuple(elements))


def with_item(items: Value, position: Term, item: Value) -> Value:
    """Return a List with one more item, at a position that must be free."""
    return of_list(
        t.add(items.size, t.ONE),
        lambda at: t.or_(t.eq(at, position), items.member(at)),
        lambda at: choice(t.eq(at, position), item, items.item(at)),
    )


def choice(condition: Term, a: Value, b: Value) -> Value:
    """Return `a` if `condition` holds, and otherwise `b`."""
    if condition is TRUE or a is b or not b.cases:
        return a
    if condition is FALSE or not a.cases:
        return b

    def select(x: Term, y: Term, *types: str) -> Term:
        return y if not a.may_be(*types) else x if not b.may_be(*types) else t.ite(condition, x, y)

    cases = {
        name: t.ite(condition, a.cases.get(name, FALSE), b.cases.get(name, FALSE))
        for name in union(a.cases, b.cases)
    }
    declared = {side.declared for side in (a, b) if side.may_be(*PRESENT)}
    return Value(
        possible(cases),
        select(a.number, b.number, *NUMBERS),
        select(a.truth, b.truth, BOOL),
        select(a.atom, b.atom, STRING, VARIANT),
        select(a.nan, b.nan, FLOAT),
        select(a.size, b.size, LIST, MAP),
        cache(lambda name: choice(condition, field_of(a, name), field_of(b, name))),
        a.names if a.names == b.names else None,
        cache(lambda at: select(a.member(at), b.member(at), LIST, MAP)),
        cache(lambda at: choice(condition, item_of(a, at), item_of(b, at))),
        a.elements if b.is_(UNIT) is TRUE else b.elements if a.is_(UNIT) is TRUE else None,
        declared=declared.pop() if len(declared) == 1 else "",
        identified=select(a.identified, b.identified, *COMPOSITES),
        identity=select(a.identity, b.identity, *COMPOSITES),
    )


def field_of(value: Value, name: str) -> Value:
    return value.field(name) if value.may_be(MAP, VARIANT) else NOTHING


def lowercased(string: Value) -> Value:
    """Return `lowercase` of a String. All that is known is that it is a function."""
    return of_string(t.pure("lowercase", string.atom.sort, string.atom))


def item_of(value: Value, position: Term) -> Value:
    return value.item(position) if value.may_be(LIST) else NOTHING


def substituted(value: Value, name: Term, key: Term) -> Value:
    """Return the value with the variable `name` replaced by `key`."""
    if name is key or not value.cases:
        return value
    done: dict[Term, Term] = {}

    def at(term: Term) -> Term:
        return t.substitute(term, name, key, done)

    inner = t.variable(f"inside {name.data}")  # A position may itself contain `name`.
    return Value(
        {kind: at(condition) for kind, condition in value.cases.items()},
        *map(at, (value.number, value.truth, value.atom, value.nan, value.size)),  # type: ignore
        field=cache(lambda field: substituted(value.field(field), name, key)),
        names=value.names,
        nullable=value.nullable,
        declared=value.declared,
        identified=at(value.identified),
        identity=at(value.identity),
        elements=value.elements and tuple(substituted(one, name, key) for one in value.elements),
        member=lambda position: t.substitute(at(value.member(inner)), inner, position),
        item=lambda position: substituted(
            substituted(value.item(inner), name, key), inner, position
        ),
    )


# --- Values as columns ----------------------------------------------------------------------------

Reader = Callable[[Path, str, Sort, tuple[Term, ...]], Term]
"""Returns one part of the value at a path, given the position in each List on that path."""


def symbolic(
    read: Reader,
    types: Callable[[Path], Types],
    declared: Callable[[Path], str] = lambda _: "",
    path: Path = (),
    at: tuple[Term, ...] = (),
) -> Value:
    """Return the value whose parts `read` provides, and that has one of `types` at each path."""
    names = types(path)
    cases, others = {}, TRUE
    for name in names:
        flag = TRUE if name == names[-1] else read(path, name, "Bool", at)
        cases[name], others = t.and_(others, flag), t.and_(others, t.not_(flag))

    def part(name: str, sort: Sort, default: Term, *of: str) -> Term:
        return read(path, name, sort, at) if any(one in names for one in of) else default

    amount = part("int", "Int", t.ZERO, INT)
    if DECIMAL in names or FLOAT in names:
        amount = t.ite(cases.get(INT, FALSE), amount, read(path, "real", "Real", at))
    type_name = declared(path)
    identity = part(IDENTITY, "String", t.EMPTY, *COMPOSITES) if type_name else t.EMPTY
    return Value(
        possible(cases),
        amount,
        part("truth", "Bool", FALSE, BOOL),
        part("atom", "String", t.EMPTY, STRING, VARIANT),
        part("nan", "Bool", FALSE, FLOAT),
        part("size", "Int", t.ZERO, LIST, MAP),
        field=cache(lambda name: symbolic(read, types, declared, (*path, f".{name}"), at)),
        member=lambda position: read(path, "member", "Bool", (*at, position)),
        item=lambda position: symbolic(read, types, declared, (*path, ITEM), (*at, position)),
        declared=type_name,
        identified=t.boolean(identity is not t.EMPTY),
        identity=identity,
    )


def descend(value: Value, path: Path, at: Iterable[Term]) -> Value:
    """Return the value at `path`, given the position in each List on it."""
    positions = iter(at)
    for step in path:
        value = item_of(value, next(positions)) if step == ITEM else field_of(value, step[1:])
    return value


def project(value: Value, path: Path, part: str, at: tuple[Term, ...]) -> Term:
    """Return one part of a value, as `symbolic` reads it."""
    value = descend(value, path, at)
    if part in ANY:
        return value.is_(part)
    if part == "member":
        return value.member(at[-1])
    if part in ("int", "real"):
        return t.floor(value.number) if part == "int" else t.real(value.number)
    found: Term = getattr(value, part)
    return found

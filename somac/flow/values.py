"""Values as the expressions that compute them, each identified by a digest.

    let link = links[token]
    docs[link.doc].title        the digest of  .title(get docs(.doc(get links(token))))

No operator is interpreted, so values with the same digest are equal in any state. The names of
variables and helpers are not part of a digest.

The access files of users contain these digests. A change to how one is computed needs a new format.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass, replace
from hashlib import sha256
from typing import Final, NamedTuple

from ..frontend import nodes as n
from ..frontend.base.limits import TABLE_ENTRIES
from ..resolve.code.string_tables import LazyEntries


@dataclass(eq=False)
class Row:
    """A row of the slot that the table calls `name`. If it `is_unchecked`, no policy saw it."""

    slot: n.Slot
    name: str
    key: Value
    value: Value
    is_unchecked: bool = False


class Origin(NamedTuple):
    """A field of a row or, without a row, a part of the request.

    The `guards` are the tests of the caller that must hold for a value to show it.
    """

    row: Row | None
    field: str
    guards: frozenset[Value] = frozenset()


class Draw(Origin):
    """A random value, which may be a credential."""


class Decision(Origin):
    """A choice or a filter whose `guards` test the caller. `field` is a digest of what it does."""


CALLER = Origin(None, "the caller")
Origins = frozenset[Origin]
_NONE: Origins = frozenset()


@dataclass(eq=False, slots=True)  # `frozen` would double the time of an evaluation
class Value:
    """The result of `operator` on `operands`.

    `outline` is the digest without the wording of sentences. The value depends on the origins that
    it `uses`, and may contain those that it `shows`. If its structure is known, it has all its
    `fields` or any `item`. `call` applies a lambda.
    """

    operator: Final[str]
    operands: Final[tuple[Value, ...]]
    digest: Final[str]
    outline: Final[str]
    uses: Final[Origins]
    shows: Final[Origins]
    fields: Final[Mapping[str, Value] | None] = None
    item: Final[Value | None] = None
    call: Final[Callable[[Value], Value] | None] = None
    literal: Final[str | None] = None

    @property
    def is_unchecked(self) -> bool:
        """Whether it depends on a row that no policy has seen."""
        return any(origin.row and origin.row.is_unchecked for origin in self.uses)


def digest_of(*parts: str) -> str:
    return sha256("\0".join(parts).encode("utf-8", "surrogatepass")).hexdigest()[:32]


def shown_by(values: Iterable[Value]) -> Origins:
    return _NONE.union(*[value.shows for value in values])


def _used_by(values: Iterable[Value]) -> Origins:
    return _NONE.union(*[value.uses for value in values])


def apply(operator: str, *operands: Value, shows: Origins | None = None) -> Value:
    """Return the result of an operator. By default it may contain all of its operands."""
    digests, outlines = [x.digest for x in operands], [x.outline for x in operands]
    digest = digest_of(operator, *digests)
    outline = digest if outlines == digests else digest_of(operator, *outlines)
    shown = shown_by(operands) if shows is None else shows
    return Value(operator, operands, digest, outline, _used_by(operands), shown)


def outcome(operator: str, *operands: Value) -> Value:
    """Return a result that contains nothing of its operands, such as that of a test or a hash."""
    digest = digest_of(operator, *[operand.digest for operand in operands])
    return Value(operator, operands, digest, digest, _used_by(operands), _NONE)


def exact(value: Value) -> Value:
    """Return a value whose sentences count, because they are compared and not just shown."""
    return replace(value, outline=value.digest)


UNIT, TRUE = apply("()"), apply("&&")
NEVER = apply("never")
"""The result of code that fails or jumps elsewhere."""


def string(text: str) -> Value:
    digest = digest_of(operator := f"string {text!r}")
    is_sentence = " " in text and any(character.isalpha() for character in text)
    return Value(
        operator, (), digest, "sentence" if is_sentence else digest, _NONE, _NONE, literal=text
    )


def from_caller(value: Value) -> Value:
    """Return a value whose tests are tests of the caller."""
    return replace(value, uses=value.uses | {CALLER})


def from_origin(value: Value, *origins: Origin) -> Value:
    return replace(value, uses=value.uses.union(origins), shows=frozenset(origins))


# --- Conditions -----------------------------------------------------------------------------------


def negation(value: Value) -> Value:
    return value.operands[0] if value.operator == "!" else outcome("!", value)


def equality(left: Value, right: Value) -> Value:
    return outcome("==", *sorted((left, right), key=_digest))


def parts_of(operator: str, value: Value) -> tuple[Value, ...]:
    """Return the operands of a value's `&&` or `||`, or else the value itself."""
    return value.operands if value.operator == operator else (value,)


def junction(operator: str, values: Iterable[Value]) -> Value:
    """Return the `&&` or the `||` of some conditions, whatever their order."""
    parts = {part.digest: part for value in values for part in parts_of(operator, value)}
    operands = sorted(parts.values(), key=_digest)
    return operands[0] if len(operands) == 1 else outcome(operator, *operands)


def choice(condition: Value, a: Value, b: Value) -> Value:
    """Return `a` if the condition holds, and otherwise `b`."""
    if a is b or b is NEVER or condition.digest == TRUE.digest:
        return a
    if a is NEVER:
        return b
    if condition.operator == "!":
        return choice(condition.operands[0], b, a)
    whole = apply("if", exact(condition), a, b, shows=a.shows | b.shows)
    if CALLER in condition.uses:
        whole = _choice_for_caller(whole, condition, a, b)
    return with_either(whole, a, b, lambda x, y: choice(condition, x, y))


def _choice_for_caller(whole: Value, test: Value, a: Value, b: Value) -> Value:
    """Return a choice with guards on the fields that only one branch shows, and as a decision."""
    unguarded = a.shows & b.shows
    if test.operator == "==" and UNIT in test.operands:
        tested = shown_by(test.operands)  # A test of whether a value is absent withholds nothing.
        if whole.shows and whole.shows <= tested:
            return whole
        unguarded |= whole.shows & tested
    shows = unguarded.union(
        _with_guard(a.shows - unguarded, test), _with_guard(b.shows - unguarded, negation(test))
    )
    # If the other branch is a constant, such as an error response, the guarded one may change.
    has_one_constant = bool(a.uses) != bool(b.uses)
    digest = digest_of(test.digest, str(bool(a.uses))) if has_one_constant else whole.outline
    return decided(replace(whole, shows=shows), test, digest)


def decided(value: Value, test: Value, digest: str) -> Value:
    return replace(value, uses=value.uses | {Decision(None, digest, frozenset({test}))})


def _with_guard(origins: Origins, test: Value) -> Origins:
    guards = [part for part in parts_of("&&", test) if CALLER in part.uses]
    return frozenset(x._replace(guards=x.guards.union(guards)) if x.row else x for x in origins)


def guarded(value: Value, test: Value) -> Value:
    """Return a value that is only shown if a test holds, like the items of a filter."""
    return replace(
        value,
        shows=_with_guard(value.shows, test),
        fields=value.fields and {x: guarded(part, test) for x, part in value.fields.items()},
        item=value.item and guarded(value.item, test),
    )


def _digest(value: Value) -> str:
    return value.digest


# --- Structure ------------------------------------------------------------------------------------


def with_either(whole: Value, a: Value, b: Value, join: Callable[[Value, Value], Value]) -> Value:
    """Give a value the structure of two others. One without any must show nothing, like `()`."""
    if (a.fields or b.fields) and all(x.fields or not x.shows for x in (a, b)):
        names = dict.fromkeys((*(a.fields or ()), *(b.fields or ())))
        fields = LazyEntries(names, lambda x: join(field(a, x), field(b, x)))
        # A long chain of lazy choices would be evaluated recursively.
        return replace(whole, fields=fields if len(names) > TABLE_ENTRIES else dict(fields))
    if (a.item or b.item) and all(x.item or not x.shows for x in (a, b)):
        return replace(whole, item=join(a.item or a, b.item or b))
    return whole


def either(a: Value, b: Value) -> Value:
    """Return a value that may be either of two."""
    return with_either(apply("either", a, b), a, b, either)


def with_fields(whole: Value, fields: Mapping[str, Value]) -> Value:
    """Return a value that consists of these fields."""
    uses = whole.uses.union(*(part.uses for part in fields.values()))
    return replace(whole, uses=uses, shows=shown_by(fields.values()), fields=fields)


def with_item(whole: Value, item: Value) -> Value:
    """Return a List that consists of items like this one."""
    return replace(whole, uses=whole.uses | item.uses, shows=item.shows, item=item)


def record(fields: Mapping[str, Value], base: Value | None = None) -> Value:
    """Return a Map with these entries, and the others of `base`."""
    entries = [apply(f"{name}:", fields[name]) for name in sorted(fields)]
    if base is None:
        return with_fields(apply("record", *entries), fields)
    whole = apply("with", base, *entries)
    return whole if base.fields is None else with_fields(whole, {**base.fields, **fields})


def merged(a: Value, b: Value) -> Value:
    """Return `{ ...a, ...b }`. An entry of `b` may be absent, as in a patch."""
    whole = apply("merge", a, b)
    if a.fields is None or b.fields is None:
        return whole
    shared = {x: either(a.fields[x], part) for x, part in b.fields.items() if x in a.fields}
    return with_fields(whole, {**a.fields, **b.fields, **shared})


def field(value: Value, name: str) -> Value:
    return (value.fields or {}).get(name) or apply(f".{name}", value)


def like(whole: Value, model: Value) -> Value:
    """Return `whole` with the structure and the content of `model`."""
    whole = replace(whole, shows=model.shows)
    if model.fields is not None:
        parts = {x: like(apply(f".{x}", whole), part) for x, part in model.fields.items()}
        return replace(whole, fields=parts)
    return replace(whole, item=model.item)


def item_of(items: Value, position: Value) -> Value:
    """Return any item. A test of it is not about the caller just because a filter was."""
    model, whole = items.item or items, apply("item", items, position)
    if CALLER not in model.uses:
        whole = replace(whole, uses=whole.uses - {CALLER})
    return like(whole, model)


def leaves(value: Value) -> Iterator[Value]:
    """Yield the parts of a value that have no known fields."""
    if value.fields is None:
        yield value
    for part in (value.fields or {}).values():
        yield from leaves(part)

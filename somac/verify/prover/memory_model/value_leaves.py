"""Splits a value into the terms that must be equal for two evaluations to give the same value.

{ held: holds.has(user) }    is a Map, has 1 entry, `.held` is a Bool, `.held` is true
"""

from collections.abc import Collection, Iterator
from typing import NamedTuple

from ..smt import terms as t
from ..smt.terms import FALSE, TRUE, Term
from . import values as v
from .values import Value

_GUESSED_LEVELS = 2
"""The depth to which Maps with unknown entries and Lists of unknown length are followed."""


class Leaf(NamedTuple):
    """One scalar `term` of a value, which is junk unless `guard` holds."""

    guard: Term
    term: Term


def leaves_of(value: Value, field_names: Collection[str]) -> list[Leaf]:
    """Return the leaves of a value. A Map with unknown entries is read at `field_names`.

    The position in a List is a free variable. Two different stored rows differ in their size or
    identity, so `field_names` need only have the entries that code has set.
    """
    leaves = _leaves(value, TRUE, field_names, _GUESSED_LEVELS)
    return [leaf for leaf in leaves if leaf.guard is not FALSE and leaf.term.op != "constant"]


def _leaves(value: Value, guard: Term, field_names: Collection[str], levels: int) -> Iterator[Leaf]:
    def given(*types: str) -> Term:
        return t.and_(guard, value.is_(*types))

    yield from (Leaf(guard, condition) for condition in value.cases.values())
    yield Leaf(given(v.BOOL), value.truth)
    yield Leaf(given(*v.NUMBERS), value.number)
    yield Leaf(given(v.FLOAT), value.nan)
    yield Leaf(given(v.STRING, v.VARIANT), value.atom)
    yield Leaf(given(v.LIST, v.MAP), value.size)
    yield Leaf(given(*v.COMPOSITES), value.identity)
    if value.may_be(v.MAP, v.VARIANT) and (levels or value.names is not None):
        names = field_names if value.names is None else value.names
        below = levels - 1 if value.names is None else levels
        for name in names:
            yield from _leaves(value.field(name), given(v.MAP, v.VARIANT), field_names, below)
    if value.may_be(v.LIST) and levels:
        position = t.variable(f"compared item {levels}")
        yield Leaf(given(v.LIST), value.member(position))
        is_item = t.and_(given(v.LIST), value.member(position))
        yield from _leaves(value.item(position), is_item, field_names, levels - 1)

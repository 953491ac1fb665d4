"""Symbolic states. Each table is a stack of changes on top of uninterpreted columns."""

from collections.abc import Callable, Iterable, Mapping
from functools import cache, cached_property

from ..smt import terms as t
from ..smt.terms import FALSE, Path, Sort, Symbol, Term
from .values import IDENTITY, Value, descend, project

HAS = "has"
"""The part of a row that tells whether it exists. The other parts of a missing row are junk."""
WRITTEN = "written"
"""The part of a row that tells whether the current transaction has stored it."""
ORIGIN = "origin"
"""The version of the columns in a fact that stand for the state before the transaction."""

Layer = Callable[[Path, str, Sort, tuple[Term, ...]], Term]
"""The content of a table: returns a part at a path, given the key and the positions in Lists."""


def columns(table: str, version: str = "") -> Layer:
    """Return arbitrary content. The version "" is the state before a step."""
    return lambda path, part, sort, at: t.apply(
        Symbol("column", table, path, part, version), sort, *at
    )


def written(below: Layer, guard: Term, key: Term, value: Value | None, name: str = "") -> Layer:
    """Return the content after the write `name`, or after a deletion if `value` is None."""

    @cache
    def read(path: Path, part: str, sort: Sort, at: tuple[Term, ...]) -> Term:
        hit = t.and_(guard, t.eq(at[0], key))
        if hit is FALSE or (value is None and part != HAS):
            return below(path, part, sort, at)
        if value is None or part in (HAS, WRITTEN):
            return t.ite(hit, t.boolean(value is not None), below(path, part, sort, at))
        if part == IDENTITY:
            inner = descend(value, path, at[1:])
            new = t.apply(Symbol("unknown", name, path), sort, *at)
            return t.ite(
                hit, t.ite(inner.identified, inner.identity, new), below(path, part, sort, at)
            )
        return t.ite(hit, project(value, path, part, at[1:]), below(path, part, sort, at))

    return read


def thinned(below: Layer, survives: Callable[[Term], Term]) -> Layer:
    """Return the content with only the rows whose key satisfies `survives`."""

    def read(path: Path, part: str, sort: Sort, at: tuple[Term, ...]) -> Term:
        found = below(path, part, sort, at)
        return t.and_(found, survives(at[0])) if part == HAS else found

    return read


def either(condition: Callable[[Term], Term], a: Layer, b: Layer) -> Layer:
    """Return the rows of `a` whose key satisfies `condition`, and otherwise those of `b`."""

    @cache
    def read(path: Path, part: str, sort: Sort, at: tuple[Term, ...]) -> Term:
        return t.ite(condition(at[0]), a(path, part, sort, at), b(path, part, sort, at))

    return read


class State:
    """An immutable state. Tables without an entry in `layers` are as they were before the step."""

    def __init__(self, layers: Mapping[str, Layer] | None = None) -> None:
        self.layers = layers or {}

    def layer(self, table: str) -> Layer:
        return self.layers.get(table) or columns(table)

    def has(self, table: str, key: Term) -> Term:
        return self.layer(table)((), HAS, "Bool", (key,))

    def with_layer(self, table: str, layer: Layer) -> State:
        return State({**self.layers, table: layer})

    def changes(self, before: State) -> list[str]:
        """Return the tables that may differ from an earlier state."""
        return [name for name, layer in self.layers.items() if layer is not before.layers.get(name)]

    def unless(self, condition: Term, before: State) -> State:
        """Return this state, or the earlier one if `condition` holds."""
        layers = dict(self.layers)
        for name in self.changes(before):
            layers[name] = either(lambda _: condition, before.layer(name), layers[name])
        return State(layers)

    def arbitrary(self, tables: Iterable[str], version: str) -> State:
        return State({**self.layers, **{name: columns(name, version) for name in tables}})

    def emptied(self, tables: Iterable[str]) -> State:
        empty = {name: thinned(self.layer(name), lambda _: FALSE) for name in tables}
        return State({**self.layers, **empty})

    @cached_property
    def resolve(self) -> Callable[[Term], Term]:
        """A function that turns a term about the state before the step into one about this one."""
        return self._resolver("")

    @cached_property
    def as_origin(self) -> Callable[[Term], Term]:
        """A function that makes this the state before the transaction in a term."""
        return self._resolver(ORIGIN)

    def _resolver(self, version: str) -> Callable[[Term], Term]:
        def change(term: Term, args: tuple[Term, ...]) -> Term | None:
            symbol = term.data
            if t.has_role(term, "column") and symbol.version == version:
                return self.layer(symbol.name)(symbol.path, symbol.part, term.sort, args)
            return None

        return t.rewriter(change)


BEFORE = State()

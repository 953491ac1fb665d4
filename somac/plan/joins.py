"""Finds the conditions that a filter puts on the rows which it looks up in other slots.

`o => customers[o.customer]?.country == c` holds only if `o.customer` is among the keys of the
customers with `country == c`. `somart/core/queries/joins.py` reads those keys.
"""

from collections.abc import Iterator
from typing import NamedTuple

from somart.core.model import query as q
from somart.core.model.index_spec import FIELD, OPTIONAL_FIELD, parse_index
from somart.core.model.query import Comparison, Junction, Split
from somart.core.model.query_joins import EXISTS, rejects_missing

from ..frontend import nodes as n
from ..frontend.ast_walk import children
from ..resolve.annotations.scale_settings import shards_of
from ..resolve.code.call_syntax import literal_string
from ..resolve.code.effects import Operation
from ..typecheck import model as t
from .code import Code, Source
from .columns import ColumnFinder, Path, Term, inlined_terms
from .conditions import Condition, ConditionReader, conjuncts, junction, parts_of

_JOIN, _HAS = "join", "has"
"""The steps to the row of a numbered lookup, and from there to whether it exists."""


class Join(NamedTuple):
    """A filter passes only rows whose `column` is the key of a row of `source` with a `condition`.

    Of a tuple key, it is the component at `position`. If it `is_exact`, the join is all that the
    filter's own condition leaves to its lambda. If it `intersects`, it needs several such rows.
    The filter may also pass the rows that satisfy `otherwise`, as in `own || followed`.
    """

    lookup: Term
    column: str
    source: Source
    position: int | None
    condition: Condition
    is_exact: bool
    intersects: bool
    otherwise: Condition


class _Lookup(NamedTuple):
    term: Term
    column: str
    source: Source
    position: int | None
    components: tuple[tuple[Path, Term], ...]


def joins_of(
    columns: ColumnFinder, scope: Term, row: Path, holds: bool, own: Condition
) -> Iterator[Join]:
    """Yield the joins of the lambda at `scope`, for the rows of which it `holds` or does not.

    `own` is what it requires of the row itself.
    """
    finder = _LookupFinder(columns.code, columns.source)
    reader, test = _LookupReader(finder, scope), finder.applied(scope, row)
    whole = test and reader.read(test, holds)
    alternatives: list[Condition] = []
    joined = _without_own_alternatives(whole, alternatives)
    for number, lookup in enumerate(finder.lookups.values()):
        term, column, source, position, components = lookup
        condition = _of_lookup(joined, number)
        if any(isinstance(x, Comparison) and needs_row(x) for x in parts_of(condition)):
            known = ((path, value) for path, value in components if reader.is_invariant(value))
            parts = [*(reader.compare(path, q.EQUAL, value) for path, value in known), condition]
            others = reader.other_links(number, lookup)
            is_exact = position is None and not alternatives and _is_covered(whole, number, own)
            condition = junction("&&", [*parts, *others])
            otherwise = junction("||", alternatives)
            yield Join(term, column, source, position, condition, is_exact, bool(others), otherwise)


def _without_own_alternatives(condition: Condition, removed: list[Condition]) -> Condition:
    """Take out of each `||` with a lookup the parts that select rows by their own columns.

    A row that passes the condition passes the result, or one of the parts that were `removed`.
    """
    match condition:
        case Junction(connective, parts) if _looks_up(condition):
            own = [x for x in parts if connective == "||" and _selects_rows(x)]
            removed += own
            rest = (part for part in parts if not any(part is x for x in own))
            return junction(connective, [_without_own_alternatives(x, removed) for x in rest])
        case Split(test, then, otherwise):
            return Split(test, *(_without_own_alternatives(x, removed) for x in (then, otherwise)))
    return condition


def _looks_up(condition: Condition) -> bool:
    columns = (x.column for x in parts_of(condition) if isinstance(x, Comparison))
    return any(column.startswith(f"|{_JOIN}") for column in columns)


def _selects_rows(condition: Condition) -> bool:
    """Return whether an index of the query's own slot can find the rows that pass a test."""
    comparisons = [x for x in parts_of(condition) if isinstance(x, Comparison)]
    has_ranges = all(x.op in (q.EQUAL, q.IN) and not q.is_state(x.column) for x in comparisons)
    return bool(comparisons) and has_ranges and not (_looks_up(condition) or may_fail(condition))


def _is_covered(whole: Condition, number: int, own: Condition) -> bool:
    """Return whether each part of a test is about one lookup, or a comparison in `own`."""
    of_row = [part.criterion for part in conjuncts(own) if isinstance(part, Comparison)]
    return not may_fail(whole) and all(
        None not in parts_of(_of_lookup(part, number))
        or (isinstance(part, Comparison) and part.criterion in of_row)
        for part in conjuncts(whole)
    )


def may_fail(condition: Condition) -> bool:
    """Return whether a test may fail for some row. A join after it would skip such rows."""
    parts = list(parts_of(condition))
    columns = (
        part.column for part in parts if isinstance(part, Comparison) and part.op != q.PRESENT
    )
    return None in parts or any(q.is_computed(x) or q.is_untyped(x) for x in columns)


def needs_row(comparison: Comparison[Term]) -> bool:
    """Return whether a comparison is false for a missing row, unless a variable says otherwise."""
    column, op, operand = comparison
    node = operand.node
    value: object = node.value if isinstance(node, n.Int | n.Bool) else literal_string(node)
    if value is None and not isinstance(node, n.Unit):
        value = [...] if op == q.IN else ...
    return rejects_missing(Comparison(column, op, value))


def _of_lookup(condition: Condition, number: int) -> Condition:
    """Return what a condition says about the row of one lookup, in the columns of its slot."""
    match condition:
        case Junction(connective, parts):
            end = next(
                (at + 1 for at, x in enumerate(parts) if connective == "&&" and may_fail(x)), None
            )
            return junction(connective, [_of_lookup(part, number) for part in parts[:end]])
        case Split(test, then, otherwise):
            branches = _of_lookup(then, number), _of_lookup(otherwise, number)
            return None if branches == (None, None) else Split(test, *branches)
        case Comparison(column, op, operand):
            parsed = parse_index(column).columns[0]
            if parsed.steps[:1] != ((_JOIN, number),) or op in (q.UNEQUAL, q.RESIDUAL):
                return None
            match parsed.steps[1:]:
                case [(name, field), *rest] if name in (FIELD, OPTIONAL_FIELD):
                    column = str(parsed._replace(steps=((FIELD, field), *rest)))
                    is_plain = not (q.is_untyped(column) or q.is_state(column))
                    return Comparison(column, op, operand) if is_plain else None
                case [] if op == q.PRESENT:
                    return Comparison(*EXISTS, operand)
                case [(name,)] if name == _HAS and op == q.EQUAL and operand.node == n.Bool(True):
                    return Comparison(*EXISTS, operand.at(n.Unit()))
            return None
    return condition


class _LookupReader(ConditionReader):
    def __init__(self, columns: ColumnFinder, scope: Term) -> None:
        super().__init__(columns, scope)
        self._repeated: list[tuple[Comparison[Term], Term, Term]] = []
        """Each `all` that makes one test: that of its first item, that item, and the List."""

    def _of_each_item(self, condition: Condition, first: Term, items: Term) -> Condition:
        if isinstance(condition, Comparison):
            self._repeated.append((condition, first, items))
        return None

    def other_links(self, number: int, lookup: _Lookup) -> list[Condition]:
        """Return what `wanted |> all(x => links.has((r.id, x)))` adds to the test of the first `x`.

        The keys that it selects are ordered by the joined component, so that they can be compared.
        """
        for test, first, items in self._repeated:
            existence = _of_lookup(test, number)
            if not (isinstance(existence, Comparison) and existence.criterion == EXISTS):
                continue
            varying = [x for x in lookup.components if self._uses(x[1], first)]
            others = [x for x in lookup.components if not self.is_invariant(x[1])]
            if len(varying) == len(others) == 1 and self._constant_of(varying[0][1]) is first.node:
                item, joined = (self._columns.column(x[0][0]) for x in (varying, others))
                unit = items.at(n.Unit())
                return [Comparison(item, q.ALL_EQUAL, items), Comparison(joined, q.PRESENT, unit)]
        return []

    def _uses(self, term: Term, item: Term) -> bool:
        return any(inner.node is item.node for inner in inlined_terms(self._code, term))

    def _as_flag(self, term: Term, holds: bool) -> Condition:
        return None  # no index has a column for an expression over two slots


class _LookupFinder(ColumnFinder):
    """Also finds paths in the rows that are looked up by a column, and lists those `lookups`."""

    def __init__(self, code: Code, source: Source) -> None:
        super().__init__(code, source)
        self.lookups: dict[object, _Lookup] = {}

    def path(self, term: Term | None) -> Path | None:
        if term is None:
            return None
        term = self.expanded(term)
        operation = self.code.effects.at(term.body, term.node)
        if operation and operation.slot and operation.name in ("get", "has", n.INDEX):
            return self._looked_up(term, operation)
        if isinstance(term.node, n.Field | n.Method | n.Call) and self._may_get_unit(term):
            return None
        return super().path(term)

    def _may_get_unit(self, term: Term) -> bool:
        """Return whether an operation may get `()`, so that a missing row makes it fail."""
        operand = next(iter(children(term.node)), term.node)
        given = self.code.types.of(operand)
        return bool(given.absence or given.dynamic)

    def _looked_up(self, term: Term, operation: Operation) -> Path | None:
        assert operation.slot is not None
        source = Source(operation.slot, "keys")
        if len(operation.args) != 1 or not (lookup := self._lookup(term, source, *operation.args)):
            return None
        # Two lookups by tuple keys may differ in their other components.
        others = lookup.components and (id(term.node), id(term.bound))
        key = id(source.slot[1]), lookup.column, others
        self.lookups.setdefault(key, lookup)
        step = _JOIN, list(self.lookups).index(key)
        if operation.name == "has":
            return Path((step, (_HAS,)), t.BOOL)
        return Path((step,), self._declarations.type(source.slot[1].type).element)

    def _lookup(self, term: Term, source: Source, key: n.Expr) -> _Lookup | None:
        cell, slot = source.slot
        whole = ColumnFinder(self.code, source).row
        # A read of a sharded slot's index would involve all shards.
        if whole is None or slot.type.name != "Map" or slot.name in shards_of(cell):
            return None
        if not self.is_tuple_key(whole):
            column = self._key_column(term.at(key), whole)
            return _Lookup(term, column, source, None, ()) if column else None
        written = self.expanded(term.at(key))
        items = written.node.items if isinstance(written.node, n.ListLit) else ()
        paths = {at: self.element(whole, n.Int(at)) for at in range(len(items))}
        components = {at: (path, written.at(items[at])) for at, path in paths.items() if path}
        for position, (path, value) in components.items():
            if column := self._key_column(value, path):
                return _Lookup(term, column, source, position, tuple(components.values()))
        return None

    def _key_column(self, term: Term, key: Path) -> str:
        """Return the column of the query's own rows that a term is, if it has the key's type."""
        path = self.path(term)
        if path is None or path.type.kind != key.type.kind or self.code.types.of(term.node).absence:
            return ""
        column = self.group_column(path)
        return "" if column.startswith(f"|{_JOIN}") or q.has_items(column) else column

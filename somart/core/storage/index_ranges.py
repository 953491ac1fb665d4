"""Ranges of an index: how conditions become bounds. `index_questions.py` reads them."""

from collections.abc import Callable, Iterable, Sequence
from typing import Any, NamedTuple

from ..base import limits
from ..values import Value
from ..values.string_order import ends_in_microseconds
from .entry_tests import EntryTest, passing
from .index_encoders import prefix_encoder
from .index_keys import (
    ANY_VALUE,
    BYTES,
    DECIMAL,
    FAILED,
    FLOAT,
    INFINITY,
    INT,
    MINUS_INFINITY,
    NUMBER,
    NUMERAL,
    OTHER,
    TEXT,
    UNIT,
    VARIANT,
    encode_value,
    successor,
)
from .indexes import FIRST, SEPARATOR, Index, IndexColumn
from .narrowing import Intersection, Substrings

ColumnTest = tuple[str, Value]
"""An operator and its right operand: ==, <, <=, >, >=, `starts_with`, or != with `()`."""

_COMPARABLE = {
    UNIT: ANY_VALUE,
    INT: NUMBER,
    FLOAT: INT | FLOAT,
    DECIMAL: INT | DECIMAL,
    TEXT: TEXT | NUMERAL,
}
_SORTABLE = (INT | FLOAT, INT | DECIMAL, TEXT | UNIT)
"""The mixtures of types that an untyped `sort_by` orders as an index does."""


class ItemRange(NamedTuple):
    """The entries for a prefix of items, or for one item. The latter are `whole` and a key."""

    low: bytes
    high: bytes
    whole: bytes = b""


class IndexRange(NamedTuple):
    """The entries from `low` up to but excluding `high` that pass the `tests`.

    * `fixed`: how many leading columns have the same value in all of them.
    * `conditions`: the comparisons that it stands for, each with the number of its column.
    * `forbidden`: the type flags with which one of those could fail.
    * `exact`: whether the rows of all entries satisfy the conditions on the index key.
    * `machine`: the table of the states, if the index has any.
    * `intersection`, `substrings`: let a store skip some entries when it lists them.

    The key set of a whole index without items may have one test, of its first column.
    """

    index: Index  # type: ignore[assignment]
    low: bytes = FIRST
    high: bytes = b"\xff"
    fixed: int = 0
    conditions: tuple[tuple[int, str, Value], ...] = ()
    forbidden: int = FAILED
    exact: bool = True
    machine: Any = None
    intersection: Intersection | None = None
    substrings: Substrings = ()
    tests: tuple[EntryTest, ...] = ()

    def passing(self, entries: Iterable[bytes]) -> Iterable[bytes]:
        """Return those of some entries within its bounds that pass its tests, lazily."""
        return passing(self.index, self.tests, entries) if self.tests else entries

    def has(self, entry: bytes) -> bool:
        """Return whether an entry is within its bounds and passes its tests."""
        return self.low <= entry < self.high and any(self.passing([entry]))

    @property
    def intersects_links(self) -> bool:
        """Whether other rows than an entry's own decide if the store skips it."""
        return self.intersection is not None and not self.index.has_items

    def item_ranges(self) -> list[ItemRange]:
        """Return this range and those of its intersection. The last column must have the items."""
        is_whole = self.fixed == len(self.index.columns)
        whole = self.low.removesuffix(FIRST) + SEPARATOR if is_whole else b""
        ranges = [ItemRange(self.low, self.high, whole)]
        if (others := self.intersection) is not None:
            for at, start in enumerate(others.starts()):
                whole = start + SEPARATOR if at < len(others.parts) else b""
                ranges.append(ItemRange(start, successor(start), whole))
        return ranges

    def of_each_item(self) -> list[IndexRange]:
        """Return the ranges whose common rows are its key set. They have no intersection."""
        if not self.index.has_items:
            return [self._replace(intersection=None)]
        last = len(self.index.columns) - 1
        conditions = tuple(condition for condition in self.conditions if condition[0] != last)
        plain = self._replace(conditions=conditions, intersection=None)
        return [
            plain._replace(low=item.low, high=item.high, fixed=last + 1 if item.whole else last)
            for item in self.item_ranges()
        ]

    def intervals(self) -> list[tuple[bytes, bytes]]:
        """Return the bounds of the entries in the key set of an index without items."""
        if not self.tests:
            return [(self.low, self.high)]
        (test,) = self.tests
        assert test.column == 0
        return list(zip(test.edges[::2], test.edges[1::2], strict=True))

    def is_in_key_set(self, entries: Sequence[bytes]) -> bool:
        """Return whether a row with these entries belongs to the range's key set."""
        if not self.index.has_items:
            return any(map(self.has, entries))
        return all(any(x.low <= entry < x.high for entry in entries) for x in self.item_ranges())

    def after(self, entry: bytes, backwards: bool = False) -> IndexRange:
        """Return what follows an entry in a direction."""
        if carried := self.index.carried:  # an update of those must not bring the row back
            start = b"".join(self.index.parts(entry)[:-carried])
            if backwards:
                return self._replace(high=max(start, self.low))
            return self._replace(low=min(successor(start), self.high))
        return self._replace(high=entry) if backwards else self._replace(low=entry + b"\0")

    def through(self, entry: bytes, backwards: bool) -> IndexRange:
        """Return the part up to and including an entry in a direction."""
        return self._replace(low=entry) if backwards else self._replace(high=entry + b"\0")


class IndexUnusable(Exception):
    """Only a scan gives the query's result or error.

    The index is incomplete, or a column holds values that the query cannot compare or sort.
    """


class IndexIncomplete(IndexUnusable):
    """This node is building the index. `build_some` takes a step, and tells whether more remain."""

    def __init__(self, build_some: Callable[[], bool], is_complete: Callable[[], bool]) -> None:
        self.build_some = build_some
        self.is_complete = is_complete


def select(
    index: Index,
    equal: Sequence[Value] = (),
    bounds: Sequence[ColumnTest] = (),
    checked: Sequence[ColumnTest] = (),
    machine: Any = None,
) -> IndexRange:
    """Return the range with the values `equal` in the first columns and `bounds` on the next one.

    `checked` has a comparison for each checked column. Raises IndexUnusable.
    """
    conditions = [(n, "==", value) for n, value in enumerate(equal)]
    conditions += [(len(equal), *bound) for bound in bounds]
    conditions += [(n, *one) for n, one in enumerate(checked, len(index.columns))]
    prefix, low, high, forbidden, exact = b"", FIRST, b"\xff", FAILED, True
    for number, op, value in conditions:
        column, (encoded, kind) = index.all_columns[number], encode_value(value)
        forbidden |= _forbidden(column, op, kind) << column.shift
        if column.compute:
            forbidden |= OTHER << column.shift
        exact = exact and _is_determined(column, value, kind)
        if number < len(equal):
            prefix += column.encode(value)[0]
        elif number < len(index.columns):
            first, end = _interval(column, op, encoded, kind)
            low, high = max(low, first), min(high, end)
            exact = exact and len(encoded) <= column.room
        if kind == FLOAT and value != value:
            high = FIRST  # no comparison with NaN holds
    low, high = prefix + low, prefix + max(low, high)
    return IndexRange(index, low, high, len(equal), tuple(conditions), forbidden, exact, machine)


def tested(wanted: IndexRange, number: int, op: str, value: Value) -> IndexRange:
    """Return a range without the entries whose column `number` fails a comparison.

    Besides those of a `ColumnTest`, the operator may be `!=` or `in`. Raises IndexUnusable.
    """
    column, conditions = wanted.index.columns[number], wanted.conditions
    if op == "in" and type(value) is not list:
        raise IndexUnusable
    is_listing = op in ("==", "in") or (op == "!=" and value is not None)
    forbidden = wanted.forbidden
    ends: set[tuple[bytes, bytes]] = set()
    operands = value if op == "in" else [value]
    for operand in operands:
        encoded, kind = encode_value(operand)
        forbidden |= _forbidden(column, "==" if is_listing else op, kind) << column.shift
        is_truncated = not is_listing and len(encoded) > column.room
        if is_truncated or not _is_determined(column, operand, kind):
            return wanted._replace(exact=False)  # only the rows can decide
        if kind == FLOAT and operand != operand:
            continue  # no comparison with NaN holds
        if is_listing:
            part = column.encode(operand)[0]
            ends.add((part, successor(part)))
        else:
            ends.add(_interval(column, op, encoded, kind))
    edges = [edge for low, high in sorted(ends) if low < high for edge in (low, high)]
    if op == "!=" and is_listing:
        edges.insert(0, b"")  # which exchanges the intervals and their gaps
    elif op != "in":
        conditions += ((number, op, value),)
    test = EntryTest(number, tuple(edges), edges[0] if op == "==" and edges else b"")
    return wanted._replace(conditions=conditions, forbidden=forbidden, tests=(*wanted.tests, test))


def _is_determined(column: IndexColumn, value: Value, kind: int) -> bool:
    """Return whether the encoding of an operand tells which values of a column equal it."""
    if kind == VARIANT:
        return bool(column.declared) and not (value.items or value.fields)
    return kind != OTHER


def intersected(
    wanted: IndexRange, number: int, values: Sequence[Value], prefixes: Sequence[str]
) -> IndexRange:
    """Return a range whose entries must also occur with other values in the column `number`.

    The range fixes that column, or bounds it by a prefix. It stays `exact` if no value is left out,
    but a store must apply the intersection only to a key set.
    """
    column, own_parts = wanted.index.columns[number], wanted.index.parts(wanted.low)
    head = b"".join(own_parts[:number])
    own = own_parts[number] if number < wanted.fixed else b""
    parts = [column.encode(value)[0] for value in values]
    starts = [
        encode_value(prefix)[0][:-1][: column.room]
        for prefix in prefixes
        if not ends_in_microseconds(prefix)
    ]
    most = limits.INTERSECTED_RANGES
    has_all = len(starts) == len(prefixes) and max(len(parts), len(starts)) <= most
    exact = wanted.exact and has_all and wanted.low < wanted.high and not column.descending
    if parts and not own:  # only entries with a whole value are in the order of their rows
        own = parts[0]
        wanted = wanted._replace(
            low=head + own + FIRST, high=head + own + b"\xff", fixed=number + 1
        )
    parts = [part for part in dict.fromkeys(parts) if part != own]
    starts = [start for start in dict.fromkeys(starts) if head + start != wanted.low]
    if column.descending or not (parts or starts):
        return wanted._replace(exact=exact)
    intersection = Intersection(number, head, own, (*parts[:most],), (*starts[:most],))
    return wanted._replace(exact=exact, intersection=intersection)


def prefix_selector(
    index: Index, positions: Sequence[int], general: Callable[[Sequence[Value]], IndexRange]
) -> Callable[[Sequence[Value]], IndexRange]:
    """Specialise `general`, which selects by equality with the operands at `positions`.

    For Ints, Strings and Bools, only the bounds and conditions of a range depend on the values.
    The index must have no states.
    """
    fixed = len(positions)
    columns = [(column.spec, column.encode) for column in index.columns[:fixed]]
    encode = prefix_encoder(columns, positions, index.room)
    by_classes: dict[tuple[type, ...], IndexRange] = {}

    def select_prefix(operands: Sequence[Value]) -> IndexRange:
        prefix, conditions, classes = encode(operands)
        if like := by_classes.get(classes):
            low, high = prefix + FIRST, prefix + b"\xff"
            return IndexRange(index, low, high, fixed, conditions, like.forbidden, like.exact)
        wanted = general(operands)
        if {*classes} <= {int, str, bool}:
            by_classes[classes] = wanted
        return wanted

    return select_prefix


def _forbidden(column: IndexColumn, op: str, kind: int) -> int:
    """Return the type flags for which a comparison may fail. Raises IndexUnusable for all."""
    if column.declared == ANY_VALUE:
        return 0
    operands = {"==": ANY_VALUE - OTHER, "!=": UNIT, "starts_with": TEXT}
    allowed = _COMPARABLE.get(kind, kind) | (0 if op == "starts_with" else UNIT)
    declared = VARIANT if column.declared & VARIANT else column.declared & ~UNIT
    if not kind & operands.get(op, UNIT | NUMBER | TEXT | BYTES) or declared & ~allowed:
        raise IndexUnusable
    if column.has_items and op == "==":  # `contains` never fails, but encodings may coincide
        return (
            NUMBER if kind & NUMBER else TEXT | VARIANT if kind & (TEXT | VARIANT) else 0
        ) & ~allowed
    return ANY_VALUE & ~allowed


def _interval(column: IndexColumn, op: str, encoded: bytes, kind: int) -> tuple[bytes, bytes]:
    """Return the bounds of a column's parts that may satisfy a comparison."""
    if kind == UNIT and op not in ("==", "!="):
        return FIRST, FIRST
    # Each end is a prefix, and whether the parts that start with it are included.
    own = encoded[: column.room], op in ("==", "<=", ">=") or len(encoded) > column.room
    least, most = (MINUS_INFINITY, INFINITY) if kind & NUMBER else (encoded[:1], encoded[:1])
    if op == "starts_with":
        if ends_in_microseconds(encoded[1:-1].decode("latin-1")):
            raise IndexUnusable
        ends = [(encoded[:-1][: column.room], True)] * 2
    elif op == "!=":
        ends = [own, (b"", True)]
    else:
        ends = [(least, True) if op[0] == "<" else own, (most, True) if op[0] == ">" else own]
    (first, has_first), (last, has_last) = ends[::-1] if column.descending else ends
    first, last = column.directed(first), column.directed(last)
    return first if has_first else successor(first), successor(last) if has_last else last


def is_sortable(column: IndexColumn, flags: int) -> bool:
    """Return whether a column is in `sort_by` order in an index with these type flags."""
    own = column.flags(flags)
    return not own if column.declared else any(not own & ~mixture for mixture in _SORTABLE)

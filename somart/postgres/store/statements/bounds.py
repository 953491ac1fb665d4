"""The ranges that a clause selects, as parameters or, if an operand is in a row, as SQL."""

import sys
from collections.abc import Callable, Sequence
from operator import attrgetter
from typing import Any, NamedTuple

from ....core.errors import SomaError
from ....core.model import query as q
from ....core.model.index_spec import parse_index
from ....core.model.query_plan import Access
from ....core.model.stored_types import TypeName
from ....core.storage.entry_tests import EntryTest
from ....core.storage.index_ranges import IndexRange, IndexUnusable, select, tested
from ....core.storage.indexes import FIRST, Index
from ....core.txn.slots.range_selectors import tested_columns
from ....core.txn.slots.slot import Slot
from ....core.values import Value, text
from ....core.values.tuple_keys import encode_key
from ..cached.entry_tests import TestSql, passes
from ..cached.folds import prefix_of
from ..cached.ranges import key_request
from ..connections.connection import byteas
from ..layout.table import PostgresTable
from . import expressions as x
from .expressions import Sql
from .facts import Ranges, names_of
from .given import Call
from .scopes import BYTEA, BYTEAS, Parameters, Scope

_HIGHEST, _END = x.constant(chr(sys.maxunicode).encode()), x.constant(b"\xff")
MOST_RANGES = 256
"""The values of a `contains` that get a range each."""
_MOST_WORDS = 60
"""The ranges of a search, each of which gets a bit of a `bigint`."""


class Given(NamedTuple):
    """The term at a position, whose value the call determines."""

    position: int

    def of(self, call: Call) -> Value:
        return call.values[self.position]


class BoundSlot(NamedTuple):
    slot: Slot
    table: PostgresTable
    declared: TypeName

    def stored_key(self, key: Value) -> bytes:
        """Return where `get` looks for a key."""
        try:
            return self.slot.row_key(key).encode()
        except SomaError:
            return text(key).encode()

    def index_of(self, access: Access) -> Index | None:
        return access.index and self.slot.indexes[parse_index(str(access.index))].index


class Bounds:
    """Builds the ranges of one slot within a scope.

    An operand is `Given`, `Sql` or None for `()`. That of an IN is `Given` or an SQL array.
    """

    def __init__(self, bound: BoundSlot, scope: Scope, parameters: Parameters) -> None:
        self._bound, self._scope, self._parameters = bound, scope, parameters

    def ranges(self, access: Access, clause: q.Clause, test: str) -> Ranges:
        """Return the ranges of an access, of which none is read unless `test` holds."""
        ranges = self._untested(access._replace(tested=()), clause, test)
        return self._tested(ranges, access, clause) if has_given_tests(access, clause) else ranges

    def _tested(self, ranges: Ranges, access: Access, clause: q.Clause) -> Ranges:
        """Add the tests of an access, whose operands the call determines."""
        index, compared = self._bound.index_of(access), tested_columns(access, clause)
        assert index is not None

        def tests(call: Call) -> tuple[EntryTest, ...]:
            wanted = IndexRange(index)
            for number, (_, op, operand) in compared:
                value = operand and operand.of(call)
                wanted = tested(wanted, number, q.UNIT_TESTS.get(op, op), value)
            if not wanted.exact:  # the query will not request this range
                raise IndexUnusable
            return wanted.tests

        def parameter(at: int, field: str, encode: Callable[[Any], bytes], sql: str) -> str:
            meaning = index, *compared, at, field
            return self._parameters.add(meaning, lambda call: encode(tests(call)[at]), sql)

        in_sql = []
        for at, (number, comparison) in enumerate(compared):
            edges = parameter(at, "edges", lambda test: byteas(test.edges).packed, BYTEAS)
            is_equality = comparison.op == q.EQUAL
            part = parameter(at, "part", attrgetter("part"), BYTEA) if is_equality else ""
            in_sql.append(TestSql(number, edges, part))
        name = self._parameters.add((index, *compared), lambda call: names_of(tests(call))[0])
        return ranges._replace(passes=passes(index, in_sql, "entry"), tests_name=name)

    def _untested(self, access: Access, clause: q.Clause, test: str) -> Ranges:
        used = [clause[at] for at in access.used]
        listed = next((at for at in access.equal if clause[at].op == q.IN), None)
        if not used:
            ranges = Ranges(x.constant(FIRST if access.index else b""), _END)
        elif not any(isinstance(comparison.operand, Sql) for comparison in used):
            ranges = self._given(access, clause, is_single=listed is None)
        elif listed is None:
            ranges = self._stored(access, clause)
        else:
            column, _, array = clause[listed]
            array = array if isinstance(array, Sql) else self._array(array)
            item = q.Comparison(column, q.EQUAL, Sql("operand", array.type))
            ranges = self._stored(access, (*clause[:listed], item, *clause[listed + 1 :]))
            operands = self._scope.bind(f"array(select distinct unnest(({array})[:{MOST_RANGES}]))")
            ranges = ranges._replace(source=f"(select unnest({operands}) as operand) operands")
        low = f"case when {test} then {ranges.low} end" if test else ranges.low
        if not ranges.source:
            return Ranges(self._scope.bind(low), self._scope.bind(ranges.high), ranges.prefix)
        columns = f"{low} as low, {ranges.high} as high, {ranges.prefix} as prefix"
        every = f"(select {columns} from {ranges.source} offset 0) r"
        source = f"(select * from {every} where low <= high) r"
        return Ranges("r.low", "r.high", "r.prefix", source)

    def words(self, access: Access, clause: q.Clause, test: str) -> tuple[str, str]:
        """Return the prefix of a search's ranges, and an array of their low and then high ends."""
        index, fixed = self._bound.index_of(access), len(access.equal)
        assert index is not None
        (template,), operands = q.template_of([clause])
        select = self._bound.slot.queries.selectors.of_access(access, template)

        def encode(call: Call) -> bytes | None:
            known = [one.of(call) if type(one) is Given else None for one in operands]
            (wanted,) = select(known).parts
            start = sum(map(len, index.parts(wanted.low)[:fixed]))
            pairs = {(item.low[start:], item.high[start:]) for item in wanted.item_ranges()}
            if len(pairs) > _MOST_WORDS:
                return None
            return byteas([pair[end] for end in (0, 1) for pair in pairs]).packed

        words = self._parameters.add((index, access, *clause), encode, BYTEAS)
        prefix = self._scope.bind(self._prefix(index, [clause[at].operand for at in access.equal]))
        ends = f"array(select {prefix} || unnest({words}))"
        is_read = " and ".join(filter(None, [test, f"{prefix} is not null"]))
        return prefix, self._scope.bind(f"case when {is_read} then {ends} end")

    def _array(self, items: Given) -> Sql:
        def encode(call: Call) -> bytes:
            return byteas(list(map(x.text_form, items.of(call)[:MOST_RANGES]))).packed

        return Sql(self._parameters.add((items, BYTEAS), encode, BYTEAS))

    def _given(self, access: Access, clause: q.Clause, is_single: bool) -> Ranges:
        slot, table, _ = self._bound
        (template,), operands = q.template_of([clause])
        select = slot.queries.selectors.of_access(access, template)

        def encode(call: Call) -> bytes:
            known = [one.of(call) if type(one) is Given else None for one in operands]
            ends: list[bytes] = []
            for part in select(known).parts[:MOST_RANGES]:
                if isinstance(part, IndexRange):
                    ends += part.low, part.high, prefix_of(part)
                else:
                    request = key_request(table, part, False, 0)
                    ends += request.low, request.high, b""
            return byteas(ends).packed

        name = self._parameters.add((table, access, *clause), encode, BYTEAS)
        if is_single:
            return Ranges(f"{name}[1]", f"{name}[2]", f"{name}[3]")
        starts = f"generate_series(1, cardinality({name}), 3) n"
        source = f"(select distinct {name}[n : n + 2] as ends from {starts}) given"
        return Ranges("ends[1]", "ends[2]", "ends[3]", source)

    def _stored(self, access: Access, clause: q.Clause) -> Ranges:
        equal = [clause[at].operand for at in access.equal]
        bounds = [clause[at] for at in access.bounds if clause[at].column != q.TUPLE_KEY]
        index = self._bound.index_of(access)
        if index is None:
            return self._of_keys(equal, bounds)
        prefix = self._prefix(index, equal)
        ends = [self._interval(index, len(equal), bound.op, bound.operand) for bound in bounds]
        low, high = _intersection(ends or [(x.constant(FIRST), _END)])
        return Ranges(f"{prefix} || {low}", f"{prefix} || {high}", prefix)

    def _prefix(self, index: Index, equal: Sequence[Given | Sql]) -> str:
        return " || ".join(self._part(index, *one) for one in enumerate(equal)) or x.constant(b"")

    def _part(self, index: Index, number: int, operand: Given | Sql) -> str:
        column = index.columns[number]
        if isinstance(operand, Sql):
            return x.index_part(operand, column)
        return self._parameters.add((column, operand), lambda c: column.encode(operand.of(c))[0])

    def _interval(
        self, index: Index, number: int, op: q.Operator, operand: Given | Sql | None
    ) -> tuple[str, str]:
        """Return the ends of the parts of one column that satisfy a comparison."""

        def ends(value: Value) -> tuple[bytes, bytes]:
            wanted = select(index, [None] * number, [(q.UNIT_TESTS.get(op, op), value)])
            start = sum(len(column.encode(None)[0]) for column in index.columns[:number])
            return wanted.low[start:], wanted.high[start:]

        if not isinstance(operand, Sql):
            name = self._parameters.add(
                (index, number, op, operand),
                lambda c: byteas(ends(operand and operand.of(c))).packed,
                BYTEAS,
            )
            return f"{name}[1]", f"{name}[2]"
        column = index.columns[number]
        own = self._scope.bind(x.index_part(operand, column))
        own = f"substr({own}, 1, length({own}) - 1)" if op == q.PREFIX else own
        beyond = x.shifted(f"rtrim({own}, {_END})", 1)
        if op == q.PREFIX:
            return own, beyond
        is_number = x.type_in(operand, column) in ("Int", "Any", "Float", "Decimal")
        low, high = map(x.constant, ends(1 if is_number else "a"))  # one depends only on the type
        if (op[0] == ">") != column.descending:
            return own if "=" in op else beyond, high
        return low, beyond if "=" in op else own

    def key_part(self, operand: Given | Sql, position: int) -> str:
        """Return a component of a tuple key, or a whole key of another type."""
        types = self._bound.declared.key.args
        if isinstance(operand, Sql):
            return x.key_part(operand, types[position]) if types else operand.text

        def encode(call: Call) -> bytes | None:
            value = operand.of(call)
            if value is None or not types:
                return x.text_form(value)
            return encode_key([getattr(value, "name", value)])[1:].encode()

        return self._parameters.add((operand, "component" if types else "text"), encode)

    def key(self, components: Sequence[Given | Sql]) -> str:
        """Return a key, or the start of a tuple key."""
        start = x.constant(b"(" if self._bound.declared.key.args else b"")
        return " || ".join([start, *(self.key_part(one, at) for at, one in enumerate(components))])

    def _of_keys(self, equal: list[Given | Sql], bounds: list[q.Comparison[Given | Sql]]) -> Ranges:
        """Return what `Slot.key_bounds` would."""
        is_tuple = bool(self._bound.declared.key.args)
        keys = [(q.EQUAL, self.key(equal))] if equal else []
        keys += [
            (bound.op, self.key([*equal, bound.operand]))
            for bound in bounds
            if bound.op not in q.UNIT_TESTS
        ]
        ends = []
        for op, whole in keys:
            key = f"rtrim({whole}, ' ')" if is_tuple and op == q.PREFIX else f"({whole})"
            after = f"{key} || {_HIGHEST}" if is_tuple else key
            low = after if op == ">" else f"{x.shifted(key, -1)} || {_HIGHEST}"
            high = x.shifted(key, 1) if is_tuple or op == q.PREFIX else rf"{key} || '\x00'"
            high = _END if op[0] == ">" else key if op == "<" else high
            ends.append((x.constant(b"") if op[0] == "<" else rf"{low} || '\x00'", high))
        return Ranges(*_intersection(ends or [(x.constant(b""), _END)]), x.constant(b""))


def has_given_tests(access: Access, clause: q.Clause) -> bool:
    """Return whether an access has tests, and the statement can apply them. Else the node does."""
    return bool(access.tested) and not any(
        isinstance(clause[at].operand, Sql) for at in access.tested
    )


def _intersection(ends: list[tuple[str, str]]) -> tuple[str, str]:
    lows, highs = (", ".join(side) for side in zip(*ends, strict=True))
    return (f"greatest({lows})", f"least({highs})") if ends[1:] else ends[0]

"""The queries of packages that Soma 0.1 or 0.2 built with `--runtime shared`.

Their code declares an index as a tuple of fields, passes conditions as `(field, op, value)`, and
tests the returned rows again.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from functools import partial
from itertools import islice
from sys import maxsize
from types import FunctionType
from typing import Any

from ...base import limits
from ...errors import FAILURES
from ...model.index_spec import FIELD, STATE, Column, IndexSpec
from ...model.query import EQUAL, Columns, Comparison
from ...model.row_fields import sort_rows
from ...ops import truthy
from ...storage.cursor import Cursor
from ...storage.index_ranges import IndexUnusable
from ...values import Lambda, Value
from ...values.number_coercion import as_int
from ..replay_recording import is_recording_active
from ..transaction import CURRENT, fetched

_STATE_OF = "state of "


def released_index(fields: Columns) -> IndexSpec:
    """Return the index that such a package declares."""
    return IndexSpec(tuple(map(_column, _state_first(fields))))


def _state_first(fields: Columns) -> list[str]:
    states = [name for name in fields if name.startswith(_STATE_OF)]
    return [*states[:1], *(name for name in fields if name not in states)]


def _column(name: str) -> Column:
    if name.startswith(_STATE_OF):
        return Column(((FIELD, name.removeprefix(_STATE_OF)), (STATE,)), "String")
    return Column(((FIELD, name),))


def released_query(slot: Any, method: str, *args: Value, **options: Value) -> Value:
    """Call a former method of a `Slot`, or return an awaitable for a `SharedSlot`."""
    local = getattr(slot, "local", slot)
    others = [one for one in args if type(one) is not tuple]
    queries = _Queries(local, _evaluated(one for one in args if type(one) is tuple))
    read = partial(getattr(queries, method), *others, **options)
    return read() if local is slot else fetched(read)


def _evaluated(conditions: Iterable[tuple[Any, ...]]) -> list[Comparison[Value]]:
    """Return the conditions up to the first whose operand fails or would be recorded."""
    found = []
    with suppress(*FAILURES):
        for field, op, value in conditions:
            if type(value) is FunctionType and is_recording_active():
                break
            found.append(Comparison(field, op, value() if type(value) is FunctionType else value))
    return found


class _Queries:
    def __init__(self, slot: Any, conditions: Sequence[Comparison[Value]]) -> None:
        self._slot, self._conditions = slot, conditions

    def among(self, few: bool = False) -> Value:
        with suppress(IndexUnusable):
            return list(self._rows("", False, limits.ROWS_PER_PAGE))
        return self._slot.values()

    def first(
        self, most: Value, test: Lambda | None, by: str = "", descending: bool = False
    ) -> Value:
        with suppress(IndexUnusable):
            size = min(max(as_int(most), 1), limits.ROWS_PER_PAGE)
            return _first(self._rows(by, descending, size), test, most)
        rows = _first(self._slot.values(), test, -1)
        return _first(sort_rows(rows, by, descending) if by else rows, None, most)

    def containing(self) -> Value:
        return self._slot.values()

    def counted(self, field: str) -> None:
        """Leave the counting to the package's own code."""

    def keys_among(self) -> Value:
        return self._slot.keys()

    def first_keys(self, most: Value, test: Lambda) -> Value:
        return _first(self._slot.keys(), test, most)

    def _rows(self, by: str, descending: bool, size: int) -> Iterator[Value]:
        """Yield candidates from the index on the equal fields and the sorted or bounded one."""
        slot, conditions = self._slot, self._conditions
        equal = {field: value for field, op, value in conditions if op == EQUAL}
        last = by or next((field for field, _, _ in conditions if field not in equal), "")
        fields = tuple(sorted(equal))
        if last:
            fields += (last,)
        if (index := slot.indexes.get(released_index(fields))) is None:
            raise IndexUnusable
        fixed = [equal[field] for field in _state_first(tuple(sorted(equal)))]
        wanted = index.select(fixed, [(x.op, x.operand) for x in conditions if x.column == last])
        cursor = Cursor(CURRENT.get(), slot.table, [wanted], bool(by), descending)
        while not cursor.done:
            slot.view()  # notes the use of an encrypted slot
            yield from (row.value for _, row in slot.translated(cursor.read(size), slot.table))
            size = limits.ROWS_PER_PAGE


def _first(items: Iterable[Value], test: Lambda | None, most: Value) -> list[Value]:
    passing = (item for item in items if test is None or truthy(test(item)))
    return list(islice(passing, as_int(most) if 0 <= as_int(most) <= maxsize else None))

"""Slots with Int keys, `Map<Int, T>` in edition 2028.

The keys are stored as decimal text, as in every edition, so the data needs no migration. Stores
order them as text, and reads restore the numeric order.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable
from typing import Any

from ..errors import invalid_value, type_error
from ..model.query import FieldFilter
from ..model.row_fields import sort_rows
from ..ops import truthy
from ..storage.rows import Item
from ..values import Lambda, Value, text
from ..values.number_coercion import as_int
from ..values.string_format import excerpt
from .owner import Owner, SlotSpec
from .slot import Keys, Slot, Values

_CANONICAL = re.compile(r"0|-?[1-9][0-9]*")


class IntSlot(Slot):
    """A slot whose keys are Ints, in numeric order."""

    def __init__(self, decl: SlotSpec, cell: Owner) -> None:
        super().__init__(decl, cell)
        self._app, self._key_type = cell.app, decl.declared.key

    def set(self, key: Value, value: Value) -> Value:
        return super().set(self._stored(key), value)

    def _increment(
        self, key: Value, amount: Value, default: Value, operator: Callable[[Value, Value], Value]
    ) -> Value:
        return super()._increment(self._stored(key), amount, default, operator)

    def _stored(self, key: Value) -> str:
        if type(key) is not int:
            raise invalid_value(f"a key of slot '{self.name}' is an Int, got {excerpt(key)}")
        if self._key_type.constraints:
            self._app.codecs.key(key, self.name, self._key_type.text)
        return text(key)

    def visible_key(self, key: str) -> Value:
        if not _CANONICAL.fullmatch(key):
            raise type_error(
                f"slot '{self.name}' holds the key {excerpt(key)}, which is not an Int:"
                " declare its keys as String"
            )
        return int(key)

    # The program's own pipeline filters and truncates the results of the following reads.

    def keys(self, after: Value = None, most: Value = None, last: bool = False) -> Keys:
        return sorted(map(self.visible_key, super().keys()))

    def keys_among(self, *conditions: FieldFilter) -> Keys:
        return self.keys()

    def values(self, most: Value = None, last: bool = False) -> Values:
        return self._in_order(self.view().scan(self._table))

    def among(self, *conditions: FieldFilter, few: bool = False) -> Iterable[Any]:
        found = self._queries.candidates(self.view(), conditions) if self._queries else None
        return self.values() if found is None else self._in_order(found)

    def containing(self, condition: FieldFilter) -> Iterable[Any]:
        return self.values()

    def counted(self, column: str) -> Values | None:
        return None

    def first_keys(self, most: Value, test: Lambda, *conditions: FieldFilter) -> Keys:
        return _first([key for key in self.keys() if truthy(test(key))], most)

    def first(
        self,
        most: Value,
        test: Lambda | None,
        *conditions: FieldFilter,
        by: str = "",
        descending: bool = False,
    ) -> Values:
        rows = [row for row in self.among(*conditions) if test is None or truthy(test(row))]
        return _first(sort_rows(rows, by, descending) if by else rows, most)

    def _in_order(self, rows: list[Item]) -> Values:
        return [entry.value for _, entry in sorted(rows, key=lambda row: self.visible_key(row[0]))]


def _first(items: Values, most: Value) -> Values:
    return items if as_int(most) < 0 else items[: as_int(most)]

"""Slots with Int keys: `Map<Int, T>`.

The keys are stored as decimal text, as in every release. Stores
order them as text, so queries take the numeric order from an index.
"""

import re
from collections.abc import Callable

from ...errors import invalid_value, type_error
from ...storage.overlay import first_of_range
from ...values import Value, text
from ...values.string_format import excerpt
from ..owner import Owner, SlotSpec
from .slot import Keys, Slot, Values, page

CANONICAL_INT = re.compile(r"0|-?[1-9][0-9]*")


class IntSlot(Slot):
    """A slot whose keys are Ints, in numeric order."""

    def __init__(self, decl: SlotSpec, cell: Owner) -> None:
        super().__init__(decl, cell)
        self._key_type = decl.declared.key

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
        if not CANONICAL_INT.fullmatch(key):
            raise type_error(
                f"slot '{self.name}' holds the key {excerpt(key)}, which is not an Int:"
                " declare its keys as String"
            )
        return int(key)

    def keys(self, after: Value = None, most: Value = None, last: bool = False) -> Keys:
        found = sorted(map(self.visible_key, super().keys()))
        return first_of_range([k for k in found if after is None or k > after], page(most, last))

    def values(self, most: Value = None, last: bool = False) -> Values:
        rows = sorted(self.view().scan(self._table), key=lambda row: self.visible_key(row[0]))
        return [entry.value for _, entry in first_of_range(rows, page(most, last))]

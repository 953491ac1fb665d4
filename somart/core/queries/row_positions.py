"""The position of a row in a sorted list, from which another page continues (design/web-pages.md).

    24.5f0c2a91.[17]        the row with the key 17 had 24 rows before it

The checksum covers the list's query and the fields that order the row. It is no signature: a
forged position can only select among the rows that the caller's query has anyway.
"""

import json
import re
from collections.abc import Mapping, Sequence
from hashlib import sha256
from typing import NamedTuple

from ..errors import SomaError
from ..storage.rows import Key, TableEntry, is_reserved_key
from ..txn.slots.slot import Slot
from ..txn.transaction import CURRENT
from ..values import Value, text

_FORMAT = r"([0-9]{1,9})\.([0-9a-f]{8})\.(\[[ -~]{1,500})"


def encoded_position(
    number: int, key: Sequence[Value], values: Sequence[Value], query: Mapping[str, Value]
) -> str:
    """Return the position of a row, from the fields of its `key` and the `values` that order it."""
    components = json.dumps(key, separators=(",", ":"), default=text)
    return f"{number}.{_checksum([*key, *values], query)}.{components}"


def _checksum(values: Sequence[Value], query: Mapping[str, Value]) -> str:
    parameters = sorted((name, text(value)) for name, value in query.items())
    return sha256(ascii((parameters, [*map(text, values)])).encode()).hexdigest()[:8]


class EdgeRow(NamedTuple):
    """The row of a position: as it is `stored`, and its `value` for the program."""

    key: Key
    stored: TableEntry
    value: Value


class RowPosition(NamedTuple):
    """A position that a client has sent for a `query`. `fields` have a row's key and order."""

    number: int
    checksum: str
    key: Value
    fields: Sequence[str]
    query: Mapping[str, Value]

    @classmethod
    def parse(
        cls, sent: Value, fields: Sequence[str], query: Mapping[str, Value]
    ) -> RowPosition | None:
        """Return the position in a value, or None if it is malformed."""
        if type(sent) is not str or (parts := re.fullmatch(_FORMAT, sent)) is None:
            return None
        try:
            components = json.loads(parts[3])
        except ValueError:
            return None
        if not {*map(type, components)} <= {int, str, bool}:
            return None
        key = components[0] if len(components) == 1 else components
        return cls(int(parts[1]), parts[2], key, fields, query)

    def row_in(self, slot: Slot) -> EdgeRow | None:
        """Return the row, unless it is gone, is hidden or has moved. Raises `NotFetched`."""
        try:
            key = slot.row_key(self.key)
        except SomaError:
            return None
        if is_reserved_key(key) or (stored := CURRENT.get().get(slot.table, key)) is None:
            return None
        for _, visible in slot.translated([(key, stored)], slot.table):
            if type(row := visible.value) is not dict:
                return None
            if _checksum([*map(row.get, self.fields)], self.query) == self.checksum:
                return EdgeRow(key, stored, row)
        return None

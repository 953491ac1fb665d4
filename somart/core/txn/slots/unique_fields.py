"""The slot property `unique` (design/schemas.md), on `email`, `address.zip` or `lowercase(email)`.

A write that gives a row new values in these fields first looks for another row with them. That
read is validated at commit like any other, so of two concurrent writers one runs again and fails.
Keys and values are usually new, so a remote store may leave the lookup to that validation.
"""

from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from itertools import chain

from ...errors import Blame, SomaError, require_failed
from ...model.index_spec import FIELD, OPTIONAL_FIELD, UNCHECKED, Column, IndexSpec
from ...storage.index_keys import FAILED
from ...storage.index_questions import RowsOf
from ...storage.index_ranges import IndexUnusable
from ...storage.indexes import key_of
from ...storage.interface import TableHandle
from ...storage.rows import Item, Key
from ...values import Value, Variant, equal
from ...values.json_codec import looks_like_json
from ..transaction import Transaction
from .file_store import has_files
from .slot_index import SlotIndex

_LOWERCASE = "lowercase("
_IN_USE = "This is already in use."


def field_path(field: str) -> list[str]:
    """Return the names that lead from a row to one of the fields of a `unique`."""
    return field.removeprefix(_LOWERCASE).removesuffix(")").split(".")


def unique_values(fields: Sequence[str], row: Value) -> list[Value]:
    """Return a row's values in the fields of a `unique`, with `()` for those that it lacks."""
    found = []
    for field in fields:
        value = row
        for name in field_path(field):
            value = looks_like_json(value) if type(value) is str else value
            value = value.fields if type(value) is Variant else value
            value = value.get(name) if type(value) is dict else None
        found.append(
            value.lower() if type(value) is str and field.startswith(_LOWERCASE) else value
        )
    return found


def _column(field: str) -> Column:
    first, *rest = field_path(field)
    folded = [("lowercase",)] if field.startswith(_LOWERCASE) else []
    return Column(((FIELD, first), *((OPTIONAL_FIELD, name) for name in rest), *folded), UNCHECKED)


class UniqueFields:
    """Fields whose combination of values may occur in only one row of a slot.

    It shares one of the slot's `indexes`, or gets one from `declare`. `read` translates rows.
    """

    def __init__(
        self,
        slot: str,
        fields: Sequence[str],
        indexes: Iterable[SlotIndex],
        declare: Callable[[IndexSpec], SlotIndex],
        read: Callable[[Value], Value],
    ) -> None:
        self._slot, self._named, self._read = slot, fields, read
        self._has_content = any(field_path(field)[-1] == "content" for field in fields)
        by_steps = {_column(field).steps: field for field in sorted(fields)}
        alike = (one for one in indexes if {c.steps for c in one.spec.columns} == {*by_steps})
        self.index = next(alike, None) or declare(IndexSpec((*map(_column, sorted(fields)),)))
        self.fields = [by_steps[column.steps] for column in self.index.spec.columns]

    def check(self, transaction: Transaction, table: TableHandle, key: Key, row: Value) -> None:
        """Raise SomaError if writing `row` under `key` would add a duplicate."""
        values = self.values(row)
        transaction.assume_absent(table, key)
        if any(value is None for value in values):
            return
        old = None if table.log else transaction.get(table, key)
        if old is not None and equal(self.values(old.value), values):
            return  # also for duplicates that were stored before the property was declared
        for other, entry in self._candidates(transaction, table, values):
            if other != key and equal(self.values(entry.value), values):
                raise self._rejection()

    def _rejection(self) -> SomaError:
        error = require_failed(
            f"unique({', '.join(self._named)}) of slot '{self._slot}' violated:"
            f" another row has the same {' and '.join(self._named)}"
        )
        error.status, error.sentence = 409, _IN_USE
        error.duplicate_fields = tuple(self._named)
        error.client_message = f"this {' and '.join(self._named)} is already in use"
        # The first fields are usually the scope, such as the tenant, so the last is the likeliest.
        paths = (tuple(field_path(field)) for field in reversed(self._named))
        error.blamed = tuple(Blame(path, "unique", _IN_USE, "an unused value") for path in paths)
        return error

    def find(self, transaction: Transaction, table: TableHandle, values: list[Value]) -> Key | None:
        """Return the key of the row that has these values, if there is one."""
        rows = self._candidates(transaction, table, values, is_new=False)
        return next((key for key, row in rows if equal(self.values(row.value), values)), None)

    def values(self, row: Value) -> list[Value]:
        """Return a stored row's values, in the order of the columns of `index`."""
        return unique_values(self.fields, self._read(row))

    def _candidates(
        self, transaction: Transaction, table: TableHandle, values: list[Value], is_new: bool = True
    ) -> Iterable[Item]:
        """Return the rows that may have these values."""
        if self._has_content and has_files():
            return transaction.stream(table)  # equal files have different index keys
        try:
            wanted = self.index.select(values)
        except IndexUnusable:
            return transaction.stream(table)
        if is_new:
            transaction.assume_absent(table, wanted)
        with suppress(IndexUnusable):
            page = None if table.log else transaction.read_index(table, RowsOf(wanted))
            if page is not None and not page.flags & FAILED:
                return [(key_of(entry), row) for entry, row in page.value]
        # Without a stored index, that of the pending rows still keeps a bulk load linear.
        pending = transaction.writes.get(table)
        if pending is None or (own := pending.entries(wanted.index)).flags() & FAILED:
            return transaction.stream(table)
        keys = [
            int(key) if key not in pending.data else key for key in map(key_of, own.entries(wanted))
        ]
        committed = (one for one in transaction.base.stream(table) if one[0] not in pending.data)
        return chain(committed, ((key, row) for key in keys if (row := pending.data[key])))

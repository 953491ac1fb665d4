"""Finds the duplicates that were stored before a `unique` was declared."""

from collections.abc import Iterable, Sequence
from contextlib import suppress

from ..storage.index_keys import FAILED, encode_value
from ..storage.index_questions import RowsOf
from ..storage.index_ranges import IndexUnusable
from ..storage.indexes import key_of
from ..storage.rows import Item, Key, TableEntry
from ..txn.slots.unique_fields import UniqueFields
from ..txn.transaction import CURRENT, fetched
from ..values import Value, equal
from .constraint import Check, Source


class UniqueCheck(Check):
    """No two rows have the same values."""

    def __init__(self, sources: Sequence[Source], unique: UniqueFields) -> None:
        self.sources, self._unique = sources, unique
        self._groups: dict[Source, dict[Key, list[Key]]] = {}

    async def problem(self, source: Source, key: Key, entry: TableEntry) -> str:
        return "is violated" if await fetched(self._has_duplicate, source, key, entry) else ""

    def _has_duplicate(self, source: Source, key: Key, entry: TableEntry) -> bool:
        transaction, values = CURRENT.get(), self._unique.values(entry.value)
        if any(value is None for value in values):
            return False
        rows: Iterable[Item] | None = None if source.table.log else self._indexed(source, values)
        if rows is None:
            keys = self._scanned(source).get(key, ())
            rows = ((one, row) for one in keys if (row := transaction.get(source.table, one)))
        return any(
            one != key and equal(self._unique.values(row.value), values) for one, row in rows
        )

    def _indexed(self, source: Source, values: list[Value]) -> list[Item] | None:
        """Return enough rows with these values to show a duplicate, if the index can tell."""
        with suppress(IndexUnusable):
            wanted = self._unique.index.select(values)
            question = RowsOf(wanted, 2 if wanted.exact else None)
            matches, flags = CURRENT.get().read_index(source.table, question)
            if not flags & FAILED:
                return [(key_of(entry), row) for entry, row in matches]
        return None

    def _scanned(self, source: Source) -> dict[Key, list[Key]]:
        """Return the group of each possible duplicate. One scan suffices, as no write adds any."""
        if source not in self._groups:
            groups: dict[int, list[Key]] = {}
            for key, entry in CURRENT.get().stream(source.table):
                if None not in (values := self._unique.values(entry.value)):
                    groups.setdefault(hash(tuple(encode_value(x)[0] for x in values)), []).append(
                        key
                    )
            self._groups[source] = {key: one for one in groups.values() if one[1:] for key in one}
        return self._groups[source]

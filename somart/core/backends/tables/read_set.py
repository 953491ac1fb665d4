"""What a transaction has read from this node's tables, and whether that is still unchanged."""

from collections.abc import Callable, Iterator, Mapping
from typing import Any, Protocol

from ...storage.interface import Busy, Conflict, KeyRange
from ...storage.rows import Key
from ...storage.table_writes import TableWrites
from .table import Table
lazy from ...storage.range_reads import RangeRead


class PartialRead(Protocol):
    """A read of a key range or an index range."""

    @property
    def tables(self) -> tuple[Table, ...]:
        """The table that was read, followed by that of its states if those were read too."""

    def valid(self) -> bool:
        """Return whether repeating the read would give the same result."""

    def span(self) -> RangeRead | None:
        """Describe a valid read for validation without indexes, unless it is too large."""


class PageRead:
    """A read of a key range, with or without `values`. `read` repeats it."""

    __slots__ = ("_read", "_seen", "_values", "_version", "_wanted", "tables")

    def __init__(
        self,
        table: Table,
        wanted: KeyRange,
        values: bool,
        found: list[Any],
        read: Callable[[], list[Any]],
    ) -> None:
        self.tables: tuple[Table, ...] = (table,)
        self._wanted = wanted
        self._values = values
        self._read = read
        self._version = table.version
        self._seen = self._summary(found)

    def _summary(self, found: list[Any]) -> list[Any]:
        return [(key, entry.revision) for key, entry in found] if self._values else list(found)

    def valid(self) -> bool:
        return self.tables[0].version == self._version or self._summary(self._read()) == self._seen

    def span(self) -> RangeRead:
        after, before, limit, backwards, *_ = self._wanted
        if backwards:
            after, before = before, after
        keys = [key for key, _ in self._seen] if self._values else self._seen
        seen = tuple(reversed(keys) if backwards else keys)
        last = seen[-1] if seen and len(seen) == limit else before
        return RangeRead(self.tables[0].name, seen, last, after, backwards, self._values)


class ReadSet:
    """The revisions of single `keys`, the key sets (`shapes`) and contents (`wholes`) of tables,
    and the `parts` of tables that were read.
    """

    __slots__ = ("__weakref__", "keys", "parts", "shapes", "wholes")

    def __init__(self) -> None:
        self.keys: dict[tuple[Table, Key], int] = {}
        self.shapes: dict[Table, int] = {}
        self.wholes: dict[Table, int] = {}
        self.parts: list[PartialRead] = []

    def __bool__(self) -> bool:
        return bool(self.keys or self.shapes or self.wholes or self.parts)

    def add_table(self, table: Table, values: bool) -> None:
        """Record a read of all keys of a table and, with `values`, of all its entries."""
        self.shapes.setdefault(table, table.shape)
        if values:
            self.wholes.setdefault(table, table.version)

    def tables(self) -> Iterator[Table]:
        """Yield the tables that were read, possibly more than once."""
        for table, _ in self.keys:
            yield table
        yield from self.shapes
        for part in self.parts:
            yield from part.tables

    def conflict(self) -> Conflict | None:
        """Return the conflict if anything has changed since it was read, or None."""
        for (table, key), revision in self.keys.items():
            if table.revision(key) != revision:  # readers of a remote row hold no lock
                return Busy(table.name, (table, key)) if table.remote else Conflict(table.name)
        for table, shape in self.shapes.items():
            if table.shape != shape or self.wholes.get(table, table.version) != table.version:
                return Conflict(table.name)
        for part in self.parts:
            if not part.valid():
                return Conflict(part.tables[0].name)
        return None

    def validate(self) -> None:
        """Raise Conflict if anything has changed since it was read."""
        if (conflict := self.conflict()) is not None:
            raise conflict

    def tolerate(self, writes: Mapping[Table, TableWrites]) -> Callable[[], None]:
        """See `Reader.tolerate`. Reads that are invalid already stay so."""
        rows = [
            (table, key)
            for table, pending in writes.items()
            for key in pending.data
            if self.keys.get((table, key)) == table.revision(key)
        ]
        shapes = [table for table in writes if self.shapes.get(table) == table.shape]
        wholes = [table for table in writes if self.wholes.get(table) == table.version]

        def refresh() -> None:
            self.keys.update({(table, key): table.revision(key) for table, key in rows})
            self.shapes.update({table: table.shape for table in shapes})
            self.wholes.update({table: table.version for table in wholes})

        return refresh

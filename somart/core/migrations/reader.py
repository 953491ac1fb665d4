"""The `Reader` of a program that reads the fence and converts old rows.

Each read of a guarded table first reads its cell's fence. That puts the fence into the
transaction's read set, so the transaction cannot commit once a migration has changed it.
"""

from collections.abc import Callable, Hashable, Iterable, Mapping
from typing import Any

from ..errors import UNAVAILABLE, SomaError
from ..model.migration_spec import WrongVersion
from ..storage.index_questions import IndexResult, Question
from ..storage.interface import ALL, KeyRange, TableHandle, TransactionReader
from ..storage.readers import header_of
from ..storage.rows import Item, Key, TableEntry, is_reserved_key
from ..storage.table_writes import TableWrites
from ..txn.transaction import CURRENT
from .cell_migrations import CellMigrations
from .converted_slot import ConvertedSlot
from .converter import Pending
from .history import Fence

Guarded = Mapping[TableHandle, tuple[CellMigrations, str]]
"""The cell of each table that a fence guards, and its slot's name, or "" for other tables."""

OUTDATED_POLICIES = (
    "another version of the program has been deployed, and has other policies for these rows"
)


class MigratingReader:
    """A wrapper of the store's reader `raw` that converts rows on read.

    It caches fences only if it is `validated`: the reader of a transaction, whose reads are
    validated at commit. `rejection` is the error message once a fence has excluded this version,
    and "" until then.
    """

    __slots__ = ("_guarded", "_up_to_date", "_validated", "fences", "raw", "rejection")

    def __init__(self, raw: TransactionReader, guarded: Guarded, validated: bool) -> None:
        self.raw = raw
        self._guarded = guarded
        self._validated = validated
        self.fences: dict[CellMigrations, tuple[Fence, bool]] = {}
        self.rejection = ""
        self._up_to_date: set[TableHandle] = set()
        """The tables in which only reserved keys may need a conversion, according to `fences`."""

    def __getattr__(self, name: str) -> Any:
        return getattr(self.raw, name)

    def preview(self) -> MigratingReader | None:
        """Return a converting wrapper of `PostgresReader.preview`, or None if `raw` has none."""
        raw = self.raw.preview() if hasattr(self.raw, "preview") else None
        if raw is None:
            return None
        reader = MigratingReader(raw, self._guarded, self._validated)
        reader.fences.update(self.fences)
        return reader

    def fence(self, cell: CellMigrations, table: TableHandle, where: Key | KeyRange) -> Fence:
        """Return a cell's fence, before a use of one of its tables. Raises WrongVersion."""
        if (cached := self.fences.get(cell)) is not None:
            fence, _ = cached
            return fence
        # Each shard has a copy of the fence, so say which rows are about to be used.
        if expect := getattr(self.raw, "expect", None):
            expect(table, where)
        try:
            fence, is_stored = cell.fence(self.raw)
        except WrongVersion as error:
            self.rejection = error.message
            raise
        if fence.done < cell.offline:
            self._reject_before_migration(cell)
        if fence.announced > cell.announced:
            cell.on_announcement(self.raw)
        if self._validated:
            self.fences[cell] = fence, is_stored
        return fence

    def _reject_before_migration(self, cell: CellMigrations) -> None:
        """Raise SomaError for an unfinished offline migration, unless the runtime itself reads."""
        if not getattr(CURRENT.get(None), "unchecked", False):
            title = f"migration {cell.offline} of {cell.cell.soma_name}"
            raise SomaError(f"{title} has not finished: start the program first", UNAVAILABLE)

    def _converted(self, table: TableHandle, where: Key | KeyRange = ALL) -> ConvertedSlot | None:
        """Return a converting view of a table, or None if its rows can be read as stored.

        `where` is the key or range that will be read. Raises SomaError if this version may not read
        the table.
        """
        owner = self._guarded.get(table)
        if owner is None:
            return None
        cell, slot = owner
        fence = self.fence(cell, table, where)
        if cell.hidden and table.name.removesuffix("#log") in cell.hidden:
            raise SomaError(OUTDATED_POLICIES, UNAVAILABLE)
        if self._validated and fence.done >= cell.version and not cell.unreadable:
            self._up_to_date.add(table)
        if not (cell.version or cell.unreadable):
            return None
        fence = fence if isinstance(where, KeyRange) else fence.for_key(where)
        pending = cell.converter.pending(fence.done).get(slot)
        # The migrations up to `floor` have stored their derived rows. Only their stamps remain.
        if pending is not None and fence.floor > fence.done:
            later = cell.converter.pending(fence.floor).get(slot)
            pending = pending._replace(derived=later is not None and later.derived)
        if pending is None and slot in cell.unreadable:  # The view also tests each row's type.
            pending = Pending(family=(slot,), derived=False, indexed=None)
        if pending is None:
            return None
        return ConvertedSlot(self.raw, cell, slot, fence, pending)

    def fetched_table(self, table: TableHandle) -> Any:
        """See `StatementReader.fetched_table`. Rows that need a conversion are read one by one."""
        if self._converted(table) is not None:
            return None
        return self.raw.fetched_table(table)  # type: ignore[attr-defined]

    def get(self, table: TableHandle, key: Key) -> TableEntry | None:
        is_current = table in self._up_to_date and not is_reserved_key(key)
        slot = None if is_current else self._converted(table, key)
        return self.raw.get(table, key) if slot is None else slot.get(key)

    def header(self, table: TableHandle, key: Key) -> TableEntry | None:
        """See `header_of`. A row that awaits its conversion is read whole."""
        is_current = table in self._up_to_date and not is_reserved_key(key)
        slot = None if is_current else self._converted(table, key)
        return header_of(self.raw, table, key) if slot is None else slot.get(key)

    def keys(self, table: TableHandle, wanted: KeyRange = ALL) -> list[Key]:
        slot = self._converted(table, wanted)
        if slot is None or not slot.derived:
            return self.raw.keys(table, wanted)
        return [key for key, _ in slot.scan(wanted)]

    def scan(self, table: TableHandle, wanted: KeyRange = ALL) -> list[Item]:
        slot = self._converted(table, wanted)
        return self.raw.scan(table, wanted) if slot is None else slot.scan(wanted)

    def stream(self, table: TableHandle) -> Iterable[Item]:
        slot = self._converted(table)
        return self.raw.stream(table) if slot is None else slot.stream()

    def converts(self, table: TableHandle) -> bool:
        """Return whether some rows of a table may await a migration."""
        return self._converted(table) is not None

    def read_index[R](self, table: TableHandle, question: Question[R]) -> IndexResult[R]:
        slot = None if table in self._up_to_date else self._converted(table)
        return self.raw.read_index(table, question) if slot is None else slot.read_index(question)

    def count(self, table: TableHandle, local: bool = False) -> int:
        slot = self._converted(table)
        if slot is None or not slot.derived:
            return self.raw.count(table, local)
        return len(slot.scan(ALL))

    def has(self, table: TableHandle, key: Key, local: bool = False) -> bool:
        slot = self._converted(table, key)
        if slot is None or not slot.derived:
            return self.raw.has(table, key, local)
        return slot.get(key) is not None

    def key_version(self, table: TableHandle, local: bool = False) -> Hashable:
        slot = self._converted(table)
        if slot is None or not slot.derived:
            return self.raw.key_version(table, local)
        # The keys depend on other tables too, so return a version that equals no earlier one.
        return object()

    def tolerate(self, writes: Mapping[TableHandle, TableWrites]) -> Callable[[], None]:
        """Pass a nested call's writes to `raw.tolerate`, and drop the cached fences."""
        self.fences.clear()  # the nested call may have started a migration
        self._up_to_date.clear()
        return self.raw.tolerate(writes)

"""Decodes the rows of a backup as the program sees them, for `soma export` (design/schemas.md)."""

from base64 import b64decode
from collections.abc import Iterable, Iterator, Sequence
from datetime import UTC, datetime
from itertools import chain, groupby, islice, repeat
from operator import itemgetter
from pathlib import Path
from typing import Any, NamedTuple

from somart.core.backends.backup_machines import machine_of, transitions_of
from somart.core.backends.placement import SCHEMA
from somart.core.backends.sqlite.encryption import SEALED, Cipher, check_key, load_key
from somart.core.base import limits
from somart.core.executor.imported_ids import IMPORTED_IDS
from somart.core.migrations.progress import PROGRESS
from somart.core.migrations.row_types import as_read
from somart.core.model.migration_spec import FENCE, MIGRATIONS
from somart.core.model.stored_types import ANY, TypeName, parse_type
from somart.core.schema.model import KEY, Schema, SchemaRecord, decode_record, digest_of, schema_of
from somart.core.storage.interface import KeyRange, TableHandle
from somart.core.storage.rows import Item, is_reserved_key
from somart.core.storage.value_codec import BINARY, decode, decode_tagged
from somart.core.txn.id_floors import ID_FLOOR
from somart.core.txn.slots.file_store import CHUNKS
from somart.core.txn.slots.int_slot import CANONICAL_INT
from somart.core.txn.translation import Translator
from somart.core.validation.codecs import Codecs
from somart.core.values import Value
from somart.core.values.file_references import FileReference, described, referenced_files
from somart.core.values.slot_keys import unescaped
from somart.core.values.tuple_keys import decode_key
from somart.core.values.value_types import FILE_TYPE
from somart.data_commands.imported_files import references_in, with_ids
lazy from somart.core.executor.app import App
lazy from somart.core.txn.program import ProgramSpec

from ..export_record import record_text
from .backup_lines import BackupLines, Line
from .declarations import (
    HISTORY_COLUMNS,
    STATE_COLUMNS,
    DeclaredTable,
    export_name,
    log_table,
    slot_table,
    with_constraints,
)

_COUNTER = ".#next_id"
_OWN_TABLES = (SCHEMA, MIGRATIONS, _COUNTER, ID_FLOOR)
_BATCH_CHARS = 1 << 20
"""A batch ends with the row that takes its stored values beyond this size."""


class Batch(NamedTuple):
    """Some rows of the table `table`, as a list for each column. A tuple key is one column.

    `stored` has the values as the program sees them, and `values` their wire forms. Both are empty
    if the rows have no values. Neither has the ids of the streamed `files`.
    """

    table: str
    columns: dict[str, list[Value]]
    values: list[Value]
    stored: list[Value]
    files: Sequence[FileReference] = ()

    @property
    def size(self) -> int:
        return len(next(iter(self.columns.values())))


class BackupRows:
    """The slots, logs, states and histories in a backup. Raises SomaError.

    They have the names and defaults of the last program that started on the data. `sealed`
    collects the tables whose values are left out for lack of a key.
    """

    def __init__(self, lines: BackupLines, key: Path | None) -> None:
        self._lines, self._header = lines, (header := lines.header)
        self.program: str = header["program"]
        self._stored: list[str] = [name for name, *_ in header["tables"]]
        self.sealed: set[str] = set()
        self.with_files: set[str] = set()
        """The tables with streamed files."""
        self._cipher = None
        if key is not None and header["proof"] is not None:
            self._cipher = Cipher(load_key(key, create=False))
            check_key(self._cipher, b64decode(header["proof"]), key)
        # Looking for files takes a pass that decodes every row.
        self.has_files = CHUNKS in self._stored and (
            bool(self._cipher) or lines.mentions(FILE_TYPE)
        )
        self.lacks_key = key is None and header["proof"] is not None
        wanted = {n for n, name in enumerate(self._stored) if name.endswith(_OWN_TABLES)}
        own = [line for line in lines.of_tables(wanted) if line[2] is not None]
        self._own = {(self._stored[line[0]], line[1]): self._stored_value(line) for line in own}
        found = self._own.get((SCHEMA, KEY))
        self._record = decode_record(found[0]) if found else SchemaRecord((Schema(),))
        self._schema = self._record.schemas[0]
        self._translator = Translator(self._schema.types, reads=True)
        self.codecs = Codecs(self._schema.types)
        self._names = {stored: self._name_of(stored) for stored in self._stored}

    def _name_of(self, stored: str) -> str:
        """Return a table's name in the export, or "" for one of the runtime's own."""
        if base := machine_of(stored):
            name, suffix = base.replace(".#machine", ""), ".history"
        else:
            base = name = stored.removesuffix("#log")
            suffix = ".log"
            if not self._type_of(base):
                return ""
        if (table := self._schema.tables.get(base)) is not None:
            name = export_name(table)
        return name if base == stored else name + suffix

    def _type_of(self, slot: str) -> str:
        """Return the type of a slot, or "" if there is no such slot."""
        declared: str = self._header["slots"].get(slot, "")
        known = self._schema.tables.get(slot)  # during an upgrade, the header may be of another
        return known.type if known is not None else declared

    @property
    def tables(self) -> list[DeclaredTable]:
        """The tables that can have rows, by their priority for a name."""
        tables = {name: self._declared(stored) for stored, name in self._names.items() if name}
        return sorted(tables.values(), key=lambda table: table.is_optional)

    def _declared(self, stored: str) -> DeclaredTable:
        name = self._names[stored]
        if machine := machine_of(stored):
            if machine == stored:
                return DeclaredTable(name, STATE_COLUMNS, ("id",))
            return DeclaredTable(name, HISTORY_COLUMNS)
        declared = parse_type(self._type_of(stored.removesuffix("#log")))
        if stored.endswith("#log"):
            return log_table(name, declared)
        table = with_constraints(slot_table(name, declared), self._schema, stored)
        return table._replace(last_id=self._last_id(stored))

    def _last_id(self, stored: str) -> int:
        """Return an id that no key of a slot has exceeded, as far as counters and imports tell."""
        slot = self._schema.tables.get(stored)
        cells = slot.counters if slot and slot.ids == "keys" else ()
        counters = {cell + suffix for cell in cells for suffix in (_COUNTER, ID_FLOOR)}
        ids = [row[0] for (table, _), row in self._own.items() if table in counters and row]
        imported = self._own.get((SCHEMA, IMPORTED_IDS), [{}])[0].get(stored, 0)
        return max(last for last in (imported, *ids) if type(last) is int)

    def slots_named(self, name: str) -> list[DeclaredTable]:
        """Return the slots that have a name, or else those that had it before `was`."""
        slots = [x for x in self._stored if self._names[x] and "#" not in x]
        current = [x for x in slots if f".{self._names[x]}".endswith(f".{name}")]
        former = [x for x in slots if f".{x}".endswith(f".{name}")]
        return list(map(self._declared, current or former))

    def chunks(self) -> Iterator[tuple[str, int, bytes]]:
        """Yield each readable chunk of a streamed file, after the file's id and its position."""
        for line in self._lines.of_tables([self._stored.index(CHUNKS)]):
            if line[2] is not None:
                file, _, position = line[1].partition("/")
                yield from ((file, int(position, 16), x) for x in self._stored_value(line))

    @property
    def unfinished(self) -> str:
        """A migration that has not finished, as in "migration 2 of Blog", or ""."""
        for cell, last in self._schema.migrations.items():
            table = f"{cell}.{MIGRATIONS}"
            fence = self._own.get((table, FENCE), [{"done": 0}])
            if fence[0]["done"] < last if fence else (table, PROGRESS) in self._own:
                names = (one.cell_name for one in self._schema.tables.values() if one.cell == cell)
                return f"migration {last} of {next(names, cell)}"
        return ""

    @property
    def record(self) -> str:
        """The export's record of the migrations that its rows have had."""
        return record_text({cell: self._last_migration(cell) for cell in self._schema.cells})

    def _last_migration(self, cell: str) -> int:
        """Rows are converted as they are read, but an unfinished backfill has missed some."""
        (fence,) = self._own.get((f"{cell}.{MIGRATIONS}", FENCE)) or [None]
        for number, steps in sorted(self._schema.steps.get(cell, {}).items()):
            if fence and number > fence["done"] and any(x.startswith("backfill ") for x in steps):
                return number - 1
        return self._schema.migrations.get(cell, 0)

    def ran_last(self, spec: ProgramSpec) -> bool:
        """Return whether a program has the schema of the last one that started on the data."""
        return self._record.accepted[-1:] == (digest_of(schema_of(spec)),)

    def decode(self, copy: App | None) -> Iterator[Batch]:
        """Yield the live rows. Slots with migrations are read through an app on a `copy`."""
        converted = {} if copy is None else _slots_with_migrations(copy)
        now = self._header["time"]
        wanted = [n for n, x in enumerate(self._stored) if self._names[x] and x not in converted]
        for number, own in groupby(self._lines.of_tables(wanted), itemgetter(0)):
            stored = self._stored[number]
            read = self._of_machine if machine_of(stored) else self._of_lines
            live = (line for line in own if line[2] is not None and not 0 < line[5] <= now)
            for page in _pages(live):
                yield from read(stored, page)
        for stored, rows in converted.items():
            while items := list(islice(rows, limits.ROWS_PER_PAGE)):
                keys, values = [key for key, _ in items], [entry.value for _, entry in items]
                yield self._of_slot(stored, keys, values)

    def _of_machine(self, stored: str, lines: list[Line]) -> Iterator[Batch]:
        machine = machine_of(stored)
        known = self._schema.tables.get(machine)
        states = {} if known is None else known.states
        rows: list[tuple[Value, ...]]
        if stored == machine:
            rows = [
                (unescaped(key), states.get(state, state), _time(written))
                for _, key, state, _, written, *_ in lines
            ]
        else:
            rows = [
                (unescaped(entity), _time(at), states.get(state, state), *origin)
                for _, key, value, *_ in lines
                for entity, (at, state, *origin) in transitions_of(stored, key, value)
            ]
        if rows:
            names = STATE_COLUMNS if stored == machine else HISTORY_COLUMNS
            columns = dict(zip(names, map(list, zip(*rows, strict=True)), strict=True))
            yield Batch(self._names[stored], columns, [], [])

    def _of_lines(self, stored: str, lines: list[Line]) -> Iterator[Batch]:
        rows = ((x[1], self._stored_value(x)) for x in lines if not is_reserved_key(x[1]))
        for is_readable, own in groupby(rows, lambda row: bool(row[1])):
            keys, values = zip(*own, strict=True)
            if not is_readable:
                self.sealed.add(self._names[stored])
            yield self._of_slot(stored, list(keys), [*part for part in values])

    def _of_slot(self, stored: str, keys: list[Any], values: list[Value]) -> Batch:
        name, declared = self._names[stored], parse_type(self._type_of(stored.removesuffix("#log")))
        if stored.endswith("#log"):
            columns = {"position": keys}
        else:
            columns = {"key": list(map(self._shown_key, keys, repeat(declared.key)))}
        if str in map(type, values):
            values = [as_read(self._schema.types, value, declared.row) for value in values]
        values = list(map(self._translator.of(declared.row), values))
        if self.has_files and any(referenced_files(values)):
            self.with_files.add(name)
            shown = self.codecs.to_wire(described(values))
            return Batch(name, columns, shown, with_ids(values, {}), references_in(values))
        return Batch(name, columns, self.codecs.to_wire(values), values)

    def _shown_key(self, stored: str, declared: TypeName) -> Value:
        if not declared.name and (parts := decode_key(stored)):
            return list(map(self._key, parts, chain(declared.args, repeat(ANY))))
        return self._key(unescaped(stored), declared)

    def _key(self, stored: Value, declared: TypeName) -> Value:
        """Return a key, or a component of one, in its declared type if it has that."""
        if type(stored) is str and declared.name == "Int" and CANONICAL_INT.fullmatch(stored):
            return int(stored)
        sums = self._schema.types.sums
        variant = sums[declared.name].by_string.get(stored) if declared.name in sums else None
        return stored if variant is None else variant.wire_name

    def _stored_value(self, line: Line) -> list[Value]:
        """Return the value of a row in a list, which is empty for lack of a key."""
        number, key, text, kind, *_ = line
        if kind == SEALED:
            if self._cipher is None:
                return []
            plain = self._cipher.open_bytes(b64decode(text[0]), f"{self._stored[number]}\0{key}")
            return [decode_tagged(plain)]
        return [b64decode(text[0]) if kind == BINARY else decode(kind, text)]


def _pages(lines: Iterable[Line]) -> Iterator[list[Line]]:
    page, size = list[Line](), 0
    for line in lines:
        page.append(line)
        size += len(line[2] if type(line[2]) is str else line[2][0])
        if size > _BATCH_CHARS or len(page) == limits.ROWS_PER_PAGE:
            yield page
            page, size = [], 0
    if page:
        yield page


def _slots_with_migrations(app: App) -> dict[str, Iterator[Item]]:
    """Return the converted rows of each such slot, by its stored name."""

    def rows(table: TableHandle) -> Iterator[Item]:
        wanted = KeyRange(limit=limits.ROWS_PER_PAGE)
        while page := app.hints().scan(table, wanted):
            yield from page
            wanted = wanted._replace(after=page[-1][0])

    cells = app.migrations.cells if app.migrations else ()
    tables = (cell.slots[name].table for cell in cells for name in cell.converter.pending(0))
    return {table.name: rows(table) for table in tables}


def _time(milliseconds: int) -> str | None:
    if not milliseconds:
        return None
    return datetime.fromtimestamp(milliseconds / 1000, UTC).isoformat(timespec="milliseconds")

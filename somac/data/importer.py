"""Sends the rows of `soma import` to a node in batches (design/schemas.md)."""

import json
from collections import Counter
from collections.abc import Callable, Generator, Iterable, Iterator
from contextlib import closing
from functools import lru_cache
from hashlib import sha256
from itertools import chain, groupby, islice
from tempfile import TemporaryFile
from typing import IO

import apsw

from somart.core.base import limits
from somart.core.errors import SomaError
from somart.core.model.stored_types import StoredTypes
from somart.core.protocols.id_ranges import RESTORED_LAST
from somart.core.storage.value_codec import decode, encode
from somart.core.validation.codecs import Codecs
from somart.core.validation.mismatch import TypeMismatch, mismatch
from somart.core.values import Value
from somart.core.values.file_references import described
from somart.core.values.json_codec import keeping_digits
from somart.core.values.value_types import FILE_TYPE
from somart.data_commands.row_import import ImportRequest, ImportResponse, Target, highest_id
from somart.data_commands.staged_changes import Write

from .bulk_load import BulkLoad, Pending
from .column_readers import ColumnReaders, LossyConversion
from .export_record import RECORD_TABLE, record_of_tables, require_migrations
from .import_checksums import Comparison, TableChecksum
from .import_files import ExportedFiles, accept_descriptions
from .import_mapping import (
    EXPORT_KEYS,
    Cells,
    MissingColumn,
    RowMapping,
    column_names,
    find_target,
    is_export_name,
)
from .import_mirror import Mirror
from .import_options import ImportOptions
from .import_sources import TITLE_HINT, SourceRow, SourceTable, is_whole_database, read_source
from .import_tables import LOG_OR_HISTORY_TABLE, TableMatcher
from .sql.catalog import Database, LoadGroup, Table, load_order
from .sql.declared_reading import read_as_declared
from .table_cells import identity, load_json

_RETRY_PASSES = 20
"""How often rows are sent again that may refer to later ones, which bounds chains of those."""


class Importer:
    """One import. `report` receives a line for each warning and rejected row. Raises SomaError."""

    def __init__(
        self,
        options: ImportOptions,
        send: Callable[[ImportRequest], ImportResponse],
        report: Callable[[str], None],
        bulk: BulkLoad | None = None,
    ) -> None:
        if options.existing not in ("", "keep", "replace", "append", "mirror"):
            raise SomaError("--existing is keep, replace, append or mirror")
        self._mirrors = options.existing == "mirror"
        if self._mirrors and (options.state or not is_whole_database(options)):
            raise SomaError("--existing mirror needs a whole database, without --query or --state")
        if options.discards_rehearsal and not self._mirrors:
            raise SomaError("--discard-rehearsal needs --existing mirror")
        self._options, self._send, self._report, self._bulk = options, send, report, bulk
        self._warn = lru_cache(maxsize=1000)(lambda text: report(f"warning: {text}"))
        self._readers = ColumnReaders(options, self._warn)
        self._mapping = lru_cache(maxsize=1000)(self._new_mapping)
        self.counts = Counter[str]()
        """The numbers of rows that are "stored", "unchanged" and "rejected"."""
        self.comparisons: list[Comparison] = []
        """The result for each table of a database."""
        self.deletions: list[str] = []
        """A line for each slot from which a mirroring import has deleted rows."""
        self.discarded: list[str] = []
        """A line for each table of jobs, runs or states that it has emptied."""
        self.progress = ""
        """What it is doing after the last row."""
        self._checksums: list[TableChecksum] = []
        self._groups: dict[str, LoadGroup] = {}
        self._last_ids = Counter[str]()
        """The highest id for each slot. That of an invalid row must stay free for that row."""
        self._tables: set[str] = set()
        self._logs: dict[str, bool] = {}
        """Whether each List slot had records before."""
        node = send(ImportRequest("begin"))
        self._targets, self._codecs = node.targets, Codecs(node.types or StoredTypes())
        self._matcher = TableMatcher(self._targets, self._codecs, self._warn)
        self._batch_chars = node.batch_chars
        self._migrations = {} if options.skips_migrations else node.migrations
        self._has_record = False
        self._files = ExportedFiles(options.source, options.file_dir, send, self._batch_chars)
        accept_descriptions(self._codecs)

    def run(self) -> None:
        """Import all rows."""
        if record := record_of_tables(self._options.source):
            self._check_record(record)
        self._reject_remains()
        if last := self._options.last_id:
            target = self._require(self._options.into).name
            self._send(ImportRequest("advance", target=target, after=last))
        with closing(apsw.Connection("")) as self._records, TemporaryFile() as self._digests:
            self._records.execute("create table seen(digest primary key, count); begin")
            with closing(self._decoded()) as rows:
                (self._mirror if self._mirrors else self._load)(rows)
            for table in self._checksums:
                if self._require(table.target).is_comparable:
                    self.comparisons.append(table.compare(self._send))
                else:
                    reason = "because this node may not keep all its rows"
                    self._warn(f"{table.target} is not compared, {reason}")
        self._end()

    def _check_record(self, record: str) -> None:
        require_migrations(record, self._migrations)
        self._has_record = True

    def _end(self) -> None:
        """End the import, and wait for the indexes that the node has postponed."""
        response = self._send(ImportRequest("end"))
        entries = 0
        while response.indexed is not None:
            entries += response.indexed
            self.progress = f"building indexes: {entries:,} entries"
            response = self._send(ImportRequest("index"))

    def _reject_remains(self) -> None:
        """Raise SomaError if a mirroring import would leave jobs, runs or states behind."""
        if not self._mirrors or self._options.discards_rehearsal:
            return
        if remains := self._send(ImportRequest("remains")).remains:
            for line in remains:
                self._report(line)
            raise SomaError(
                "nothing was changed: these jobs, runs or states would apply to the imported rows"
                " with their ids. If they come from a rehearsal, add --discard-rehearsal to delete"
                " them"
            )

    def _load(self, rows: Iterable[Pending]) -> None:
        bulk = None if self._files.exist else self._bulk  # it records no holders of files
        self._store_groups(bulk.remaining(rows, self._batch_chars, self.counts) if bulk else rows)

    def _mirror(self, rows: Iterable[Pending]) -> None:
        request = ImportRequest("mirror", replace=True, defer_rules=self._options.defer_rules)
        with closing(Mirror(self._send, request, self._batch_chars, self.counts)) as mirror:
            mirror.read(rows)
            if self.counts["rejected"]:  # their stored versions would count as deleted
                raise SomaError("nothing was changed: rows are rejected")
            # Reading may take long, and no job may change a row once that has been compared.
            self._reject_remains()
            if self._options.discards_rehearsal:
                self.discarded = self._send(ImportRequest("discard")).remains
            mirror.compare(self._checksums)
            if mirror.has_stored_rows:
                self.deletions = mirror.describe_deletions()
                mirror.apply(self._warn, self._reject)
            else:
                self._load(mirror.missing_rows())

    def _store_groups(self, rows: Iterable[Pending]) -> None:
        """Store rows in transactions. A cycle of tables is complete before the next table."""

        def cycle_of(row: Pending) -> LoadGroup | None:
            return self._groups.get(row[1].split('"', 2)[1])  # the first string is the target

        with TemporaryFile("w+") as retries:
            for cycle, own in groupby(rows, cycle_of):
                if cycle is None:
                    self._store_batches(own, retries)
                else:
                    self._store_cycle(cycle, own, retries)
            self._retry(retries, _RETRY_PASSES if self.counts["stored"] else 0)

    def _store_cycle(self, cycle: LoadGroup, rows: Iterable[Pending], retries: IO[str]) -> None:
        """Store rows that refer to each other, in one transaction if they fit.

        Otherwise the foreign keys cannot be checked at commit. They hold in the source.
        """
        with TemporaryFile("w+") as failed:
            self._store_batches(rows, failed)
            failed.seek(0)
            waiting = _lacking_references(failed, retries)
            first = list(islice(waiting, limits.IMPORT_ROWS + 1))
            size = sum(len(writes) for _, writes in first)
            is_large = len(first) > limits.IMPORT_ROWS or size > self._batch_chars
            if defers := is_large and not self.counts["rejected"] and not retries.tell():
                names = ", ".join(table.name for table in cycle.tables)
                self._warn(f"{names}: a cycle; the node validates its rules after the import")
            self._store_batches(chain(first, waiting), retries, defers)

    def _retry(self, rejected: IO[str], passes: int) -> None:
        """Store the rows that a rule has rejected, while that succeeds for any."""
        rejected.seek(0)
        failed, before = map(json.loads, rejected), self.counts["stored"]
        if passes:
            with TemporaryFile("w+") as retries:
                self._store_batches(((place, writes) for place, writes, _ in failed), retries)
                has_progressed = self.counts["stored"] > before
                self._retry(retries, passes - 1 if has_progressed else 0)
        for place, _, reason in failed:
            self._reject(place, reason)

    def _store_batches(
        self, rows: Iterable[Pending], retries: IO[str], defers: bool = False
    ) -> None:
        batch, size = list[Pending](), 0
        for row in rows:
            batch.append(row)
            if (size := size + len(row[1])) > self._batch_chars:
                self._store(batch, retries, defers)
                batch, size = [], 0
        if batch:
            self._store(batch, retries, defers)

    def _store(self, batch: list[Pending], retries: IO[str], defers: bool) -> None:
        flags = self._options.existing == "replace", defers or self._options.defer_rules
        rows = [writes for _, writes in batch]
        self._files.send_for(rows, replaces=flags[0])
        done = self._send(ImportRequest("store", "", rows, *flags))
        self.counts["stored"] += len(batch) - done.unchanged - len(done.rejected)
        self.counts["unchanged"] += done.unchanged
        for warning in done.warnings:
            self._warn(warning)
        for position, reason, at_commit in done.rejected:
            if at_commit:
                retries.write(json.dumps([*batch[position], reason]) + "\n")
            else:
                self._reject(batch[position][0], reason)

    def _reject(self, place: str, reason: object) -> None:
        self.counts["rejected"] += 1
        self._report(f"rejected: {place}: {reason}")

    def _decoded(self) -> Generator[Pending]:
        if is_whole_database(self._options):
            with self._matcher.open(self._options) as database:
                types, renamed = self._codecs.types, self._options.fields
                read_as_declared(database, self._target_of, types, renamed)
                yield from self._database_rows(database)
        elif self._options.source:
            yield from self._encoded(read_source(self._options, self._warn, self._column_names))
        for target in self._targets:
            if (last := self._last_ids[target.name]) and (target.has_id_keys or target.records_ids):
                self._send(ImportRequest("advance", target=target.name, after=last))

    def _column_names(self, table: str) -> set[str]:
        target = find_target(self._targets, self._options.into or table)
        return column_names(target, self._options, self._codecs) if target else set()

    def _database_rows(self, database: Database) -> Iterator[Pending]:
        has_slots = False
        for group in load_order(database.tables):
            for table in group.tables:
                if (target := self._target_of(table)) is None:
                    self._warn(f"the table '{table.name}' is left out, because it has no slot")
                    continue
                has_slots = True
                self._groups |= {target.name: group} if group.is_cyclic else {}
                yield from self._table_rows(database, table, target)
        if not has_slots:
            names = ", ".join(one.name for one in self._targets)
            raise SomaError(f"no table has a slot: pass --into with one of {names}")

    def _table_rows(self, database: Database, table: Table, target: Target) -> Iterator[Pending]:
        if self._mirrors and target.is_spread:
            raise SomaError(f"{target.name} cannot be mirrored, since no node sees all its rows")
        source = SourceTable(table.name, f"{table.name} row", catalog=table)
        checksum = TableChecksum(table.name, target.name, self._digests, self._digests.tell())
        with closing(database.rows(table)) as rows:
            named = (dict(zip(table.columns, row, strict=True)) for row in rows)
            yield from self._encoded(((source, *row) for row in enumerate(named, 1)), checksum)
        self._reserve(target.name, table.last_id)
        if checksum.rows:
            mapping = self._mapping(source, (*table.columns,))
            is_export = mapping is None or mapping.is_export
        elif self._options.into and len(database.tables) > 1:
            return  # the slot is meant for another table
        else:
            derived = LOG_OR_HISTORY_TABLE.fullmatch(table.name)
            is_export = next(iter(table.columns)) in EXPORT_KEYS and any(
                is_export_name(name, target) for name in (table.name, derived[1] if derived else "")
            )
        if target.type and not is_export:
            self._checksums.append(checksum)
        elif self._mirrors:
            raise SomaError(f"{table.name} is an export or has states, so it cannot be mirrored")

    def _target_of(self, table: Table) -> Target | None:
        if self._options.into:
            return self._require(self._options.into)
        return self._matcher.target_of(table)

    def _reserve(self, target: str, used: int) -> None:
        if self._last_ids[target] < used < RESTORED_LAST:
            self._last_ids[target] = used

    def _encoded(
        self, rows: Iterable[SourceRow], checksum: TableChecksum | None = None
    ) -> Iterator[Pending]:
        for table, number, row in rows:
            place = f"{table.label} {number}"
            if checksum:
                checksum.rows = number
            try:
                writes = self._writes(table, number, row)
            except LossyConversion as error:
                raise SomaError(f"{place}: {error}") from None
            except ValueError as error:
                # Only in JSON can later rows have other columns.
                if isinstance(error, MissingColumn) and (type(row) is dict or number == 1):
                    hint = f"; {TITLE_HINT}" if table.separator else ""
                    raise SomaError(f"{table.name}: {error}{hint}") from None
                self._reject(place, error)
                continue
            if not writes:
                continue
            target, key, value = writes[0]
            self._reserve(target, highest_id(key, value))
            if checksum:
                checksum.add(key, value)
            if key is None and self._is_in_log(target, value):
                self.counts["unchanged"] += 1
                continue
            encoded = encode(list(map(list, writes)))[1]
            if FILE_TYPE in encoded and (problem := self._files.problem(value)):
                self._reject(place, problem)
            else:
                yield place, encoded

    def _writes(
        self, table: SourceTable, number: int, row: Cells | str | ValueError
    ) -> list[Write]:
        if isinstance(row, ValueError):
            raise row
        if isinstance(row, str):
            return self._json_writes(table, number, row)
        if (mapping := self._mapping(table, tuple(row))) is None:
            return []
        if mapping.row_number:
            row[mapping.row_number] = number
        try:
            return mapping.writes(row)
        except TypeMismatch:
            self._reserve(mapping.target.name, mapping.highest_id(row))
            raise

    @keeping_digits()
    def _json_writes(self, table: SourceTable, number: int, line: str) -> list[Write]:
        if type(cells := load_json(line)) is not dict:
            raise mismatch("one JSON object on each line", cells)
        if cells.get("table") == RECORD_TABLE:
            self._check_record(line)
            return []
        if line.startswith('{"table"') and "." in str(cells["table"]):
            table = table._replace(name=str(cells.pop("table")))
        return self._writes(table, number, cells)

    def _new_mapping(self, table: SourceTable, columns: tuple[str, ...]) -> RowMapping | None:
        name, target = table.name, table.catalog and self._target_of(table.catalog)
        options, machine = self._options, None
        self._tables.add(name)
        if options.into and len(self._tables) > 1:
            raise SomaError("--into needs a source with one table: pass --query, or one file")
        derived = None if options.into else LOG_OR_HISTORY_TABLE.fullmatch(name)
        if derived and (
            is_export_name(derived[1], target) if target else not find_target(self._targets, name)
        ):
            name = derived[1]
            if derived[2] == "history":
                self._warn(f"the history of {self._require(name).name} is not imported")
                return None
        target = target or self._require(options.into or name)
        if options.state:
            machine = self._machine(target, options.state.rpartition("=")[0])
        table = table._replace(name=name)
        mapping = RowMapping(target, machine, columns, options, self._codecs, table, self._readers)
        if mapping.is_export and not self._has_record and any(self._migrations.values()):
            self._warn(
                "the export does not record its migrations, so its rows are not converted:"
                " if it is older than the last one, import from a backup instead"
            )
        for column in sorted(mapping.unused):
            self._warn(f"{target.name} has no field for the column '{column}' (see --field)")
        return mapping

    def _require(self, name: str) -> Target:
        if (found := find_target(self._targets, name)) is None:
            names = ", ".join(one.name for one in self._targets)
            raise SomaError(f"the program has no slot '{name}': pass --into with one of {names}")
        return found

    def _machine(self, slot: Target, name: str) -> Target:
        machines = [one for one in self._targets if not one.type]
        own = [one for one in machines if one.name.startswith(slot.name.rpartition(".")[0] + ".")]
        found = find_target(machines, name) if name else own[0] if len(own) == 1 else None
        if found is None:
            names = ", ".join(one.name for one in machines) or "none"
            raise SomaError(f"pass --state MACHINE=COLUMN (state machines: {names})")
        return found

    def _is_in_log(self, target: str, value: Value) -> bool:
        """Return whether a List slot had a record like this, which no earlier row has matched."""
        if target not in self._logs:
            takes_all = self._options.existing in ("append", "mirror")
            self._logs[target] = not takes_all and self._load_log(target)
        take = "update seen set count = count - 1 where digest = ? and count > 0 returning 1"
        return self._logs[target] and bool(self._records.execute(take, _digest(target, value)).get)

    def _load_log(self, target: str) -> bool:
        after, add = (
            None,
            "insert into seen values (?, 1) on conflict do update set count = count + 1",
        )
        while page := self._send(ImportRequest("list", target=target, after=after)).records:
            if self._options.existing not in ("keep", "replace"):
                raise SomaError(
                    f"{target} already has records, which have no keys: pass --existing keep to"
                    " add only those that it lacks, or --existing append to add all"
                )
            self._records.executemany(add, [_digest(target, *decode("json", x)) for _, x in page])
            after = page[-1][0]
        return after is not None


def _lacking_references(rejected: IO[str], others: IO[str]) -> Iterator[Pending]:
    """Yield the rows that a foreign key has rejected, and copy the rest to `others`."""
    for line in rejected:
        place, writes, reason = json.loads(line)
        if "foreign key" in reason:
            yield place, writes
        else:
            others.write(line)


def _digest(target: str, value: Value) -> tuple[bytes]:
    return (sha256(identity([target, described(value)]).encode()).digest(),)

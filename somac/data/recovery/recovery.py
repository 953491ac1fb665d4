"""Sends the selected rows of a backup to a node, as one transaction if they fit."""

from collections import Counter, defaultdict
from collections.abc import Callable, Sequence
from pathlib import Path
from secrets import token_hex
from typing import NamedTuple

from somart.core.base import limits
from somart.core.errors import SomaError
from somart.core.schema.model import digest_of, schema_of
from somart.core.storage.value_codec import encode
from somart.core.txn.slots.slot import Slot
from somart.data_commands.recovered_rows import Checks, Outcome
from somart.data_commands.row_import import ImportRequest, ImportResponse
lazy from somart.core.txn.program import ProgramSpec

from ..import_files import ExportedFiles
from ..import_options import ImportOptions
from .copied_tables import CopiedTable, key_text


class _Row(NamedTuple):
    table: str
    key: str
    encoded: str


class Recovery:
    """One recovery into a node that runs `spec`. `files` has the rows' files. Raises SomaError.

    `counts` has the outcomes in each table, and `report` receives warnings and rejected rows.
    `node` is the node's description of itself.
    """

    def __init__(
        self,
        spec: ProgramSpec,
        options: ImportOptions,
        files: Path,
        send: Callable[[ImportRequest], ImportResponse],
        report: Callable[[str], None],
    ) -> None:
        self._send, self._report = send, report
        self._replaces = options.existing == "replace"
        self._checks: Checks = "none" if options.defer_rules else "all"
        self._is_split = False
        self._warnings: set[str] = set()
        self.counts = defaultdict[str, Counter[Outcome]](Counter)
        self.outcomes: dict[tuple[str, str], Outcome] = {}  # by table and key
        node = send(ImportRequest("begin"))
        if not node.schema:
            raise SomaError("the node's version of Soma cannot recover rows: upgrade it")
        if node.schema != digest_of(schema_of(spec)):
            raise SomaError("the node runs another version of the program: pass that as --program")
        self.node = node
        self._batch_chars = node.batch_chars
        self._files = ExportedFiles("", files, send, self._batch_chars)

    def run(self, tables: Sequence[CopiedTable]) -> None:
        """Store the selected rows of the tables, in this order."""
        rows = [
            _Row(table.name, key_text(key), encode([[table.name, key, list(row)]])[1])
            for table in tables
            for key, row in table.selected.values()
        ]
        rejected = self._store(rows)
        while self._is_split and 0 < len(rejected) < len(rows):  # a later part may have a parent
            rows = list(rejected)
            rejected = self._store(rows)
        for row, reason in rejected.items():
            self.counts[row.table]["rejected"] += 1
            self._report(f"rejected: {row.table} {row.key}: {reason}")
        self._send(ImportRequest("end"))
        for table in tables:
            self._warn_of_runs(table)

    def _warn_of_runs(self, table: CopiedTable) -> None:
        keys = table.unfinished_runs
        if isinstance(table.target, Slot):  # the run of a row that was never lost is intact
            intact = ("unchanged", "kept")
            keys = [key for key in keys if self.outcomes.get((table.name, key)) not in intact]
        if keys:
            self._warn(
                f"{table.name}: unfinished runs are not recovered: {', '.join(keys)}. If a row was"
                " deleted, check what its old run has done, and that it has ended, before you"
                " start it again; see `soma explain disaster-recovery#limits-of-a-recovery`"
            )

    def _store(self, rows: Sequence[_Row]) -> dict[_Row, str]:
        """Commit rows, in halves if they are too many. Return the reason for each rejected one."""
        size = sum(len(row.encoded) for row in rows)
        is_single = len(rows) == 1
        if is_single or (len(rows) <= limits.RECOVERY_ROWS and size <= limits.RECOVERY_CHARS):
            response = self._commit(rows)
            if is_single or not response.is_too_large:
                return self._record(rows, response)
        self._is_split = True
        if self._checks == "all":
            self._checks = "references"
            self._warn(
                "the rows need several transactions, which check types, `unique` and foreign keys;"
                " the node validates the rules afterwards, and logs violations"
            )
        half = len(rows) // 2
        return self._store(rows[:half]) | self._store(rows[half:])

    def _commit(self, rows: Sequence[_Row]) -> ImportResponse:
        token = token_hex(8)
        batch, size = list[str](), 0
        for row in rows:
            batch.append(row.encoded)
            size += len(row.encoded)
            if size > self._batch_chars or row is rows[-1]:
                self._send(ImportRequest("stage", rows=batch, token=token))
                batch, size = [], 0
        self._files.send_lacking(ImportRequest("files", replace=self._replaces, token=token))
        request = ImportRequest("recover", replace=self._replaces, after=len(rows), token=token)
        request.checks = self._checks
        return self._send(request)

    def _record(self, rows: Sequence[_Row], response: ImportResponse) -> dict[_Row, str]:
        if response.failure:
            raise SomaError(response.failure)
        for row, outcome in zip(rows, response.outcomes, strict=True):
            self.outcomes[row.table, row.key] = outcome
            if outcome != "rejected":
                self.counts[row.table][outcome] += 1
        for warning in response.warnings:
            self._warn(warning)
        return {rows[position]: reason for position, reason, _ in sorted(response.rejected)}

    def _warn(self, warning: str) -> None:
        if warning not in self._warnings:
            self._warnings.add(warning)
            self._report(f"warning: {warning}")

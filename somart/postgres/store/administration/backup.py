"""Reads one snapshot of a database as a backup, in the layout of the embedded engine.

The file format is in `core/backends/backup_file.py`.
"""

import json
from base64 import b64encode
from collections.abc import Callable, Iterable, Iterator
from functools import partial
from pathlib import Path
from typing import Any

from ....core.backends.history.conversion import buckets_of_rows
from ....core.backends.history.history_rows import HISTORY
from ....core.backends.history.write_buffer import BUCKETS
from ....core.backends.placement import ANSWERS, STRONG
from ....core.backends.sqlite.encryption import SEALED
from ....core.base.timer_ticks import RUNS, TICKS, due_table
from ....core.errors import SomaError
from ....core.storage.value_codec import BINARY
from ..connections.connection import NO_TIME_LIMITS, Blocking
from ..layout.meta import read_meta
from ..layout.schema import FORMAT
from .catalog import DECISIONS, PLACEMENT, RECEIPTS
from .conversion import COUNTER, LOCAL_RESPONSES, RecordCipher, StoredRow, due_row

Source = Callable[[], Iterable[StoredRow]]

_INDEXES = """select name, array_agg(distinct definition order by definition)
    from soma.indexes join soma.tables t on t.id = table_id where not retired
    group by name order by name"""


def begin_snapshot(connection: Blocking) -> None:
    """Make a transaction that has just begun a snapshot without time limits. Raises SomaError."""
    connection.execute("set transaction isolation level repeatable read, read only")
    connection.execute(NO_TIME_LIMITS)
    connection.execute("set local idle_in_transaction_session_timeout = 0")
    ((installed,),) = connection.execute("select to_regclass('soma.meta') is not null")
    if not installed:
        raise SomaError("no Soma program has stored anything in this database")


class DatabaseSnapshot:
    """The header and the rows of a backup, read in the transaction of `connection`.

    `holders` returns the connections to the databases that together have a table's rows.
    """

    def __init__(
        self, connection: Blocking, key_file: Path | None, holders: Callable[[str], list[Blocking]]
    ) -> None:
        self._connection = connection
        self._holders = holders
        meta = read_meta(connection)
        if meta["format"] != str(FORMAT):
            raise SomaError(f"it has format {meta['format']}, and this version reads {FORMAT}")
        facts = json.loads(meta.get("facts", "{}"))
        self._consistency: dict[str, str] = facts.get("consistency", {})
        self._cipher = RecordCipher(key_file, meta.get("proof"))
        ((self._now,),) = connection.execute("select soma.now()")
        ids: dict[str, int] = dict(connection.execute("select * from soma.counters").fetchall())
        counters = sorted({*ids, *(cell + COUNTER for cell in self._consistency)})
        self._sources: dict[str, list[Source]] = {name: [] for name in counters}
        listing = "select name, log from soma.tables where name <> all(%s)"
        tables = connection.execute(listing, ([PLACEMENT, DECISIONS, RECEIPTS],)).fetchall()
        logs = {name for name, log in tables if log}
        for name, log in tables:
            for target, source in self._targets(name, partial(self._rows, name, log)):
                self._sources.setdefault(target, []).append(source)
        ((has_indexes,),) = connection.execute("select to_regclass('soma.indexes') is not null")
        self.header = {
            **facts,
            "program": meta["program"],
            "node": "",
            "time": self._now,
            "revision": 0,
            "digests": {},
            "counters": counters,
            "proof": meta.get("proof"),
            "tables": [[name, name in logs, False, False] for name in sorted(self._sources)],
            "indexes": dict(connection.execute(_INDEXES).fetchall()) if has_indexes else {},
            "ids": ids,
            "ticks": {},  # the `#ticks` tables have them all
            "stale": False,
        }

    def audit(self, by: str) -> None:
        """Name the reader in the database server's log, because no node takes part."""
        self._connection.execute("select set_config('soma.operator', %s, true)", (by,))
        self._connection.execute(
            "do $$ begin raise log 'audit: backup or export by % as %',"
            " current_setting('soma.operator'), session_user; end $$"
        )

    def _targets(self, name: str, rows: Source) -> Iterator[tuple[str, Source]]:
        """Yield the tables of an embedded node that a table's rows belong in."""
        if name == ANSWERS and STRONG not in self._consistency.values():
            yield LOCAL_RESPONSES, rows
        elif name.endswith(HISTORY):  # an eventual cluster replicates only buckets
            yield name.removesuffix(HISTORY) + BUCKETS, lambda: self._buckets(rows())
        elif name.endswith(TICKS):  # whether consensus will run the timers is unknown
            yield name, rows
            yield due_table(name.removesuffix(TICKS)), lambda: filter(None, map(due_row, rows()))
        elif name.endswith(RUNS) and self._shares_due_table(cell := name.removesuffix(RUNS)):
            yield name, lambda: (row for row in rows() if row.kind == SEALED)
            yield due_table(cell), lambda: (row for row in rows() if row.kind != SEALED)
        else:
            yield name, rows

    def _shares_due_table(self, cell: str) -> bool:
        """Return whether an embedded node keeps a cell's unencrypted runs among its due times."""
        if self._consistency.get(cell, STRONG) == STRONG:
            return False
        return any(map(due_row, list(self._rows(cell + TICKS, False))))

    def _buckets(self, rows: Iterable[StoredRow]) -> Iterator[StoredRow]:
        histories = ((row.key, row.value.decode()) for row in rows)
        for key, text in buckets_of_rows(histories, self._now):
            yield StoredRow(key, "string", text.encode())

    def _rows(self, name: str, log: bool) -> Iterator[StoredRow]:
        for connection in self._holders(name):
            found = connection.execute("select id from soma.tables where name = %s", (name,))
            for (table,) in found.fetchall():
                yield from self._rows_in(connection, name, table, log)

    def _rows_in(
        self, connection: Blocking, name: str, table: int, log: bool
    ) -> Iterator[StoredRow]:
        """Yield a table's unexpired rows. A restored node evicts them in this order."""
        ranked = f"select from soma.rows where table_id = {table} and rank is not null limit 1"
        order = "uses, rank" if not log and connection.execute(ranked).rowcount else "key"
        with connection.cursor().copy(
            "copy (select key, kind, value, written, expires from soma.rows "
            f"where table_id = {table} and expires not between 1 and {self._now} order by {order}) "
            "to stdout binary"
        ) as copy:
            copy.set_types(("bytea", "text", "bytea", "int8", "int8"))
            for key, *fields in copy.rows():
                row = StoredRow(int.from_bytes(key) if log else key.decode(), *fields)
                is_record = log and row.kind == SEALED
                yield self._cipher.rebind(name, row, "", row.key) if is_record else row

    def lines(self) -> Iterator[list[Any]]:
        """Yield the rows as the lines of the file. Raises SomaError."""
        for number, name in enumerate(sorted(self._sources)):
            for source in self._sources[name]:
                for key, kind, stored, written, expires in source():
                    is_text = kind not in (SEALED, BINARY)
                    value = stored.decode() if is_text else [b64encode(stored).decode()]
                    yield [number, key, value, kind, written, expires, ""]

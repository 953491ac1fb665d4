"""Loads a backup into an unused database, with COPY and in one transaction.

The format is in `core/backends/backup_file.py`.
"""

import json
import random
from base64 import b64decode
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import contextmanager
from itertools import groupby
from pathlib import Path
from typing import Any, Protocol

from ....core.backends.history.conversion import rows_of_bucket
from ....core.backends.history.history_rows import HISTORY
from ....core.backends.history.write_buffer import BUCKETS
from ....core.backends.placement import ANSWERS, COMMITS, LOCAL_EDITS
from ....core.backends.program_facts import FACTS
from ....core.backends.sqlite.encryption import SEALED
from ....core.base import limits
from ....core.base.log_escaping import printable
from ....core.base.timer_ticks import DUE, RUNS, TICKS
from ....core.errors import SomaError
from ....core.node.database_url import DatabaseUrl
from ....core.protocols.id_ranges import first_id_after_restore, is_frontier_id
from ....core.storage.rows import Key
from ....core.txn.outbox.job_outbox import ATTEMPTS, OWN_ATTEMPTS
from ..connections.connection import NO_TIME_LIMITS, Blocking, connect
from ..layout.index_schema import MAINTAINED
from ..layout.meta import write_meta
from ..layout.schema import VISIBLE
from .catalog import install_schema
from .conversion import COUNTER, LOCAL_RESPONSES, SERVED, RecordCipher, StoredRow, served_row

_NODE_TABLES = (ATTEMPTS, OWN_ATTEMPTS, COMMITS, "#intent", "#news", "#own_schema")
"""The tables that describe only the nodes that wrote the backup."""
_DAY_MS = 86_400_000

_COLUMNS = "table_id, version, key, kind, value, written, expires"
_TYPES = ("int4", "int8", "bytea", "text", "bytea", "int8", "int8")
_STAGING = f"""
create unlogged table soma.staged as select {_COLUMNS} from soma.rows with no data;
alter table soma.staged add position bigint generated always as identity
"""
"""A temporary table would need the privilege TEMP. This one is dropped before the commit."""
_NUMBERED = """select table_id, version, int8send(row_number() over (order by key)),
    kind, value, written, expires from soma.staged"""
_JOINED = """select table_id, min(version), key, 'string', string_agg(value, '' order by position),
    max(written), case when min(expires) > 0 then max(expires) else 0 end
    from soma.staged group by table_id, key"""
_NEWEST = f"select distinct on (key) {_COLUMNS} from soma.staged order by key, expires desc"


class MoveSource(Protocol):
    """The stopped node of a planned move."""

    @property
    def last_ids(self) -> Mapping[str, int]:
        """The last id that the node has issued from each counter, also after the backup."""

    @property
    def id_gap(self) -> int:
        """The number of further ids that other nodes may have issued."""

    def store_secrets(self, connection: Blocking) -> None:
        """Make the node's sessions valid on a database."""


@contextmanager
def restoring(url: DatabaseUrl, header: Mapping[str, Any]) -> Iterator[Blocking]:
    """Hold an unused database in a transaction for the block. Raises SomaError."""
    with connect(url) as connection, connection.transaction():
        connection.execute(NO_TIME_LIMITS)
        connection.execute("set local idle_in_transaction_session_timeout = 0")
        _require_unused(connection, url)
        install_schema(connection, header["program"])
        connection.execute("lock table soma.tables")
        _require_unused(connection, url)  # a node or another restore may have been first
        connection.execute(f"select {MAINTAINED}")
        yield connection


def load_backup(
    connection: Blocking,
    header: Mapping[str, Any],
    lines: Iterable[list[Any]],
    key_file: Path | None,
    is_held: Callable[[str, Key], bool],
    source: MoveSource | None,
) -> Counter[str]:
    """Load the rows that a database holds, and count the omitted ones of each [local] slot."""
    loader = _Loader(connection, header, RecordCipher(key_file, header["proof"]), is_held)
    for number, own in groupby(lines, lambda line: line[0]):
        name, log, _, _ = header["tables"][number]
        loader.load(name, log, _live_rows(own))
    loader.finish(source)
    return loader.omitted


def _require_unused(connection: Blocking, url: DatabaseUrl) -> None:
    """Reject even an empty database of running nodes, which hold ids and assume their key."""
    ((installed,),) = connection.execute("select to_regclass('soma.tables') is not null")
    used = "select from soma.tables union all select from soma.counters limit 1"
    if installed and connection.execute(used).rowcount:
        raise SomaError(
            f"the database {url} is not empty: restore into a new one, before a node starts on it"
        )


def _live_rows(lines: Iterable[list[Any]]) -> Iterator[StoredRow]:
    for _, key, value, kind, written, expires, _ in lines:
        if value is not None:  # not a tombstone
            stored = value.encode() if isinstance(value, str) else b64decode(value[0])
            yield StoredRow(key, kind, stored, written, expires)


class _Loader:
    """Converts the tables of a backup to those of the database, and copies their rows."""

    def __init__(
        self,
        connection: Blocking,
        header: Mapping[str, Any],
        cipher: RecordCipher,
        is_held: Callable[[str, Key], bool],
    ) -> None:
        self._is_held = is_held
        self._connection = connection
        self._header = header
        self._cipher = cipher
        self._random = random.Random()
        self._highest: dict[str, int] = dict(header["ids"])
        self._timers: dict[str, dict[str, StoredRow]] = {}
        """The rows of each `#ticks` table, which may have two sources."""
        self._staged: tuple[int, str] | None = None
        """The id of the table whose rows are in `staged`, and the query that merges them."""
        self.omitted: Counter[str] = Counter()
        connection.execute(_STAGING)

    def load(self, name: str, log: bool, rows: Iterator[StoredRow]) -> None:
        """Load a table. Tables that are merged into one are adjacent in a backup."""
        slot = name.partition("#")[0]
        if slot in self._header.get("local", ()):
            self.omitted[slot] += sum(1 for _ in rows)
        elif name.endswith(COUNTER):
            used = [int(row.value) for row in rows]
            self._highest[name] = max([self._highest.get(name, 0), *used])
        elif name.endswith(TICKS):
            served = {row.key: row for row in rows if row.key.startswith(SERVED)}
            self._timers.setdefault(name, {}).update(served)
        elif name.endswith(DUE):
            cell = name.removesuffix(DUE)
            self._copy(cell + RUNS, self._runs_among(cell, rows))
        elif name.endswith(BUCKETS):
            self._copy(name.removesuffix(BUCKETS) + HISTORY, self._histories(rows), _JOINED)
        elif name.endswith(HISTORY):
            self._copy(name, rows, _JOINED)
        elif name in (ANSWERS, LOCAL_RESPONSES):
            self._copy(ANSWERS, rows, _NEWEST)
        elif log:
            self._copy(name, (self._record(name, row) for row in rows), _NUMBERED)
        elif name not in _NODE_TABLES and not name.endswith(LOCAL_EDITS):
            self._copy(name, rows)

    def _runs_among(self, cell: str, rows: Iterable[StoredRow]) -> Iterator[StoredRow]:
        """Note the due times in a `#due` table, and yield its other rows: the unfinished runs."""
        for row in rows:
            if (served := served_row(row, self._header["time"])) is None:
                yield row
            else:
                self._timers.setdefault(cell + TICKS, {})[served.key] = served

    def _histories(self, buckets: Iterable[StoredRow]) -> Iterator[StoredRow]:
        days = self._header.get("history_days")  # if unknown, the next transition sets the expiry
        for bucket in buckets:
            for entity, row, at in rows_of_bucket(bucket.value.decode()):
                expires = 0 if days is None else at + int(days * _DAY_MS)
                yield StoredRow(entity, "string", row.encode(), at, expires)

    def _record(self, table: str, row: StoredRow) -> StoredRow:
        return self._cipher.rebind(table, row, row.key, "") if row.kind == SEALED else row

    def _copy(self, name: str, rows: Iterable[StoredRow], merge: str = "") -> None:
        """Copy rows into a table. With `merge`, they are staged and pass through that query."""
        ((table,),) = self._connection.execute(
            "insert into soma.tables (name, log) values (%s, %s) "
            "on conflict (name) do update set log = excluded.log returning id",
            (name, merge == _NUMBERED),
        )
        if self._staged != (table, merge):
            self._merge_staged()
            self._staged = (table, merge) if merge else None
        statement = f"copy {'soma.staged' if merge else 'soma.rows'} ({_COLUMNS}) from stdin binary"
        with self._connection.cursor().copy(statement) as copy:
            copy.set_types(_TYPES)
            for row in (row for row in rows if self._is_held(name, row.key)):
                version = self._random.getrandbits(63) or 1
                copy.write_row((table, version, _stored_key(name, row.key), *row[1:]))

    def _merge_staged(self) -> None:
        if self._staged is None:
            return
        table, merge = self._staged
        count = self._connection.execute(f"insert into soma.rows ({_COLUMNS}) {merge}").rowcount
        self._connection.execute(
            "update soma.tables set last_record = %s where id = %s and log", (count, table)
        )
        self._connection.execute("truncate soma.staged")
        self._staged = None

    def finish(self, source: MoveSource | None) -> None:
        """Store the timers, row counts, ids and the facts that are needed for the next backup."""
        for name, served in self._timers.items():
            self._copy(name, served.values())
        self._merge_staged()
        self._connection.execute("drop table soma.staged")
        self._connection.execute(
            "insert into soma.counts select table_id, 0, count(*) from soma.rows "
            f"where {VISIBLE} group by table_id"
        )
        self._advance_ids(source)
        facts = {name: self._header[name] for name in FACTS if name in self._header}
        meta = {"facts": json.dumps(facts), "proof": self._header["proof"]}
        for name, value in meta.items():
            if value is not None:
                write_meta(self._connection, name, value)
        self._connection.execute("analyze soma.rows")

    def _advance_ids(self, source: MoveSource | None) -> None:
        """Skip all ids that may have been issued since the backup (design/replicas.md)."""
        ((now,),) = self._connection.execute("select soma.now()")
        listed = [name for name, *_ in self._header["tables"] if name.endswith(COUNTER)]
        for name in {*listed, *self._header.get("counters", ()), *self._highest}:
            highest = self._highest.get(name, 0)
            first = first_id_after_restore(now, highest, self._random)
            if source is not None and name in source.last_ids:
                last = max(highest, source.last_ids[name]) + source.id_gap
                if is_frontier_id(last):  # an id of a region says nothing about the others
                    first = last + 1
            self._connection.execute("insert into soma.counters values (%s, %s)", (name, first - 1))


def _stored_key(table: str, key: str | int) -> bytes:
    """Return bytes that sort as the key does. Raises SomaError if it is too long."""
    stored = key.to_bytes(8) if isinstance(key, int) else key.encode()
    if len(stored) > limits.POSTGRES_KEY_BYTES:
        raise SomaError(
            f"the key '{printable(str(key)[:60])}…' of '{table}' has {len(stored)} bytes, and on "
            f"PostgreSQL a key can have at most {limits.POSTGRES_KEY_BYTES}: delete it or move its "
            "value to a shorter key, and take another backup"
        )
    return stored

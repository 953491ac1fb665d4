"""Connections to the server: blocking ones for startup and tools, and a pool for the event loop.

psycopg's asynchronous API needs asyncio, so the pool drives its libpq layer with trio. All failures
become a `DatabaseError`, whose message never contains the password.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Iterator, Sequence
from contextlib import asynccontextmanager, contextmanager
from itertools import chain, repeat, takewhile
from struct import Struct, pack
from typing import Any, NamedTuple

import psycopg
import trio
from psycopg import pq
from psycopg.adapt import PyFormat, Transformer
from psycopg.conninfo import conninfo_to_dict
from psycopg.pq.abc import PGresult

from ...base import limits
from ...errors import STORAGE, UNAVAILABLE, SomaError
from .url import EXAMPLE, DatabaseUrl

Rows = list[tuple[Any, ...]]
Blocking = psycopg.Connection[tuple[Any, ...]]

_DEFAULTS = {
    "application_name": "soma",
    "client_encoding": "UTF8",
    "connect_timeout": "2",
    "target_session_attrs": "primary",
    "keepalives_idle": "5",
    "keepalives_interval": "1",
    "tcp_user_timeout": "10000",
}
"""Connection parameters that apply unless the URL has its own."""

_DATA_ERRORS = ("22", "23", "54", "XX")
"""The SQLSTATE classes that a retry of the same statement would meet again."""
_HINTS = {
    "25006": "point the URL at the primary, and make the database writable",
    "42501": "the role needs CREATE on the database, or must own the schemas soma and soma_views",
    "53300": "raise max_connections, or put PgBouncer in front of the database",
}

REPLACED = "SM001"
"""The SQLSTATE of `soma.require_instance`."""
_NO_SCHEMA = ("3F000", "42883", "42P01")
"""The SQLSTATEs of a missing schema, function and table."""
_RESTART = (
    "it was restored or replaced after this node started; restart the node to use it, or point "
    "the URL back at the original"
)

GUARD = "/* guard */ true"
"""A condition that stands for the pool's guard. It saves a frequent query the extra statement."""
_UTILITIES = ("begin", "set ", "commit", "rollback", "prepare ")
_BOOL, _BYTEA, _BIGINT, _INT, _TEXT = 16, 17, 20, 23, 25
_HEADER, _LENGTH = Struct(">5i"), Struct(">i")
_NULL = _LENGTH.pack(-1)


class Array(bytes):
    """An array in PostgreSQL's binary format. The statement must determine its type.

    psycopg inspects each list for its type and shape, which takes longer than packing a small
    batch.
    """


def _array(oid: int, count: int, items: bytes) -> Array:
    return Array(_HEADER.pack(1, 1, oid, count, 1) + items)


def _fixed(oid: int, code: str, size: int, values: Sequence[int]) -> Array:
    items = chain.from_iterable(zip(repeat(size), values))
    return _array(oid, len(values), pack(">" + f"i{code}" * len(values), *items))


def bools(values: Sequence[bool]) -> Array:
    return _fixed(_BOOL, "?", 1, values)


def ints(values: Sequence[int]) -> Array:
    return _fixed(_INT, "i", 4, values)


def bigints(values: Sequence[int]) -> Array:
    return _fixed(_BIGINT, "q", 8, values)


def byteas(values: Sequence[bytes | None], oid: int = _BYTEA) -> Array:
    items = [_NULL if one is None else _LENGTH.pack(len(one)) + one for one in values]
    return _array(oid, len(values), b"".join(items))


def texts(values: Sequence[str | None]) -> Array:
    return byteas([None if one is None else one.encode() for one in values], _TEXT)


class DatabaseError(SomaError):
    """A statement failed. If the server `rejected` it, its transaction has certainly not committed.

    `state` is the SQLSTATE, if there is one.
    """

    def __init__(self, url: DatabaseUrl, reason: str, state: str = "", rejected: bool = False):
        reason = " ".join(reason.split()) + (f" ({_HINTS[state]})" if state in _HINTS else "")
        if state.startswith(_DATA_ERRORS):
            super().__init__(f"the database {url} rejected the data: {reason}", STORAGE)
        else:
            super().__init__(f"the database {url} is unavailable: {reason}", UNAVAILABLE)
        self.state = state
        self.rejected = rejected


class Statement(NamedTuple):
    """SQL with the parameters $1, $2 and so on."""

    sql: str
    params: Sequence[Any] = ()


BEGIN = Statement("begin isolation level read committed")
"""Each statement after a lock must see the latest data, whatever the server's default is."""
BEGIN_SNAPSHOT = Statement("begin isolation level repeatable read read only")
COMMIT = Statement("commit")
BY_INDEX = Statement(
    "select set_config(name, 'off', true) "
    "from unnest(array['enable_seqscan', 'enable_bitmapscan', 'jit']) name"
)


def _url_problem(url: DatabaseUrl) -> str:
    known = {"ssl", *(option.keyword.decode() for option in pq.Conninfo.get_defaults())}
    # After an unescaped ? or &, the rest of a password would look like a parameter.
    for parameter in takewhile(lambda one: "password=" not in one, url.parameters):
        name = parameter.partition("=")[0]
        if name not in known and name.isidentifier() and "@" not in "".join(url.parameters):
            return f"libpq has no parameter '{name}'; remove it"
    return f"it must look like {EXAMPLE}"


def _open(url: DatabaseUrl) -> Blocking:
    try:
        given = conninfo_to_dict(url.secret)
    except psycopg.Error:  # its message quotes the URL
        raise SomaError(f"the database URL is not valid: {_url_problem(url)}") from None
    defaults: dict[str, Any] = {k: v for k, v in _DEFAULTS.items() if k not in given}
    try:
        return psycopg.connect(url.secret, autocommit=True, prepare_threshold=None, **defaults)
    except psycopg.Error as error:
        # With several hosts, the first line is only about the last, and a list of all follows.
        lines = str(error).split("\n")
        attempts = [line[2:] for line in lines if line.startswith("- ")] or lines[:1]
        reason = "; ".join(line.rpartition("connection failed: ")[2] for line in attempts)
        state = "53300" if "too many" in reason or "connection slots" in reason else ""
        raise DatabaseError(url, reason, state, rejected=True) from None


@contextmanager
def connect(url: DatabaseUrl) -> Iterator[Blocking]:
    """Open a blocking connection in autocommit mode. Errors in the block become SomaError."""
    connection = _open(url)
    connection.isolation_level = psycopg.IsolationLevel.READ_COMMITTED
    try:
        yield connection
    except psycopg.Error as error:
        reason = error.diag.message_primary or str(error)
        raise DatabaseError(url, reason, error.sqlstate or "") from None
    finally:
        connection.close()


class Connection:
    """A connection for one task at a time. It closes itself after any failure or cancellation."""

    def __init__(self, url: DatabaseUrl, opened: Blocking, guard: str) -> None:
        self._guard = guard
        self._url = url
        self._opened = opened
        self._pg = opened.pgconn
        self._pg.enter_pipeline_mode()
        self._adapter = Transformer(opened)

    @property
    def in_transaction(self) -> bool:
        return self._pg.transaction_status == pq.TransactionStatus.INTRANS

    def is_alive(self) -> bool:
        """Return whether an idle connection is still open, as far as that shows without I/O."""
        try:
            self._pg.consume_input()  # a server that shuts down sends a message first
            self._pg.consume_input()
        except psycopg.Error:
            return False
        return True

    def close(self) -> None:
        self._opened.close()

    async def run(
        self, *statements: Statement, seconds: float = limits.POSTGRES_SECONDS
    ) -> list[Rows]:
        """Run statements in one round trip, and return their rows. Raises DatabaseError."""
        guarded, added = self._guarded(statements)
        try:
            with trio.fail_after(seconds):
                await self._send(guarded)
                return [
                    self._rows(one) for n, one in enumerate(await self._receive()) if n != added
                ]
        except BaseException as error:
            self.close()
            if isinstance(error, trio.TooSlowError):
                raise DatabaseError(self._url, f"no response within {seconds:.0f} s") from None
            if isinstance(error, psycopg.Error | OSError):
                raise DatabaseError(self._url, "the connection was lost") from None
            raise

    def _guarded(self, statements: Sequence[Statement]) -> tuple[list[Statement], int | None]:
        """Return the statements with the guard, and its position if it is one of its own.

        Checking once per connection would not do: a pooler can switch servers, and a schema can be
        restored in place. The guard goes with the first query, so it takes no snapshot early.
        """
        guarded = list(statements)
        for number, (sql, params) in enumerate(statements if self._guard else ()):
            if GUARD in sql:
                guarded[number] = Statement(sql.replace(GUARD, self._guard), params)
                break
            if not sql.startswith(_UTILITIES):
                guarded.insert(number, Statement(f"select {self._guard}"))
                return guarded, number
        return guarded, None

    async def _send(self, statements: Sequence[Statement]) -> None:
        pg = self._pg
        for sql, params in statements:
            types, values = zip(*map(self._dump, params), strict=True) if params else ((), ())
            formats = [pq.Format.BINARY] * len(values)
            pg.send_query_params(sql.encode(), list(values), types, formats, pq.Format.BINARY)
        pg.pipeline_sync()
        while pg.flush():
            await trio.lowlevel.wait_writable(pg.socket)

    def _dump(self, value: Any) -> tuple[int, Any]:
        """Return a parameter's type, or 0 to let the server infer it, and its binary form."""
        if value is None or type(value) is Array:
            return 0, value and bytes(value)
        dumper = self._adapter.get_dumper(value, PyFormat.BINARY)
        return dumper.oid, dumper.dump(value)

    async def _receive(self) -> list[PGresult]:
        pg = self._pg
        results: list[PGresult] = []
        while True:
            while pg.is_busy():
                await trio.lowlevel.wait_readable(pg.socket)
                pg.consume_input()
            result = pg.get_result()
            if result is None:  # the end of a statement
                if pg.status == pq.ConnStatus.BAD:
                    raise psycopg.OperationalError
            elif result.status == pq.ExecStatus.PIPELINE_SYNC:
                return results
            elif result.status == pq.ExecStatus.FATAL_ERROR:
                raise self._error(result)
            else:
                results.append(result)

    def _error(self, result: PGresult) -> DatabaseError:
        def field(name: pq.DiagnosticField) -> str:
            return (result.error_field(name) or b"").decode(errors="replace")

        reason = field(pq.DiagnosticField.MESSAGE_PRIMARY) or "the connection was lost"
        state = field(pq.DiagnosticField.SQLSTATE)
        # A pooler reports the loss of its own connection as an error of class 08.
        rejected = field(pq.DiagnosticField.SEVERITY_NONLOCALIZED) == "ERROR" and state[:2] != "08"
        if self._guard and state in (REPLACED, *_NO_SCHEMA):
            reason = _RESTART if state == REPLACED else f"{_RESTART} ({reason})"
            state = REPLACED
        return DatabaseError(self._url, reason, state, rejected)

    def _rows(self, result: PGresult) -> Rows:
        if not result.ntuples:
            return []
        self._adapter.set_pgresult(result, format=pq.Format.BINARY)
        return self._adapter.load_rows(0, result.ntuples, tuple)


class Pool:
    """Up to `size` connections, which are opened when they are needed.

    `guard` is an SQL condition that raises an error in any database but the expected one.
    """

    def __init__(self, url: DatabaseUrl, size: int) -> None:
        self.url = url
        self.guard = ""
        self._free = trio.Semaphore(size)
        self._idle: list[Connection] = []
        self._is_closed = False

    @asynccontextmanager
    async def connection(self) -> AsyncIterator[Connection]:
        """Borrow a connection. A transaction that the block leaves open is rolled back."""
        try:
            self._free.acquire_nowait()
        except trio.WouldBlock:
            await self._free.acquire()
        try:
            connection = self._reuse() or await self._connect()
            try:
                yield connection
            finally:
                if connection.in_transaction or self._is_closed:
                    connection.close()
                else:
                    self._idle.append(connection)
        finally:
            self._free.release()

    def _reuse(self) -> Connection | None:
        while self._idle:
            if (connection := self._idle.pop()).is_alive():
                return connection
            connection.close()
        return None

    async def _connect(self) -> Connection:
        opened = await trio.to_thread.run_sync(_open, self.url)  # name resolution blocks
        return Connection(self.url, opened, self.guard)

    async def run(
        self, *statements: Statement, seconds: float = limits.POSTGRES_SECONDS
    ) -> list[Rows]:
        """See `Connection.run`."""
        async with self.connection() as connection:
            try:
                return await connection.run(*statements, seconds=seconds)
            except DatabaseError as error:
                if not error.rejected:  # the idle ones lead to the same server
                    self._close_idle()
                raise

    async def execute(self, sql: str, *params: Any) -> Rows:
        """Run one statement as a transaction, and return its rows. Raises DatabaseError."""
        return (await self.run(BEGIN, Statement(sql, params), COMMIT))[1]

    def close(self) -> None:
        """Close the idle connections now, and all others when they are returned."""
        self._is_closed = True
        self._close_idle()

    def _close_idle(self) -> None:
        while self._idle:
            self._idle.pop().close()

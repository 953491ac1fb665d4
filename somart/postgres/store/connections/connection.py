"""Connections to the server: blocking ones for startup and tools, and a pool for the event loop.

psycopg's asynchronous API needs asyncio, so the pool drives its libpq layer with trio. All failures
become a `DatabaseError`, whose message never contains the password.
"""

import os
import threading
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator, Sequence
from contextlib import asynccontextmanager, closing, contextmanager, nullcontext, suppress
from functools import partial
from io import BytesIO
from itertools import chain, takewhile
from struct import Struct, pack
from typing import Any, NamedTuple, cast

import psycopg
import trio
from psycopg import pq
from psycopg.adapt import PyFormat, Transformer
from psycopg.conninfo import conninfo_to_dict, make_conninfo
from psycopg.pq.abc import PGresult

from ....core.base import limits
from ....core.base.worker_threads import Work, in_thread
from ....core.errors import STORAGE, UNAVAILABLE, SomaError
from ....core.node.database_url import EXAMPLE, DatabaseUrl
from .connection_limit import ConnectionLimit, Use
from .refusals import Refusal, diagnose

Rows = list[tuple[Any, ...]]
Blocking = psycopg.Connection[tuple[Any, ...]]

_DEFAULTS = {
    "application_name": "soma",
    "connect_timeout": "2",
    "target_session_attrs": "primary",
    "keepalives_idle": "5",
    "keepalives_interval": "1",
    "tcp_user_timeout": "10000",
}
"""Connection parameters that apply unless the URL, a service file or the environment sets them."""

_DATA_ERRORS = ("22", "23", "54", "XX")
"""The SQLSTATE classes that a retry of the same statement would meet again."""
CANCELED = "57014"
LOCK_TIMEOUT = "55P03"
_TOO_MANY_CONNECTIONS = "53300"
_WRITE_OUTAGES = ("25006", "53100", LOCK_TIMEOUT, CANCELED, "58030")
"""Read-only, disk full, two timeouts and an I/O error: all nodes meet them alike."""
_HINTS = {
    "25006": "point the URL at the primary, and make the database writable",
    "42501": "the role needs CREATE on the database, or must own the schemas soma and soma_views",
    _TOO_MANY_CONNECTIONS: (
        "if it is full, raise max_connections, lower --database-connections, or use PgBouncer with "
        "a sufficient max_client_conn"
    ),
}

_LOCK_HOLDERS = """select distinct unnest(pg_blocking_pids(pid)) from pg_stat_activity
where datname = current_database() and usename = current_user and wait_event_type = 'Lock'"""
NO_TIME_LIMITS = """select set_config(name, '0', true) from pg_settings
where name in ('statement_timeout', 'transaction_timeout')"""
"""Lets a transaction take as long as it needs. The second setting is new in PostgreSQL 17."""

_NOT_SERIALIZABLE = "40001"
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
_COMMITS = ("commit", "rollback", "prepare ")
_UTILITIES = ("begin", "set ", *_COMMITS)
_BOOL, _BYTEA, _BIGINT, _INT, _TEXT = 16, 17, 20, 23, 25
_HEADER, _LENGTH = Struct(">5i"), Struct(">i")
_NULL = _LENGTH.pack(-1)


class Array(NamedTuple):
    """An array in PostgreSQL's binary format. The statement must determine its type.

    psycopg inspects each list for its type and shape, which takes longer than packing a small
    batch.
    """

    packed: bytes


def _fixed(oid: int, code: str, size: int, values: Sequence[int]) -> Array:
    items = [size] * (2 * len(values))
    items[1::2] = values
    return Array(pack(">5i" + f"i{code}" * len(values), 1, 1, oid, len(values), 1, *items))


def bools(values: Sequence[bool]) -> Array:
    return _fixed(_BOOL, "?", 1, values)


def ints(values: Sequence[int]) -> Array:
    return _fixed(_INT, "i", 4, values)


def bigints(values: Sequence[int]) -> Array:
    return _fixed(_BIGINT, "q", 8, values)


def byteas(values: Sequence[bytes | None], oid: int = _BYTEA) -> Array:
    buffer = BytesIO()  # `join` needs all parts at once, and 80 more bytes for each
    buffer.write(_HEADER.pack(1, 1, oid, len(values), 1))
    lengths: Iterator[bytes]
    if None in values:
        lengths = (_NULL if value is None else _LENGTH.pack(len(value)) for value in values)
    else:  # A commit sends hundreds of index entries, which this packs without a loop in Python.
        lengths = map(_LENGTH.pack, map(len, cast("Sequence[bytes]", values)))
    buffer.writelines(filter(None, chain.from_iterable(zip(lengths, values, strict=True))))
    return Array(buffer.getvalue())


def texts(values: Sequence[str | None]) -> Array:
    return byteas([None if one is None else one.encode() for one in values], _TEXT)


class DatabaseError(SomaError):
    """A statement failed. If the server `rejected` it, its transaction has certainly not committed.

    `state` is the SQLSTATE, if there is one. A failure that `is_shared` is not this node's own.
    """

    def __init__(self, url: DatabaseUrl, reason: str, state: str = "", rejected: bool = False):
        reason = " ".join(reason.split()) + (f" ({_HINTS[state]})" if state in _HINTS else "")
        if state.startswith(_DATA_ERRORS):
            super().__init__(f"the database {url} rejected the data: {reason}", STORAGE)
        else:
            super().__init__(f"the database {url} is unavailable: {reason}", UNAVAILABLE)
        self.state = state
        self.rejected = rejected
        self.is_shared = state in _WRITE_OUTAGES or not rejected


class ConnectionFailure(DatabaseError):
    """No connection could be opened."""

    def __init__(self, url: DatabaseUrl, reason: str, is_timeout: bool) -> None:
        super().__init__(url, reason, rejected=True)
        self._url = url
        self._reason = reason
        self.is_timeout = is_timeout

    def diagnose(self) -> Refusal:
        """Return the cause. This blocks for another attempt to connect."""
        return diagnose(_parameters(self._url))

    def as_full(self) -> DatabaseError:
        """Return the error for a server that has kept refusing, with the likely remedy."""
        return DatabaseError(self._url, self._reason, _TOO_MANY_CONNECTIONS, rejected=True)


class Statement(NamedTuple):
    """SQL with the parameters $1, $2 and so on."""

    sql: str
    params: Sequence[Any] = ()


class _Committing(Statement):
    """A statement that writes outside a transaction block, and so commits."""


class Prepare(Statement):
    """Prepares a query that includes the guard. `params` are its name and its parameters' OIDs."""


class Execute(Statement):
    """Runs the prepared statement that `sql` names, with parameters in their binary form."""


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


def _configured(url: DatabaseUrl) -> dict[str, str]:
    """Return the `_DEFAULTS`, overridden by all the sources that libpq reads."""
    # libpq resolves the sources, and then stops at the invalid mode before it connects.
    attempt = pq.PGconn.connect_start(make_conninfo(url.secret, sslmode="?").encode())
    chosen = {
        option.keyword.decode(): option.val.decode()
        for option in attempt.info
        if option.val
        and (option.val != option.compiled or (option.envvar or b"").decode() in os.environ)
    }
    attempt.finish()
    return {name: chosen.get(name, value) for name, value in _DEFAULTS.items()}


def _parameters(url: DatabaseUrl) -> dict[str, Any]:
    try:
        given = conninfo_to_dict(url.secret)
    except psycopg.Error:  # its message quotes the URL
        raise SomaError(f"the database URL is not valid: {_url_problem(url)}") from None
    return {**_configured(url), **given, "client_encoding": "UTF8"}


def _open(url: DatabaseUrl) -> Blocking:
    try:
        opened = psycopg.connect(autocommit=True, prepare_threshold=None, **_parameters(url))
        # The literals in all statements rely on this. PgBouncer keeps it for each client.
        if opened.info.parameter_status("standard_conforming_strings") == "off":
            opened.execute("set standard_conforming_strings = on")
        return opened
    except psycopg.Error as error:
        # With several hosts, the first line is only about the last, and a list of all follows.
        lines = str(error).split("\n")
        attempts = [line[2:] for line in lines if line.startswith("- ")] or lines[:1]
        reason = "; ".join(line.rpartition("connection failed: ")[2] for line in attempts)
        is_timeout = isinstance(error, psycopg.errors.ConnectionTimeout)
        raise ConnectionFailure(url, reason, is_timeout) from None


def _open_patiently(url: DatabaseUrl, notify: Callable[[str], None] | None) -> Blocking:
    """Like `_open`, but wait for a full server and, with `notify`, for one that is not ready."""
    awaited = (Refusal.FULL, Refusal.NOT_READY) if notify else (Refusal.FULL,)
    patience = limits.POSTGRES_START_SECONDS if notify else limits.POSTGRES_FULL_SECONDS
    deadline = time.monotonic() + patience
    pause = limits.POSTGRES_RETRY_SECONDS
    reported = ""
    while True:
        try:
            return _with_server(url, _open(url), notify) if notify else _open(url)
        except ConnectionFailure as error:
            refusal = error.diagnose()
            if refusal not in awaited or time.monotonic() > deadline:
                raise error.as_full() if refusal is Refusal.FULL else error from None
            if notify and error.message != reported:
                reported = error.message
                notify(f"waiting for up to {patience:.0f} s, because {reported}")
        time.sleep(pause)
        pause = min(2 * pause, limits.POSTGRES_LONGEST_RETRY_SECONDS)


class _NoServer(ConnectionFailure):
    """A pooler has accepted the login, but cannot reach its server."""

    def diagnose(self) -> Refusal:
        return Refusal.NOT_READY


def _with_server(url: DatabaseUrl, connection: Blocking, notify: Callable[[str], None]) -> Blocking:
    """Return a new connection once it has executed a statement, which a login does not show."""
    message = f"waiting for the database {url}, for which its pooler has no connection"
    watchdog = threading.Timer(limits.START_HOLD_SECONDS, notify, (message,))
    watchdog.start()
    try:
        connection.execute("select 1")
    except psycopg.OperationalError as error:
        connection.close()
        raise _NoServer(url, str(error).partition("\n")[0], is_timeout=False) from None
    finally:
        watchdog.cancel()
    return connection


def _report_delay(url: DatabaseUrl, notify: Callable[[str], None]) -> None:
    """Log which sessions hold up a start, if the server shows that."""
    holders = ""
    with suppress(SomaError, psycopg.Error), closing(_open(url)) as observer:
        holders = ", ".join(str(process) for (process,) in observer.execute(_LOCK_HOLDERS))
    if holders:
        notify(f"waiting for a lock in the database {url}, held by the server's process {holders}")
    else:
        notify(f"waiting for the database {url}, which is slow or is blocked by a lock")


@contextmanager
def connect(
    url: DatabaseUrl,
    notify: Callable[[str], None] | None = None,
    heir: Pool | None = None,
) -> Iterator[Blocking]:
    """Open a blocking connection in autocommit mode. Errors in the block become SomaError.

    A starting node passes `notify`. It then waits for a server that is not ready, and is told why
    it waits. The `heir` keeps the connection afterwards, since a full server may grant no other.
    """
    connection = _open_patiently(url, notify)
    connection.isolation_level = psycopg.IsolationLevel.READ_COMMITTED
    watchdog = threading.Timer(limits.START_HOLD_SECONDS, _report_delay, (url, notify))
    if notify:
        watchdog.start()
    is_inherited = False
    try:
        yield connection
        if heir is not None:
            heir.group.idle.append(Connection(url, connection, heir.guard, heir.group))
            is_inherited = True
    except psycopg.Error as error:
        reason = error.diag.message_primary or str(error)
        raise DatabaseError(url, reason, error.sqlstate or "") from None
    finally:
        watchdog.cancel()
        if not is_inherited:
            connection.close()


async def _wait_readable_or_writable(socket: int) -> None:
    async def wait(until_ready: Callable[[int], Awaitable[None]]) -> None:
        with suppress(OSError):  # libpq reports a broken socket
            await until_ready(socket)
        waits.cancel_scope.cancel()

    async with trio.open_nursery() as waits:
        waits.start_soon(wait, trio.lowlevel.wait_readable)
        waits.start_soon(wait, trio.lowlevel.wait_writable)


class ConnectionGroup:
    """The open connections of a node to one database, which all its pools share.

    After a failover behind a proxy, they all stay open and carry nothing. So once one is silent,
    the others are abandoned instead of each waiting for its own timeout.
    """

    def __init__(self, most: int) -> None:
        self.limit = ConnectionLimit(most)
        self.members: set[Connection] = set()
        self.idle: list[Connection] = []
        """The connections that are not borrowed. The last one was used most recently."""

    def take_idle(self, is_for_statements: bool, use: Use) -> Connection | None:
        """Return a connection for a borrower that has been admitted, or None if it should open one.

        A connection with the other kind of settings is the last resort, as it has to change them.
        """
        while self.idle:
            may_open = self.limit.borrowed + len(self.idle) <= self.limit.allowed
            # The server may refuse another connection, so brief uses must keep an open one.
            is_last = use is not Use.BRIEF and len(self.members) <= self.limit.borrowed_for_long
            suitable = [idle for idle in self.idle if idle.is_for_statements == is_for_statements]
            if may_open and (is_last or not suitable):
                return None
            connection = (suitable or self.idle)[-1]
            self.idle.remove(connection)
            if connection.is_alive():
                return connection
            connection.close()
        return None

    async def adapt(self) -> None:
        """Close unused connections, and try for more after a refusal, until cancelled."""
        while True:
            await trio.sleep(limits.POSTGRES_REFRESH_SECONDS)
            # One of each kind stays, or a quiet service would connect for most of its requests.
            latest = {connection.is_for_statements: connection for connection in self.idle}
            cutoff = trio.current_time() - limits.POSTGRES_IDLE_SECONDS
            for connection in set(self.idle).difference(latest.values()):
                if connection.idle_since < cutoff:
                    self.idle.remove(connection)
                    connection.close()
            self.limit.allow(self.limit.allowed + 1)

    def close_idle(self, keep: int = 0) -> None:
        """Close the idle connections, except for the `keep` that were used last."""
        while len(self.idle) > keep:
            self.idle.pop(0).close()

    def abandon(self) -> None:
        members, self.members = self.members, set()
        for connection in members:
            connection.hurry()


class Connection:
    """A connection for one task at a time.

    After a lock timeout it rolls back. After any other failure or cancellation it closes itself.
    """

    def __init__(
        self, url: DatabaseUrl, opened: Blocking, guard: str, group: ConnectionGroup
    ) -> None:
        self._group, self._timeout = group, trio.CancelScope()
        group.members.add(self)
        self.guard = guard
        self._url = url
        self._opened = opened
        self._pg = opened.pgconn
        self._pg.enter_pipeline_mode()
        self._adapter = Transformer(opened)
        self.process_id = self._pg.backend_pid
        self.is_direct: bool | None = None
        """Whether no pooler is in between, once that is known."""
        self.prepared: set[str] = set()
        self.is_for_statements = False
        self.reset: Statement | None = None
        """Undoes the session settings for the statements of handlers, while it has them."""
        self.idle_since = 0.0

    @property
    def is_closed(self) -> bool:
        return self._opened.closed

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
        return self in self._group.members

    def hurry(self) -> None:
        """Give the running statement only a moment to end."""
        soon = trio.current_time() + limits.POSTGRES_CANCEL_SECONDS
        self._timeout.deadline = min(self._timeout.deadline, soon)

    def close(self) -> None:
        self._group.members.discard(self)
        self._opened.close()

    async def run(
        self, *statements: Statement, seconds: float = limits.POSTGRES_SECONDS
    ) -> list[Rows]:
        """Run statements in one round trip, and return their rows. Raises DatabaseError."""
        commits = any(
            isinstance(statement, _Committing) or statement.sql.startswith(_COMMITS)
            for statement in statements
        )
        guarded, added = self._guarded(statements)
        if commits and added == 1 and statements[0] is BEGIN:
            wait = max(1, round(1000 * (seconds - limits.POSTGRES_CANCEL_SECONDS)))
            guarded[1] = Statement(
                f"select set_config('lock_timeout', '{wait}', true), {self.guard}"
            )
        if self not in self._group.members:
            seconds = min(seconds, limits.POSTGRES_SECONDS)
        results = await self._exchange(guarded, seconds, commits)
        if isinstance(results, DatabaseError):
            raise results
        return [self._rows(result) for n, result in enumerate(results) if n != added]

    async def _exchange(
        self, statements: Sequence[Statement], seconds: float, commits: bool
    ) -> list[PGresult] | DatabaseError:
        """Return the results, or an error that leaves the connection usable. Raise any other."""
        began = trio.current_time()
        try:
            with trio.move_on_at(began + seconds) as self._timeout:
                await self._send(statements)
                results = await self._receive()
                for number, result in enumerate(results):
                    if result.status == pq.ExecStatus.FATAL_ERROR:
                        return await self._recover(self._error(result), statements[number:])
                return results
            waited = self._timeout.deadline - began
            is_canceled = await self._give_up(cancels=not commits)
            reason = f"no response within {waited:.0f} s"
            raise DatabaseError(self._url, reason, CANCELED if is_canceled else "")
        except BaseException as error:
            self.close()
            if isinstance(error, psycopg.Error | OSError):
                raise DatabaseError(self._url, "the connection was lost") from None
            raise

    async def _recover(self, error: DatabaseError, skipped: Sequence[Statement]) -> DatabaseError:
        """End the transaction after a lock timeout, and return that error."""
        if Prepare in map(type, skipped) or self.is_for_statements:
            raise error  # `prepared` or the settings would be wrong
        if self._pg.transaction_status != pq.TransactionStatus.IDLE:
            await self._send([Statement("rollback")])
            await self._receive()
        return error

    async def _give_up(self, cancels: bool) -> bool:
        """Cancel a statement that has timed out, which the server would otherwise keep running.

        A commit has a lock timeout instead. Cancelling its wait for a synchronous standby would
        show other nodes rows that a failover can still lose. Return whether the server has
        acknowledged a cancellation.
        """
        seconds = limits.POSTGRES_CANCEL_SECONDS
        with trio.move_on_after(seconds if cancels else seconds / 10) as silence:
            if cancels and psycopg.capabilities.has_cancel_safe():
                with suppress(psycopg.Error):
                    await in_thread(
                        Work.DATABASE, partial(self._opened.cancel_safe, timeout=seconds)
                    )
            await trio.lowlevel.wait_readable(self._pg.socket)
        if silence.cancelled_caught and self in self._group.members:
            self._group.abandon()
        return cancels and not silence.cancelled_caught

    def _guarded(self, statements: Sequence[Statement]) -> tuple[list[Statement], int | None]:
        """Return the statements with the guard, and its position if it is one of its own.

        Checking once per connection would not do: a pooler can switch servers, and a schema can be
        restored in place. The guard goes with the first query, so it takes no snapshot early.
        """
        guarded = list(statements)
        needs_guard = self.guard and Execute not in map(type, statements)
        for number, (sql, params) in enumerate(statements if needs_guard else ()):
            if GUARD in sql:
                guarded[number] = Statement(sql.replace(GUARD, self.guard), params)
                break
            if not sql.startswith(_UTILITIES):
                guarded.insert(number, Statement(f"select {self.guard}"))
                return guarded, number
        return guarded, None

    async def _send(self, statements: Sequence[Statement]) -> None:
        pg = self._pg
        for statement in statements:
            sql, params = statement.sql.encode(), statement.params
            formats = [pq.Format.BINARY] * len(params)
            if type(statement) is Execute:
                pg.send_query_prepared(sql, params, formats, pq.Format.BINARY)
            elif type(statement) is Prepare:
                pg.send_prepare(params[0].encode(), sql, params[1])
            else:
                types, values = zip(*map(self._dump, params), strict=True) if params else ((), ())
                pg.send_query_params(sql, list(values), types, formats, pq.Format.BINARY)
        pg.pipeline_sync()
        while pg.flush():
            # A server whose results are not read stops reading the rest of the pipeline.
            await _wait_readable_or_writable(pg.socket)
            pg.consume_input()

    def _dump(self, value: Any) -> tuple[int, Any]:
        """Return a parameter's type, or 0 to let the server infer it, and its binary form."""
        if value is None or type(value) is Array:
            return 0, None if value is None else value.packed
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
                if (error := self._error(result)).state != LOCK_TIMEOUT:
                    raise error
                results.append(result)
            else:
                results.append(result)

    def _error(self, result: PGresult) -> DatabaseError:
        def field(name: pq.DiagnosticField) -> str:
            return (result.error_field(name) or b"").decode(errors="replace")

        reason = field(pq.DiagnosticField.MESSAGE_PRIMARY) or "the connection was lost"
        state = field(pq.DiagnosticField.SQLSTATE)
        # A pooler reports the loss of its own connection as an error of class 08.
        rejected = field(pq.DiagnosticField.SEVERITY_NONLOCALIZED) == "ERROR" and state[:2] != "08"
        if self.guard and state in (REPLACED, *_NO_SCHEMA):
            reason = _RESTART if state == REPLACED else f"{_RESTART} ({reason})"
            state = REPLACED
        return DatabaseError(self._url, reason, state, rejected)

    def _rows(self, result: PGresult) -> Rows:
        if not result.ntuples:
            return []
        self._adapter.set_pgresult(result, format=pq.Format.BINARY)
        return self._adapter.load_rows(0, result.ntuples, tuple)


class Pool:
    """Lends up to `size` connections of a `group`, which are opened when they are needed.

    They count for `use`, unless a borrower names another. Only a pool that `is_for_statements` may
    leave session settings behind. `guard` is an SQL condition that raises an error in any database
    but the expected one.
    """

    def __init__(
        self,
        url: DatabaseUrl,
        size: int,
        group: ConnectionGroup | None = None,
        use: Use = Use.BRIEF,
        is_for_statements: bool = False,
    ) -> None:
        self.group = group or ConnectionGroup(size)
        self.url = url
        self.guard = ""
        self._use = use
        self._is_for_statements = is_for_statements
        self._free = trio.Semaphore(size) if size < self.group.limit.most else None
        self._is_closed = False

    @asynccontextmanager
    async def connection(self, use: Use | None = None) -> AsyncIterator[Connection]:
        """Borrow a connection. A transaction that the block leaves open is rolled back.

        Raises DatabaseError, also if none becomes free in time.
        """
        use = self._use if use is None else use
        async with self._free or nullcontext():
            connection = await self._borrow(use)
            try:
                if connection.is_for_statements != self._is_for_statements:
                    await self._convert(connection)
                yield connection
            finally:
                if connection.in_transaction or self._is_closed:
                    connection.close()
                elif not connection.is_closed:
                    connection.idle_since = trio.current_time()
                    self.group.idle.append(connection)
                self.group.limit.release(use)

    async def _borrow(self, use: Use) -> Connection:
        """Return a connection that counts against the limit from now on."""
        group, limit = self.group, self.group.limit
        began = trio.current_time()
        is_scan = use in (Use.GROWING, Use.SLOW)
        patience = limits.POSTGRES_SCAN_SECONDS if is_scan else limits.POSTGRES_SECONDS
        refusal: ConnectionFailure | None = None
        while await limit.acquire(use, began + patience):
            try:
                return group.take_idle(self._is_for_statements, use) or await self._connect()
            except BaseException as error:
                if not isinstance(error, ConnectionFailure):
                    limit.release(use)
                    raise
                refusal = error
            # While other connections are open, any refusal means that the server is full.
            if group.members:
                limit.allow(len(group.members))
            limit.release(use)
            if not group.members and not await self._wait_if_full(refusal, began):
                break
        reason = f"none of this node's {limit.allowed} connections became free in {patience:.0f} s"
        raise refusal.as_full() if refusal else DatabaseError(self.url, reason, rejected=True)

    async def _wait_if_full(self, refusal: ConnectionFailure, began: float) -> bool:
        """Return whether to try again without any connection. Raise `refusal` in an outage."""
        group = self.group
        cause = Refusal.NOT_READY
        if not refusal.is_timeout:  # a diagnosis would keep the caller waiting for as long again
            cause = await in_thread(Work.DATABASE, refusal.diagnose, abandon_on_cancel=True)
        if group.members:  # a concurrent attempt has succeeded
            return True
        if cause is not Refusal.FULL:
            group.limit.allow(group.limit.most)  # the dying connections may have lowered it
            raise refusal
        group.limit.allow(1)
        await trio.sleep(limits.POSTGRES_RETRY_SECONDS)
        return trio.current_time() < began + limits.POSTGRES_SECONDS

    async def _connect(self) -> Connection:
        opened = await in_thread(Work.DATABASE, _open, self.url)  # name resolution blocks
        group = self.group
        connection = Connection(self.url, opened, self.guard, group)
        # Another attempt may have been refused while this one was still under way.
        group.limit.allow(max(group.limit.allowed, len(group.members)))
        return connection

    async def _convert(self, connection: Connection) -> None:
        """Take over a connection that is new, or that the other kind of pool has used."""
        if connection.reset is not None:
            await connection.run(connection.reset)
        connection.reset = None
        connection.is_for_statements = self._is_for_statements

    async def run(
        self,
        *statements: Statement,
        seconds: float = limits.POSTGRES_SECONDS,
        use: Use | None = None,
    ) -> list[Rows]:
        """See `Connection.run`."""
        async with self.connection(use) as connection:
            try:
                return await connection.run(*statements, seconds=seconds)
            except DatabaseError as error:
                if not error.rejected and error.state != CANCELED:
                    self.group.close_idle()  # they lead to the same server
                raise

    async def execute(self, sql: str, *params: Any) -> Rows:
        """Run one statement as a transaction, and return its rows. Raises DatabaseError."""
        return (await self.run(BEGIN, Statement(sql, params), COMMIT))[1]

    async def execute_alone(self, query: str, *params: Any) -> Rows:
        """Like `execute` in one statement instead of four, for a query without a `where`.

        The query must limit its own waits for locks.
        """
        try:
            return (await self.run(_Committing(f"{query} where {GUARD}", params)))[0]
        except DatabaseError as error:
            if error.state != _NOT_SERIALIZABLE:  # the server has a stricter default isolation
                raise
        return await self.execute(query, *params)

    def close(self) -> None:
        """Close the idle connections now, and all others when they are returned."""
        self._is_closed = True
        self.group.close_idle()

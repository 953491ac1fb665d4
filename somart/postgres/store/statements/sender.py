"""Prepares statements, and sends those of concurrent calls in one round trip.

A statement's name is a digest of its text. So it means the same on every server connection, also
if a pooler shares that between nodes and versions.

The calls of a round trip are one transaction, and those with equal parameters share their result.
Without a pooler they also have one snapshot, so later calls do not fetch fences and flags again.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from hashlib import sha256
from typing import NamedTuple

import trio
from psycopg.sql import quote

from ....core.base import limits
from ....core.errors import SomaError
from ..connection import Connection, DatabaseError, Execute, Pool, Prepare, Statement
from ..fetcher import Batcher
from .facts import Facts
from .scopes import BIGINT, BYTEA, BYTEAS, Output

CONNECTIONS = 2
_MOST_PREPARED = 512
"""A connection with more statements is closed, which frees their plans on the server."""
_OIDS = {BYTEA: 17, BYTEAS: 1001, BIGINT: 20}
_NOT_TRACKED = ("26000", "42P05")
"""The SQLSTATEs of a missing and of a duplicate prepared statement."""
_SETTINGS = """select set_config(name, value, {}) from (values
    ('plan_cache_mode', 'force_generic_plan'), ('enable_seqscan', 'off'), ('jit', 'off'),
    ('enable_bitmapscan', 'off'), ('enable_memoize', 'off'), ('enable_material', 'off'),
    ('max_parallel_workers_per_gather', '0'), ('join_collapse_limit', '1')
) settings(name, value)"""
"""Each subquery is written for one index, and joins are in the order of their dependencies."""
_ONE_SNAPSHOT = "set default_transaction_isolation = 'repeatable read'"


class Prepared:
    """The query of an output. One more parameter, unless null, has it check the `guard`."""

    def __init__(self, output: Output, types: Sequence[str], guard: str) -> None:
        (column,), self.receive = output.columns, output.receive
        types, check = [*types, BYTEA], f"{guard or 'true'} and soma.require_primary() is not null"
        sql = f"select {column}\nwhere case when ${len(types)} is null then true else {check} end"
        declaration = f"({', '.join(types)}) as {sql}"
        self.name = f"soma_{sha256(declaration.encode()).hexdigest()[:32]}"
        self.by_protocol = Prepare(sql, (self.name, [_OIDS[name] for name in types]))
        block = f"""begin
            if not exists (select from pg_prepared_statements where name = '{self.name}') then
                execute {quote(f"prepare {self.name}{declaration}")};
            end if;
        end"""
        self.unless_known = Statement(f"do {quote(block)}")


class Forms(NamedTuple):
    """A statement with its `common` outputs, and for a snapshot in which those are known."""

    first: Prepared
    further: Prepared
    common: frozenset[tuple[str, ...]]


class Request(NamedTuple):
    forms: Forms
    parameters: list[bytes | None]
    seconds: float
    done: Callable[[Facts | SomaError], None]


class Sender:
    """Runs requests on the connections of its own pool."""

    def __init__(self, pool: Pool) -> None:
        self._pool = pool
        self._batcher = Batcher(self._process)
        self.submit = self._batcher.add
        self._is_tracked = True
        """False behind a pooler that ignores prepared statements, like PgBouncer before 1.21."""

    def start(self, nursery: trio.Nursery) -> None:
        for _ in range(CONNECTIONS):
            nursery.start_soon(self._batcher.run)

    async def _process(self, requests: list[Request]) -> None:
        groups = _equal_requests(requests)
        results: list[Facts | SomaError]
        try:  # the last request of a group has the latest time, by which more rows have expired
            results = [*await self._run_with_retry([group[-1] for group in groups])]
        except SomaError as error:
            results = [error] * len(groups)
        for group, result in zip(groups, results, strict=True):
            for request in group:
                request.done(result)

    async def _run_with_retry(self, requests: list[Request]) -> list[Facts]:
        began = trio.current_time()
        try:
            return await self._run(requests)
        except DatabaseError as error:
            if error.state in _NOT_TRACKED:
                self._is_tracked = False
            elif error.rejected or trio.current_time() - began > limits.POSTGRES_SECONDS / 2:
                raise
        return await self._run(requests)

    async def _run(self, requests: list[Request]) -> list[Facts]:
        async with self._pool.connection() as connection:
            has_one_snapshot = await _configure(connection)
            statements = _statements(requests, has_one_snapshot)
            setup = self._setup(connection, set(statements))
            calls = [  # they are one transaction, so the first checks the guard for all
                Execute(statement.name, [*request.parameters, None if at else b"?"])
                for at, (request, statement) in enumerate(zip(requests, statements, strict=True))
            ]
            seconds = max(request.seconds for request in requests)
            results = await connection.run(*setup, *calls, seconds=seconds)
            if len(connection.prepared) > _MOST_PREPARED:
                connection.close()
        facts: list[Facts] = []
        for statement, rows in zip(statements, results[len(setup) :], strict=True):
            facts.append(Facts(facts[-1] if facts and has_one_snapshot else None))
            statement.receive(facts[-1], rows[0])
        return facts

    def _setup(self, connection: Connection, statements: set[Prepared]) -> list[Statement]:
        """Return what must precede some statements in their transaction."""
        setup = [] if connection.is_direct else [Statement(_SETTINGS.format("true"))]
        if not self._is_tracked:
            return setup + [statement.unless_known for statement in statements]
        new = {x.name: x.by_protocol for x in statements if x.name not in connection.prepared}
        connection.prepared.update(new)
        return [*setup, *new.values()]


async def _configure(connection: Connection) -> bool:
    """Give a new connection its settings. Return False if a pooler would share them."""
    if connection.is_direct is None:  # a pooler makes up the process id that it announces
        query = f"{_SETTINGS.format('false')} where pg_backend_pid() = {connection.process_id}"
        if is_direct := bool((await connection.run(Statement(query)))[0]):
            await connection.run(Statement(_ONE_SNAPSHOT))
        connection.is_direct = is_direct
    return connection.is_direct


def _equal_requests(requests: list[Request]) -> list[list[Request]]:
    """Group the requests that differ only in their time, and order the groups by statement."""
    groups: dict[tuple[object, ...], list[Request]] = {}
    # Both the server and the node run the same code faster several times in a row.
    for request in sorted(requests, key=lambda x: (-len(x.forms.common), x.forms.first.name)):
        groups.setdefault((request.forms.first, *request.parameters[1:]), []).append(request)
    return list(groups.values())


def _statements(requests: list[Request], has_one_snapshot: bool) -> list[Prepared]:
    """Return the form of its statement that each request needs."""
    statements, known = [], set[tuple[str, ...]]()
    for forms, *_ in requests:
        is_known = has_one_snapshot and forms.common <= known
        statements.append(forms.further if is_known else forms.first)
        known |= forms.common
    return statements

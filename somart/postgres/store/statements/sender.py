"""Prepares statements, and sends those of concurrent calls in one round trip.

A statement's name is a digest of its text. So it means the same on every server connection, also
if a pooler shares that between nodes and versions.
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
from .scopes import BIGINT, BYTEA, BYTEAS

CONNECTIONS = 2
_MOST_PREPARED = 256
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


class Prepared:
    """The query of a `bytea`. One more parameter, unless null, has it check the `guard`."""

    def __init__(self, column: str, types: Sequence[str], guard: str) -> None:
        types, check = [*types, BYTEA], f"{guard or 'true'} and soma.require_primary() is not null"
        sql = f"select {column}\nwhere case when ${len(types)} is null then true else {check} end"
        declaration = f"({', '.join(types)}) as {sql}"
        self.name = f"soma_{sha256(declaration.encode()).hexdigest()[:32]}"
        self.by_protocol = Prepare(sql, (self.name, [_OIDS[one] for one in types]))
        block = f"""begin
            if not exists (select from pg_prepared_statements where name = '{self.name}') then
                execute {quote(f"prepare {self.name}{declaration}")};
            end if;
        end"""
        self.unless_known = Statement(f"do {quote(block)}")


class Request(NamedTuple):
    statement: Prepared
    parameters: list[bytes | None]
    seconds: float
    done: Callable[[bytes | SomaError], None]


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
        results: list[bytes | SomaError]
        try:
            results = [*await self._run_with_retry(requests)]
        except SomaError as error:
            results = [error] * len(requests)
        for request, result in zip(requests, results, strict=True):
            request.done(result)

    async def _run_with_retry(self, requests: list[Request]) -> list[bytes]:
        began = trio.current_time()
        try:
            return await self._run(requests)
        except DatabaseError as error:
            if error.state in _NOT_TRACKED:
                self._is_tracked = False
            elif error.rejected or trio.current_time() - began > limits.POSTGRES_SECONDS / 2:
                raise
        return await self._run(requests)

    async def _run(self, requests: list[Request]) -> list[bytes]:
        async with self._pool.connection() as connection:
            setup = await self._setup(connection, {one.statement for one in requests})
            calls = [  # they are one transaction, so the first checks the guard for all
                Execute(one.statement.name, [*one.parameters, None if at else b"?"])
                for at, one in enumerate(requests)
            ]
            seconds = max(one.seconds for one in requests)
            results = await connection.run(*setup, *calls, seconds=seconds)
            if len(connection.prepared) > _MOST_PREPARED:
                connection.close()
        return [rows[0][0] for rows in results[len(setup) :]]

    async def _setup(self, connection: Connection, statements: set[Prepared]) -> list[Statement]:
        """Return what must precede some statements in their transaction."""
        if connection.is_direct is None:  # a pooler makes up the process id that it announces
            query = f"{_SETTINGS.format('false')} where pg_backend_pid() = {connection.process_id}"
            connection.is_direct = bool((await connection.run(Statement(query)))[0])
        setup = [] if connection.is_direct else [Statement(_SETTINGS.format("true"))]
        if not self._is_tracked:
            return setup + [one.unless_known for one in statements]
        new = {
            one.name: one.by_protocol for one in statements if one.name not in connection.prepared
        }
        connection.prepared.update(new)
        return [*setup, *new.values()]

"""Prepares statements, and sends those of concurrent calls in one round trip (`lanes.py`).

A statement's name is a digest of its text. So it means the same on every server connection, also
if a pooler shares that between nodes and versions.

The calls of a round trip are one transaction, and those with equal parameters share their result.
Without a pooler they also have one snapshot, so the first fetches the fences and flags for all.
"""

from collections import deque
from collections.abc import Callable, Hashable, Iterator, Mapping, Sequence
from hashlib import sha256
from itertools import chain
from typing import NamedTuple

import trio
from psycopg.sql import quote

from ....core.base import limits
from ....core.errors import SomaError
from ..connections.connection import (
    Connection,
    DatabaseError,
    Execute,
    Pool,
    Prepare,
    Rows,
    Statement,
)
from ..connections.connection_limit import Use, share_of
from ..connections.lanes import ELAPSED, Lanes, Timings, is_timeout
from .facts import Facts
from .fences_and_flags import COMMON_TYPES, CommonFacts, common_columns, fence_decoder
from .scopes import BIGINT, BYTEA, BYTEAS, INTS, Output, Subject

_MOST_PREPARED = 512
"""A connection with more statements is closed, which frees their plans on the server."""
_OIDS = {BYTEA: 17, BYTEAS: 1001, BIGINT: 20, INTS: 1007}
_NOT_TRACKED = ("26000", "42P05")
"""The SQLSTATEs of a missing and of a duplicate prepared statement."""
_PLANNING = {
    "plan_cache_mode": "force_generic_plan",
    "enable_seqscan": "off",
    "jit": "off",
    "enable_bitmapscan": "off",
    "enable_memoize": "off",
    "enable_material": "off",
    "max_parallel_workers_per_gather": "0",
    "join_collapse_limit": "1",
}
"""Each subquery is written for one index, and joins are in the order of their dependencies."""
_SESSION = {**_PLANNING, "default_transaction_isolation": "repeatable read"}


def _set_config(settings: Mapping[str, str | None], is_local: bool) -> str:
    """Return a query that changes settings. None restores a default."""
    rows = ", ".join(f"({quote(name)}, {quote(value)})" for name, value in settings.items())
    return f"select set_config(name, value, {is_local}) from (values {rows}) settings(name, value)"


_SET_FOR_TRANSACTION = Statement(_set_config(_PLANNING, is_local=True))
_SET_FOR_SESSION = _set_config(_SESSION, is_local=False)
_RESET = Statement(_set_config(dict.fromkeys(_SESSION), is_local=False))


class Prepared:
    """A query with parameters of some types."""

    def __init__(self, sql: str, types: Sequence[str]) -> None:
        declaration = f"({', '.join(types)}) as {sql}"
        self.name = f"soma_{sha256(declaration.encode()).hexdigest()[:32]}"
        self.by_protocol = Prepare(sql, (self.name, [_OIDS[name] for name in types]))
        block = f"""begin
            if not exists (select from pg_prepared_statements where name = '{self.name}') then
                execute {quote(f"prepare {self.name}{declaration}")};
            end if;
        end"""
        self.unless_known = Statement(f"do {quote(block)}")


class Forms:
    """The statement of an output, as the `first` of its snapshot and as a `further` one.

    The first has more parameters: those of `CommonFacts`, and one that has it check the `guard`
    unless it is null. `common` has the subjects of the common facts that the output needs.
    On a shard, the first also evaluates the query for `Facts.placement`.
    """

    def __init__(
        self,
        output: Output,
        types: Sequence[str],
        common: frozenset[Subject],
        guard: str,
        placement: str,
    ) -> None:
        (column,), self.receive, self.common = output.columns, output.receive, common
        self.further = Prepared(f"select {column}, {ELAPSED}", types)
        more = *COMMON_TYPES, BYTEA
        *names, checks = (f"${number}" for number, _ in enumerate(more, len(types) + 1))
        columns = ",\n".join((column, ELAPSED, *common_columns(*names)))
        check = f"{guard or 'true'} and soma.require_primary() is not null"
        if placement:  # as a source, it runs before anything else
            columns += f", placement from (select ({placement}) offset 0) shard(placement)"
        sql = f"select {columns}\nwhere case when {checks} is null then true else {check} end"
        self.first = Prepared(sql, (*types, *more))


class Request(NamedTuple):
    """A call's statement. It `grows` unless the compiler has found a small bound on its reads."""

    forms: Forms
    parameters: list[bytes | None]
    grows: bool
    seconds: float
    done: Callable[[Facts | SomaError], None]


class Sender:
    """Runs requests on the connections of its own pool."""

    def __init__(self, pool: Pool) -> None:
        self._pool = pool
        self._lanes = Lanes(self._process, _fail, _identity)
        self._timings = Timings()
        self._decode_fence = fence_decoder()
        self._is_tracked = True
        """False behind a pooler that ignores prepared statements, like PgBouncer before 1.21."""

    def start(self, nursery: trio.Nursery) -> None:
        limit = self._pool.group.limit
        workers = {Use.BRIEF: 2, Use.GROWING: 2, Use.SLOW: share_of(Use.SLOW, limit.most)}
        self._lanes.start(nursery, workers, limit)

    def submit(self, request: Request) -> None:
        subjects = [request.forms] if request.grows else []
        self._lanes.add(request, *self._timings.forecast(subjects))

    async def _process(self, requests: list[Request], use: Use) -> None:
        groups = _equal_requests(requests)
        # The last request of a group has the latest time, by which more rows have expired.
        results = await self._run_with_retry([group[-1] for group in groups], use)
        for group, facts in zip(groups, results, strict=True):
            for request in group:
                request.done(facts)

    async def _run_with_retry(self, requests: list[Request], use: Use) -> Iterator[Facts]:
        began = trio.current_time()
        try:
            return await self._run(requests, use)
        except DatabaseError as error:
            elapsed = trio.current_time() - began
            if is_timeout(error) and len(requests) == 1:
                self._timings.record(requests[0].forms, elapsed)
            if error.state in _NOT_TRACKED:
                self._is_tracked = False
            elif error.rejected or is_timeout(error) or elapsed > limits.POSTGRES_SECONDS / 2:
                raise
        return await self._run(requests, use)

    async def _run(self, requests: list[Request], use: Use) -> Iterator[Facts]:
        async with self._pool.connection(use) as connection:
            snapshots = [requests] if await _configure(connection) else [[x] for x in requests]
            commons = [CommonFacts({*chain(*(x.forms.common for x in own))}) for own in snapshots]
            calls = list(_calls(snapshots, commons))
            setup = self._setup(connection, {statement for statement, _ in calls})
            executes = [Execute(statement.name, parameters) for statement, parameters in calls]
            seconds = max(request.seconds for request in requests)
            results = await connection.run(*setup, *executes, seconds=seconds)
            if len(connection.prepared) > _MOST_PREPARED:
                connection.close()
        return self._decoded(requests, deque(results[len(setup) :]), iter(commons))

    def _decoded(
        self, requests: list[Request], results: deque[Rows], commons: Iterator[CommonFacts]
    ) -> Iterator[Facts]:
        """Decode each result when its turn comes, so that the CPU's cache need hold only one."""
        facts = None
        for request in requests:
            ((column, seconds, *others),) = results.popleft()
            if request.grows:
                self._timings.record(request.forms, seconds)
            facts = Facts(next(commons).received(others, self._decode_fence) if others else facts)
            request.forms.receive(facts, (column,))
            yield facts

    def _setup(self, connection: Connection, statements: set[Prepared]) -> list[Statement]:
        """Return what must precede some statements in their transaction."""
        setup = [] if connection.is_direct else [_SET_FOR_TRANSACTION]
        if not self._is_tracked:
            return setup + [statement.unless_known for statement in statements]
        new = {x.name: x.by_protocol for x in statements if x.name not in connection.prepared}
        connection.prepared.update(new)
        return [*setup, *new.values()]


async def _configure(connection: Connection) -> bool:
    """Give a connection the settings that it lacks. Return False if a pooler would share them."""
    if connection.reset is None and connection.is_direct is not False:
        # A pooler makes up the process id that it announces.
        query = f"{_SET_FOR_SESSION} where pg_backend_pid() = {connection.process_id}"
        connection.is_direct = bool((await connection.run(Statement(query)))[0])
        connection.reset = _RESET if connection.is_direct else None
    return connection.reset is not None


def _fail(request: Request, error: SomaError) -> None:
    request.done(error)


def _identity(request: Request) -> Hashable:
    """Return a request's statement and its parameters, except for the time."""
    return request.forms.first, *request.parameters[1:]


def _equal_requests(requests: list[Request]) -> list[list[Request]]:
    """Group the requests that differ only in their time, and order the groups by statement."""
    groups: dict[Hashable, list[Request]] = {}
    # Both the server and the node run the same code faster several times in a row.
    for request in sorted(requests, key=lambda x: x.forms.first.name):
        groups.setdefault(_identity(request), []).append(request)
    return list(groups.values())


def _calls(
    snapshots: list[list[Request]], commons: list[CommonFacts]
) -> Iterator[tuple[Prepared, list[bytes | None]]]:
    """Yield the statement and the parameters of each request of each snapshot."""
    for at, ((first, *others), common) in enumerate(zip(snapshots, commons, strict=True)):
        checks_guard = None if at else b"?"  # once is enough for a transaction
        yield first.forms.first, [*first.parameters, *common.parameters, checks_guard]
        yield from ((request.forms.further, request.parameters) for request in others)

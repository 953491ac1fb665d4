"""Describes a starting node's program to the tools that do not have it, mainly by SQL views.

The program does not need the views, so whatever goes wrong with them is a warning, and no wait is
long. A view keeps its name for good, and outlives its slot as the slot's rows do.
"""

import json
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from hashlib import sha256

import psycopg
from psycopg.sql import Identifier

from ....core.backends.program_facts import facts_of
from ..layout.meta import read_meta, write_meta
from .view_definitions import FUNCTIONS, View, free_name, views_of
from .view_keys import INDEXES, SCHEMA
lazy from ....core.txn.program import ProgramSpec
lazy from ..connections.connection import Blocking
lazy from ..layout.table import PostgresTable

_OTHER_NODE_WAIT = "5s"
_READER_WAIT = "200ms"
"""A replacement waits this long for the queries of a view. New queries queue up behind it."""

_INDEXED_AT_START = 32 << 20
"""The largest `soma.rows`, in bytes, that a starting node indexes. Writes wait meanwhile."""

_TYPED = "2:"
"""Starts the digest of a view in which Decimals, times, UUIDs and enums are not `jsonb`."""

_LOCK = "select pg_advisory_xact_lock(hashtext('soma'), hashtext('views'))"
_RELATIONS = f"select relname from pg_class where relnamespace = to_regnamespace('{SCHEMA}')"
_COLUMNS = "select attname from pg_attribute where attrelid = to_regclass(%s) order by attnum"
_MISSING_INDEXES = f"""select name, pg_relation_size('soma.rows') from unnest(%s::text[]) name
    where to_regclass('soma.' || name) is null and getdatabaseencoding() = 'UTF8' and exists (
        select from pg_proc where pronamespace = to_regnamespace('{SCHEMA}') and proname = '_key'
    )"""
_INVALID_INDEXES = """select name from unnest(%s::text[]) name
    join pg_index on indexrelid = to_regclass('soma.' || name) where not indisvalid"""
_GRANTS = """
select format('grant %%s %%s on %%s to %%s %%s', privilege_type, '(' || quote_ident(name) || ')',
    %(view)s::text, case grantee when 0 then 'public' else grantee::regrole::text end,
    case when is_grantable then 'with grant option' end), name
from (
    select relacl, null::text from pg_class where oid = %(view)s::regclass
    union all select attacl, attname from pg_attribute where attrelid = %(view)s::regclass
) granted(acl, name), aclexplode(acl)
"""


def publish_program(
    connection: Blocking,
    spec: ProgramSpec,
    tables: Mapping[str, PostgresTable],
    notify: Callable[[str], None],
    replaces: bool = True,
) -> None:
    """Record the program's facts for backups, and create the missing views.

    If it `replaces`, it also updates the existing ones.
    """
    if read_meta(connection).get("facts") != (facts := json.dumps(facts_of(spec))):
        with connection.transaction():
            write_meta(connection, "facts", facts)
    catalog = _Catalog(connection)
    views = [view for view in views_of(spec, tables) if replaces or not catalog.has(view)]
    if is_outdated := bool(catalog.outdated(views)):
        for warning in _update_views(connection, views):
            notify(f"warning: {warning}; the next node that starts tries again")
    creations = _create_indexes(connection)
    if statements := [*(creations if is_outdated else ()), *_index_repairs(connection)]:
        remedy = " ".join(f"{statement};" for statement in statements)
        notify(f"warning: the SQL views read a whole slot to find a key, until you run: {remedy}")


@contextmanager
def _changing_views(connection: Blocking) -> Iterator[None]:
    """Run a transaction in which no other node changes the views."""
    with connection.transaction():
        connection.execute(f"set local lock_timeout = '{_OTHER_NODE_WAIT}'")
        connection.execute(_LOCK)
        yield


def _update_views(connection: Blocking, views: list[View]) -> list[str]:
    """Create or replace the outdated views, and return the warnings."""
    try:
        with _changing_views(connection):
            return list(_Catalog(connection).update(views))
    except psycopg.Error as error:
        if connection.broken:
            raise
        return [f"the SQL views in {SCHEMA} were not updated: {_reason(error)}"]


def _create_indexes(connection: Blocking) -> list[str]:
    """Create the missing indexes on keys, or return the statements for an operator to do so."""
    missing: dict[str, int] = dict(connection.execute(_MISSING_INDEXES, ([*INDEXES],)).fetchall())
    definitions = [f"if not exists {name} on soma.rows {INDEXES[name]}" for name in missing]
    if missing and max(missing.values()) <= _INDEXED_AT_START:
        try:
            with _changing_views(connection):
                connection.execute(f"set local lock_timeout = '{_READER_WAIT}'")
                for definition in definitions:
                    connection.execute(f"create index {definition}")
            return []
        except psycopg.errors.LockNotAvailable:
            return []  # the next node that starts tries again
        except psycopg.Error:
            if connection.broken:
                raise
    return [f"create index concurrently {definition}" for definition in definitions]


def _index_repairs(connection: Blocking) -> list[str]:
    """Return the statements that rebuild the indexes whose concurrent creation has not finished."""
    invalid = connection.execute(_INVALID_INDEXES, ([*INDEXES],))
    return [f"reindex index concurrently soma.{name}" for (name,) in invalid]


def _reason(error: psycopg.Error) -> str:
    if isinstance(error, psycopg.errors.LockNotAvailable):
        return "another transaction is using it"
    message = filter(None, (error.diag.message_primary, error.diag.message_detail))
    return " ".join(": ".join(message).split())


def _digest(view: View) -> str:
    return _TYPED + sha256((FUNCTIONS + view.query.sql()).encode()).hexdigest()[:16]


class _Catalog:
    """The views in a database: by table, the name of each and the digest of its definition."""

    def __init__(self, connection: Blocking) -> None:
        self._connection = connection
        self._known: dict[str, list[str]] = json.loads(read_meta(connection).get("views", "{}"))
        self._existing = {name for (name,) in connection.execute(_RELATIONS)}

    def has(self, view: View) -> bool:
        return view.table in self._known

    def outdated(self, views: list[View]) -> list[View]:
        """Return the views that are missing or have another definition."""
        current = {
            (table, digest)
            for table, (name, digest) in self._known.items()
            if name in self._existing
        }
        return [view for view in views if (view.table, _digest(view)) not in current]

    def update(self, views: list[View]) -> Iterator[str]:
        """Create or replace the outdated views, and yield a warning for each that fails."""
        run = self._connection.execute
        if not (outdated := self.outdated(views)):
            return
        # `if not exists` would need the privilege to create a schema even if it exists.
        if not run("select from pg_namespace where nspname = %s", (SCHEMA,)).rowcount:
            run(f"create schema {SCHEMA}")
        run(FUNCTIONS)
        run(f"set local lock_timeout = '{_READER_WAIT}'")
        for view in outdated:
            name = self._name_of(view)
            try:
                with self._connection.transaction():
                    self._replace(Identifier(SCHEMA, name).as_string(), view)
                self._known[view.table] = [name, _digest(view)]
            except psycopg.Error as error:
                yield f"the SQL view {SCHEMA}.{name} was not updated: {_reason(error)}"
        write_meta(self._connection, "views", json.dumps(self._known))

    def _name_of(self, view: View) -> str:
        if view.table in self._known:
            return self._known[view.table][0]
        taken = self._existing | {name for name, _ in self._known.values()}
        return free_name(view.name, view.table, taken)

    def _replace(self, name: str, view: View) -> None:
        """Replace a view in place if its columns allow that, and otherwise copy its grants."""
        run = self._connection.execute
        # New columns come last, since only that keeps the views that depend on this one.
        query = view.query.sql([column for (column,) in run(_COLUMNS, (name,))])
        # The barrier keeps a reader's own functions from seeing the rows of other slots.
        create = f"create or replace view {name} with (security_barrier) as {query}"
        try:
            with self._connection.transaction():
                run(create)
        except psycopg.errors.InvalidTableDefinition:
            grants = run(_GRANTS, {"view": name}).fetchall()
            self._retire(name, view)
            run(create)
            columns = {one.name for one in run(f"select * from {name} limit 0").description or ()}
            for grant, column in grants:
                if column is None or column in columns:
                    run(grant)

    def _retire(self, name: str, view: View) -> None:
        """Drop a view, or rename it if users' views depend on the `jsonb` columns of Soma 0.3.

        Dependent views follow a renamed view, so they keep their columns and their rows.
        """
        try:
            with self._connection.transaction():
                self._connection.execute(f"drop view {name}")
        except psycopg.errors.DependentObjectsStillExist:
            plain_name, digest = self._known[view.table]
            if digest.startswith(_TYPED):
                raise
            former = Identifier(free_name(f"{plain_name}_jsonb", digest, self._existing))
            self._connection.execute(f"alter view {name} rename to {former.as_string()}")

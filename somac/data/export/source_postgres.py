"""Fills the empty schema of an adopted PostgreSQL database, in one transaction.

As when a dump is restored, triggers do not fire, and foreign keys are checked after the last row.
"""

import re
from collections.abc import Iterator, Sequence
from contextlib import contextmanager

import psycopg

from somart.core.errors import SomaError
from somart.core.node.database_url import DatabaseUrl
from somart.core.values import Value
from somart.postgres.store.connections.connection import Blocking, connect

from ..sql.catalog import Counter, Table, quoted
from ..sql.postgres_source import PostgresSource
from ..sql.snapshot import qualified_name
from .postgres_tables import SETTINGS, advance_sequence
from .source_rows import FilledColumn, FilledTable, SourceRows, not_empty
from .text_files import array_literal, json_text, scalar_literal

_FILLED = """(select unnest(%(tables)s::regclass[])
    union select relid from unnest(%(tables)s::regclass[]) t, pg_partition_tree(t))"""
_SUSPENSIONS = f"""select
    format('alter table only %%s disable trigger %%I', tgrelid::regclass, tgname),
    format('alter table only %%s enable %%s trigger %%I', tgrelid::regclass,
        case tgenabled when 'A' then 'always' end, tgname)
    from pg_trigger where tgrelid in {_FILLED} and not tgisinternal and tgenabled in ('O', 'A')
    union all select format('alter table %%s drop constraint %%I', conrelid::regclass, conname),
    format('alter table %%1$s add constraint %%2$I %%3$s;'
        ' comment on constraint %%2$I on %%1$s is %%4$L', conrelid::regclass, conname,
        pg_get_constraintdef(oid), obj_description(oid, 'pg_constraint'))
    from pg_constraint where conrelid in {_FILLED} and conparentid = 0 and coninhcount = 0
    and (contype = 'f' or (contype = 'c' and not convalidated))"""
"""The statements that suspend and restore each trigger, foreign key and NOT VALID check."""
_VIEWS = """with recursive reader(relation, depth) as (
        select unnest(%(tables)s::regclass[])::oid, 0
        union select ev_class, depth + 1 from reader join pg_depend on refobjid = relation
        join pg_rewrite on pg_rewrite.oid = objid and classid = 'pg_rewrite'::regclass
        where ev_class <> relation and ev_type = '1' and depth < 100)
    select relation::regclass::text from reader join pg_class on pg_class.oid = relation
    where relkind = 'm' group by relation order by max(depth)"""
"""The materialized views that read some tables, each after the views that it reads."""
_NEXTVAL = re.compile(r"nextval\('(.+)'::regclass\)")


def fill_postgres(url: DatabaseUrl, rows: SourceRows) -> None:
    """Write the rows and set the sequences. Raises SomaError."""
    with connect(url) as connection:
        try:
            with connection.transaction():
                _fill(connection, rows)
        except (psycopg.DataError, psycopg.IntegrityError) as error:
            parts = (error.diag.message_primary, error.diag.message_detail, error.diag.context)
            raise SomaError(": ".join(filter(None, parts)) or str(error)) from None


def _fill(connection: Blocking, rows: SourceRows) -> None:
    connection.execute(f"{SETTINGS}; set local row_security = off")
    database = PostgresSource(connection)
    filled = rows.match(database)
    tables = [target.table for target in filled]
    for table in tables:
        connection.execute(f"lock table {table.relation} in exclusive mode")
    if used := [table for table in tables if list(database.rows(table, 1))]:
        raise not_empty(used)
    with _suspended_checks(connection, tables):
        for target, records in rows.batches():
            columns = [_cells(connection, rows, column, records) for column in target.columns]
            names = ", ".join(quoted(own.column.name) for own in target.columns)
            statement = f"copy {_name(target.table)} ({names}) from stdin"
            with connection.cursor().copy(statement) as copy:
                for row in zip(*columns, strict=True):
                    copy.write_row(row)
    _set_sequences(connection, filled, database.counters, rows)
    for table in tables:
        connection.execute(f"analyze {_name(table)}")
    for (view,) in connection.execute(_VIEWS, {"tables": list(map(_name, tables))}).fetchall():
        connection.execute(f"refresh materialized view {view}")


def _name(table: Table) -> str:
    return table.relation.removeprefix("only ")


@contextmanager
def _suspended_checks(connection: Blocking, tables: Sequence[Table]) -> Iterator[None]:
    """Suspend triggers and foreign keys. After a failure, the rollback restores them."""
    statements = connection.execute(_SUSPENSIONS, {"tables": list(map(_name, tables))}).fetchall()
    for suspend, _ in statements:
        connection.execute(suspend)
    connection.execute("set constraints all immediate")  # pending checks would prevent an `alter`
    yield
    for _, restore in statements:
        connection.execute(restore)


def _cells(
    connection: Blocking, rows: SourceRows, filled: FilledColumn, records: list[Value]
) -> list[str | None]:
    column = filled.column
    is_local = column.lacks_offset and "DateTime" in (
        filled.declared.name,
        filled.declared.item.name,
    )

    def converted(value: Value) -> Value:
        if type(value) is bytes and column.is_oid:
            [(value,)] = connection.execute("select lo_from_bytea(0, %s)", (value,))
        return rows.local_time(value) if is_local and value is not None else value

    def cell(value: Value) -> str:
        if type(value) is list and column.is_array:
            return array_literal(list(map(converted, value)))
        return json_text(value) if type(value) in (list, dict) else scalar_literal(converted(value))

    return [None if value is None else cell(value) for value in filled.values(records)]


def _set_sequences(
    connection: Blocking,
    filled: Sequence[FilledTable],
    counters: Sequence[Counter],
    rows: SourceRows,
) -> None:
    for counter in counters:
        if (upcoming := rows.next_values.get(qualified_name(counter))) is not None:
            connection.execute("select setval(%s, %s, false)", (_sequence(counter.call), upcoming))
    for table, _, slot in filled:
        for name, column in table.columns.items():
            is_key = name in table.key
            if (is_key or column.bits) and (sequence := _sequence(column.default)):
                last_id = slot.last_id if is_key else 0
                advance_sequence(connection, sequence, _name(table), name, last_id)


def _sequence(default: str) -> str:
    """Return the sequence from which a default draws, or ""."""
    call = _NEXTVAL.fullmatch(default)
    return call[1].replace("''", "'") if call else ""

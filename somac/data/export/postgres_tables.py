"""Writes an export into PostgreSQL, in one transaction that also replaces an earlier one.

A table is emptied and altered instead of dropped, which keeps its grants, the user's indexes and
the views on it. `TRUNCATE` would show an empty table to a report with an older snapshot.
"""

from collections.abc import Callable, Iterator
from itertools import groupby

import psycopg
from psycopg.sql import Literal

from somart.core.errors import SomaError
from somart.core.node.database_url import DatabaseUrl
from somart.core.values import Value
from somart.postgres.store.connections.connection import Blocking, connect

from ..sql.catalog import quoted
from .columns import Column
from .tables import FOREIGN_KEY, LOCK_SECONDS, OWN_PREFIX, PRIMARY_KEY, Constraint, Table, Tables
from .text_files import literal_writer, plain_csv

SETTINGS = f"""set local client_encoding = 'UTF8'; set local statement_timeout = 0;
    set local idle_in_transaction_session_timeout = 0; set local lock_timeout = '{LOCK_SECONDS}s'"""
_IN_SCHEMA = "(select oid from pg_namespace where nspname = current_schema())"
_RELATIONS = f"""select relname, oid,
    case relkind when 'r' then obj_description(oid, 'pg_class') end
    from pg_class where relnamespace = {_IN_SCHEMA}"""
_REFERRERS = f"""select conrelid::regclass::text, confrelid::regclass::text from pg_constraint
    where confrelid = any(%(own)s::oid[])
    and not (conrelid = any(%(own)s::oid[]) and starts_with(conname, '{OWN_PREFIX}'))"""
_CONSTRAINTS = f"""select conrelid::regclass::text, conname, substring(conname from '(.*)_')
    from pg_constraint
    where conrelid = any(%(own)s::oid[]) and starts_with(conname, '{OWN_PREFIX}')
    order by contype <> 'f', 1"""
_INDEXES = f"""select relname from pg_index join pg_class on oid = indexrelid
    where indrelid = any(%(own)s::oid[]) and starts_with(relname, '{OWN_PREFIX}')
    and not indisprimary"""
_COLUMNS = """select attname, format_type(atttypid, atttypmod), attnotnull from pg_attribute
    where attrelid = %s and attnum > 0 and not attisdropped"""
_DEFAULTS = """select attname, attidentity != '', attnotnull, pg_get_expr(adbin, adrelid)
    from pg_attribute left join pg_attrdef on (adrelid, adnum) = (attrelid, attnum)
    where attrelid = %s::regclass"""
_TYPES = {"Int": "bigint", "UUID": "uuid"}
"""Where a table can have a narrower type than a view."""
_UNSATISFIABLE = ("23", "54", "42804", "42830", "42883")
"""The SQLSTATEs of violations, of long keys, and of columns or targets that do not fit."""


def write_postgres(
    url: DatabaseUrl, schema: str, tables: Tables, warn: Callable[[str], None]
) -> None:
    """Make `schema`, or else the current one, have the tables. Raises SomaError."""
    for omission in tables.omissions:
        warn(omission)
    with connect(url) as connection, connection.transaction():
        connection.execute(SETTINGS)
        _enter_schema(connection, schema)
        own = _own_tables(connection, tables)
        try:
            kept = _drop_constraints(connection, own, tables)
            for name in own.keys() - {table.name for table in tables}:
                connection.execute(f"drop table {quoted(name)}")
            for table in tables:
                for statement in _preparation(connection, table, own.get(table.name), tables):
                    connection.execute(statement)
        except (
            psycopg.errors.DependentObjectsStillExist,
            psycopg.errors.FeatureNotSupported,
        ) as error:
            reason = f"{error.diag.message_primary}: {error.diag.message_detail}"
            raise SomaError(" ".join(reason.split())) from None
        _copy_rows(connection, tables, warn)
        constraints = [x for table in tables for x in table.constraints if x.stem not in kept]
        for constraint in sorted(constraints, key=lambda x: x.kind == FOREIGN_KEY):
            if not _add_constraint(connection, constraint):
                warn(constraint.omission)
        for table in tables:
            _set_defaults(connection, table)
            connection.execute(f"analyze {quoted(table.name)}")


def _enter_schema(connection: Blocking, schema: str) -> None:
    """Make a schema the only one that names refer to, once no other export writes to it."""
    [(schema,)] = connection.execute("select coalesce(%s, current_schema())", (schema or None,))
    if schema in (None, "soma", "soma_views"):
        raise SomaError("pass --schema with a schema for the tables, other than Soma's own")
    connection.execute("select pg_advisory_xact_lock(hashtext('export'), hashtext(%s))", (schema,))
    # `if not exists` would need the privilege to create a schema even if it exists.
    if not connection.execute("select from pg_namespace where nspname = %s", (schema,)).rowcount:
        connection.execute(f"create schema {quoted(schema)}")
    connection.execute(f"set local search_path = {quoted(schema)}")


def _own_tables(connection: Blocking, tables: Tables) -> dict[str, int]:
    """Return the ids of the earlier export's tables. Raises SomaError if others are affected."""
    relations = connection.execute(_RELATIONS).fetchall()
    own = {name: oid for name, oid, comment in relations if comment == tables.mark(name)}
    tables.require_free(name for name, _, _ in relations if name not in own)
    for referrer, target in connection.execute(_REFERRERS, {"own": [*own.values()]}):
        raise SomaError(f"{referrer} has a foreign key to {target}, whose rows would be replaced")
    return own


def _drop_constraints(connection: Blocking, own: dict[str, int], tables: Tables) -> set[str]:
    """Drop what an export has added, and return the stems of the primary keys that stay.

    A view that groups by a primary key depends on it.
    """
    wanted = {x.stem for table in tables for x in table.constraints if x.kind == PRIMARY_KEY}
    ids = {"own": [*own.values()]}
    existing = connection.execute(_CONSTRAINTS, ids).fetchall()
    for table, name, stem in existing:
        if stem not in wanted:
            connection.execute(f"alter table {table} drop constraint {quoted(name)}")
    for (name,) in connection.execute(_INDEXES, ids).fetchall():
        connection.execute(f"drop index {quoted(name)}")
    return wanted & {stem for _, _, stem in existing}


def _preparation(
    connection: Blocking, table: Table, oid: int | None, tables: Tables
) -> Iterator[str]:
    """Yield the statements that make a table exist, be empty and have its columns."""
    name, definitions = quoted(table.name), table.definitions(_sql_type)
    if oid is None:
        yield f"create table {name} ({', '.join(definitions)})"
        yield f"comment on table {name} is {Literal(tables.mark(table.name)).as_string()}"
        return
    yield f"delete from only {name}"
    existing = {column: rest for column, *rest in connection.execute(_COLUMNS, (oid,))}
    for column, definition in zip(table.columns, definitions, strict=True):
        if column.name not in existing:
            yield f"alter table {name} add {definition}"
            continue
        sql_type, is_required = existing.pop(column.name)
        alter = f"alter table {name} alter {quoted(column.name)}"
        if sql_type != _sql_type(column):
            yield f"{alter} drop identity if exists"
            yield f"{alter} drop default"
            yield f"{alter} type {_sql_type(column)} using null"
        if is_required != column.is_required and column not in table.layout.primary_key:
            yield f"{alter} drop identity if exists"
            yield f"{alter} {'set' if column.is_required else 'drop'} not null"
    for former in existing:
        yield f"alter table {name} drop {quoted(former)}"


def _set_defaults(connection: Blocking, table: Table) -> None:
    """Give an Int key a sequence, and the other columns their defaults.

    Only what differs is altered, since that waits for every query on the table.
    """
    name = quoted(table.name)
    existing = {column: rest for column, *rest in connection.execute(_DEFAULTS, (name,))}
    for column in table.columns:
        has_identity, is_required, default = existing[column.name]
        alter, sql_type = f"alter table {name} alter {quoted(column.name)}", _sql_type(column)
        if table.layout.primary_key == [column] and sql_type == "bigint" and is_required:
            if not has_identity:
                connection.execute(f"{alter} drop default")
                connection.execute(f"{alter} add generated by default as identity")
            query = "select pg_get_serial_sequence(%s, %s)"
            [(sequence,)] = connection.execute(query, (name, column.name))
            advance_sequence(connection, sequence, name, column.name, table.layout.declared.last_id)
            continue
        if has_identity:
            connection.execute(f"{alter} drop identity")
        if column.default is not None:
            wanted = Literal(literal_writer(column)(_without_nul(column.default))).as_string()
            is_same = f"select where ({default or 'null'})::text = {wanted}::{sql_type}::text"
            if not connection.execute(is_same).rowcount:
                connection.execute(f"{alter} set default {wanted}")
        elif default is not None:
            connection.execute(f"{alter} drop default")


def advance_sequence(
    connection: Blocking, sequence: str, table: str, column: str, last_id: int
) -> None:
    """Have a sequence continue beyond a column's values, and beyond `last_id` if it has room."""
    query = "select seqincrement, seqmin, seqmax from pg_sequence where seqrelid = %s::regclass"
    [(step, least, most)] = connection.execute(query, (sequence,))
    [(current,)] = connection.execute(f"select last_value from {sequence}")
    furthest = max if step > 0 else min
    values = f"{quoted(column)}::numeric"
    query = f"select min({values}), max({values}) from {table}"
    [extremes] = connection.execute(f"{query} where {values} between {least} and {most}")
    used = [int(value) for value in extremes if value is not None]
    if step > 0 and least <= last_id < most:
        used.append(last_id)
    # Another table may share the sequence, so it never goes back.
    if (last := furthest([current, *used])) in used:
        connection.execute("select setval(%s, %s)", (sequence, last))


def _sql_type(column: Column) -> str:
    if (scalar := column.scalar) is None:
        return f"{_sql_type(column.items)}[]" if column.items else "jsonb"
    return scalar.sql_type if column.has_large_int else _TYPES.get(scalar.name, scalar.sql_type)


def _copy_rows(connection: Blocking, tables: Tables, warn: Callable[[str], None]) -> None:
    for table, own in groupby(tables.rows(), lambda pair: pair[0]):
        names, has_nul = ", ".join(quoted(column.name) for column in table.columns), False
        statement = f"copy {quoted(table.name)} ({names}) from stdin (format csv)"
        with connection.cursor().copy(statement) as copy:
            for _, cells in own:
                lines = plain_csv(table, cells)
                if ("\0" in lines or r"\u0000" in lines) and (new := _without_nul(cells)) != cells:
                    lines, has_nul = plain_csv(table, new), True
                copy.write(lines.encode(errors="replace"))
        if has_nul:
            warn(f"{table.name} has U+FFFD in place of NUL, which PostgreSQL cannot store")


def _without_nul(value: Value) -> Value:
    if type(value) is list:
        return list(map(_without_nul, value))
    if type(value) is dict:
        return {_without_nul(key): _without_nul(item) for key, item in value.items()}
    return value.replace("\0", "\ufffd") if type(value) is str else value


def _add_constraint(connection: Blocking, constraint: Constraint) -> bool:
    """Add a constraint, and return whether the rows allow that."""
    table, is_on_columns = quoted(constraint.table), all(x[0] == '"' for x in constraint.parts)
    statement = f"alter table {table} add constraint {constraint.new_name()} {constraint.clause}"
    try:
        with connection.transaction():
            connection.execute(statement if is_on_columns else constraint.as_index())
    except psycopg.Error as error:
        if not (error.sqlstate or "").startswith(_UNSATISFIABLE):
            raise
        return False
    return True

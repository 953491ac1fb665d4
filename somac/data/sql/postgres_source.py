"""The catalog and the rows of a PostgreSQL database."""

from collections.abc import Generator, Sequence
from typing import Any

lazy from psycopg import Connection

from .catalog import (
    JSON,
    Check,
    Column,
    Counter,
    ForeignKey,
    Impact,
    Table,
    Unique,
    quoted,
    selected_columns,
)
from .postgres_objects import RELATIONS, other_objects, table_properties
from .postgres_sequences import read_sequences

SETTINGS = """set transaction isolation level repeatable read, read only;
    set local timezone = 'UTC'; set local datestyle = 'ISO'; set local intervalstyle = 'postgres';
    set local bytea_output = 'hex'; set local extra_float_digits = 3; set local jit = off;
    set local client_encoding = 'UTF8'; set local standard_conforming_strings = on;
    set local row_security = off; set local statement_timeout = 0;
    set local idle_in_transaction_session_timeout = 0;
    set local synchronize_seqscans = off; set local max_parallel_workers_per_gather = 0"""
"""One snapshot, exact text, a repeatable order, and an error in place of rows hidden by policy."""

_TYPES = {
    **dict.fromkeys(("int2", "int4", "int8", "oid"), "Int"),
    **dict.fromkeys(("float4", "float8"), "Float"),
    **dict.fromkeys(("numeric", "money"), "Decimal"),
    **dict.fromkeys(("text", "varchar", "bpchar", "name", "citext"), "String"),
    **dict.fromkeys(("timestamp", "timestamptz"), "DateTime"),
    **dict.fromkeys(("json", "jsonb"), JSON),
    **{"bool": "Bool", "bytea": "Bytes", "uuid": "UUID", "date": "Date"},
}
_LOADERS = {"Int": "int8", "Float": "float8", "Bool": "bool", "Bytes": "bytea"}
"""The driver parses these types. All others are read as text."""
_ACTIONS = {"c": "cascade", "n": "set null", "d": "set default"}
_BITS = {"int2": 16, "int4": 32, "int8": 64}
_LIMITED = ("float4", "money", "name")
"""The types that round or cut values without having a modifier."""
_MODIFIER_OFFSET = 4
"""What the catalog adds to the length of a `varchar` and the digits of a `numeric`."""
_MICROSECOND_DIGITS = 6

_TABLES = f"""select c.oid, nspname, relname, relkind = 'r', case
        when not has_schema_privilege(n.oid, 'usage') then 'this role cannot use its schema'
        when exists (select from pg_attribute where attrelid = c.oid and attnum > 0
            and not attisdropped and not has_column_privilege(c.oid, attnum, 'select'))
            then 'this role cannot read it'
        when row_security_active(c.oid) then 'row security may hide rows from this role'
        else '' end
    from {RELATIONS} and relkind in ('r', 'p') and not relispartition and relnatts > 0
    order by 2, 3"""
_TYPE = """select typname, typbasetype, case when typinput = 'array_in'::regproc then typelem end,
    typtypmod, typnotnull, typdefault,
    array(select enumlabel::text from pg_enum where enumtypid = t.oid order by enumsortorder),
    array(select array[pg_get_expr(conbin, 0), convalidated::text] from pg_constraint
        where contypid = t.oid and contype = 'c')
    from pg_type t where oid = %s"""
_FOLDS = """not collisdeterministic
    and to_jsonb(l)::text ~* 'ks-level[12]|colStrength=(primary|secondary)'"""
"""Whether the collation `l` ignores case. The column of its locale differs between versions."""
_COLUMNS = f"""select attname, format_type(atttypid, atttypmod), atttypid, atttypmod, attnotnull,
    pg_get_expr(adbin, adrelid), attgenerated != '', attidentity = 'a',
    case when collname not in ('default', 'C', 'POSIX', 'ucs_basic') then collname end,
    collisdeterministic, {_FOLDS}
    from pg_attribute left join pg_attrdef on (adrelid, adnum) = (attrelid, attnum)
    left join pg_collation l on l.oid = attcollation
    where attrelid = %s and attnum > 0 and not attisdropped order by attnum"""
_NAMES = """array(select attname::text from unnest({}) with ordinality k(number, position)
    join pg_attribute on (attrelid, attnum) = ({}, number) order by position)"""
_CONSTRAINTS = f"""select contype::text, convalidated, pg_get_constraintdef(oid),
    pg_get_expr(conbin, conrelid), {_NAMES.format("conkey", "conrelid")}, confrelid,
    {_NAMES.format("confkey", "confrelid")}, confdeltype::text, confupdtype::text,
    confmatchtype = 'f'
    from pg_constraint where conrelid = %s and conparentid = 0
    and contype not in ('u', 't', 'n') order by conname"""
"""Unique constraints, triggers and NOT NULL are read from other catalogs."""
_UNIQUES = f"""select array_agg(pg_get_indexdef(indexrelid, n, false) order by n),
    array_agg(typname = 'citext' or coalesce({_FOLDS}, false) order by n),
    min(collname::text) filter (where not collisdeterministic),
    coalesce(min(pg_get_expr(indpred, indrelid)), ''), indisprimary, indisvalid
    from pg_index cross join generate_series(1, indnkeyatts) n
    join pg_opclass o on o.oid = indclass[n - 1] join pg_type t on t.oid = opcintype
    left join pg_collation l on l.oid = indcollation[n - 1]
    where indrelid = %s and indisunique
    group by indexrelid, indisprimary, indisvalid order by indexrelid"""
_READABLE_OBJECT = """exists (select from pg_largeobject_metadata m where m.oid = t.{} and (
    pg_has_role(lomowner, 'usage') or exists (select from aclexplode(lomacl)
        where privilege_type = 'SELECT' and (grantee = 0 or pg_has_role(grantee, 'usage')))))"""


class PostgresSource:
    """A `Database` on a connection whose transaction has the `SETTINGS`."""

    def __init__(self, connection: Connection[Any]) -> None:
        self._connection = connection
        self._types: dict[int, Any] = {}
        listed, self._by_oid = self._query(_TABLES), dict[int, Table]()
        names = [name for _, _, name, *_ in listed]
        for oid, schema, name, is_plain, unreadable in listed:
            relation = f"{quoted(schema)}.{quoted(name)}"
            if is_plain:
                relation = f"only {relation}"
            shown = f"{schema}.{name}" if schema != "public" and names.count(name) > 1 else name
            self._by_oid[oid] = Table(shown, relation, schema=schema, unreadable=unreadable)
        for oid, table in self._by_oid.items():
            self._read_columns(oid, table)
            self._read_constraints(oid, table)
            self._read_uniques(oid, table)
        self.tables = {table.name: table for table in self._by_oid.values()}
        self._spread_padding()
        self.counters: list[Counter] = read_sequences(self._query, self._by_oid)
        table_properties(self._query, self._by_oid)
        self.omissions = other_objects(self._query, list(self._types))

    def rows(self, table: Table, limit: int | None = None) -> Generator[Sequence[Any]]:
        """See `Database.rows`."""
        query = f"select {selected_columns(table)} from {table.relation} limit {limit or 'all'}"
        types = ("" if column.is_array else column.type for column in table.columns.values())
        with self._connection.cursor().copy(f"copy ({query}) to stdout".encode()) as copy:
            copy.set_types([_LOADERS.get(name, "text") for name in types])
            yield from copy.rows()

    def holds_large_objects(self, table: Table, column: Column) -> bool:
        """See `Database.holds_large_objects`."""
        name = quoted(column.name)
        others = f"t.{name} is not null and not {_READABLE_OBJECT.format(name)}"
        return not self._query(f"select from {table.relation} t where {others} limit 1")

    def holds_exactly(self, table: Table, key: ForeignKey) -> bool:
        """See `Database.holds_exactly`."""

        def spelled(owner: Table, names: Sequence[str]) -> str:
            columns = (owner.columns[name] for name in names)
            texts = (
                f"rtrim({quoted(x.name)}::text, '{' ' if x.is_padded else ''}')" for x in columns
            )
            listed = ", ".join(f'{text} collate "C"' for text in texts)
            present = " and ".join(f"{quoted(name)} is not null" for name in names)
            return f"select {listed} from {owner.relation} where {present}"

        parents = spelled(self.tables[key.table], key.referenced)
        return not self._query(f"{spelled(table, key.columns)} except {parents} limit 1")

    def _query(self, query: str, *args: Any) -> list[Any]:
        return self._connection.execute(query.encode(), args or None).fetchall()

    def _read_columns(self, oid: int, table: Table) -> None:
        for row in self._query(_COLUMNS, oid):
            name, shown, kind, modifier, required, default, is_generated, is_always, *collated = row
            column = Column(name, shown, "", not required, "" if is_generated else default or "")
            table.columns[name] = column
            self._resolve_type(table, column, kind, modifier)
            if is_generated:
                column.is_generated = True
                table.omit(Impact.CONSTRAINT, name, "the formula of a generated column")
            if is_always:
                table.omit(Impact.CONSTRAINT, name, "GENERATED ALWAYS; a write may give any value")
            collation, is_deterministic, folds = collated
            if collation and is_deterministic:
                table.omit(Impact.BEHAVIOUR, name, f"the order of the collation {collation}")
            elif collation:
                column.ignores_case, column.has_other_equality = folds, True
                table.omit(Impact.CONSTRAINT, name, f"the collation {collation}")

    def _resolve_type(self, table: Table, column: Column, oid: int, modifier: int) -> None:
        """Follow domains and arrays down to a base type."""
        if oid not in self._types:
            [self._types[oid]] = self._query(_TYPE, oid)
        name, base, item, base_modifier, required, default, labels, checks = self._types[oid]
        if base:
            for check, is_valid in checks:
                if is_valid == "true":
                    table.checks.append(Check(check, column.name))
                else:
                    table.omit(Impact.CONSTRAINT, column.name, f"the check {check}, NOT VALID")
            if not column.is_array:
                column.nullable &= not required
                column.default = column.default or default or ""
            self._resolve_type(table, column, base, base_modifier)
        elif item:
            column.is_array = True
            self._resolve_type(table, column, item, modifier)
        elif labels:
            column.type, column.enum, column.labels = "String", name, labels
        else:
            column.type = _TYPES.get(name, "")
            _read_base_type(table, column, name, modifier)

    def _read_constraints(self, oid: int, table: Table) -> None:
        for kind, is_valid, definition, check, own, *reference in self._query(_CONSTRAINTS, oid):
            parent, referenced, on_delete, on_update, matches_fully = reference
            if kind == "p":
                table.key = (*own,)
            elif kind == "c" and is_valid:
                table.checks.append(Check(check))
            elif kind == "f" and is_valid and parent in self._by_oid:
                name, action = self._by_oid[parent].name, _ACTIONS.get(on_delete, "restrict")
                table.foreign_keys.append(ForeignKey((*own,), name, (*referenced,), action))
                if on_update in _ACTIONS:
                    table.omit(Impact.BEHAVIOUR, ", ".join(own), "its ON UPDATE action")
                if matches_fully and own[1:]:
                    table.omit(Impact.CONSTRAINT, ", ".join(own), "MATCH FULL of its foreign key")
            else:
                table.omit(Impact.CONSTRAINT, "", definition)

    def _read_uniques(self, oid: int, table: Table) -> None:
        for parts, folds, collation, condition, is_key, is_valid in self._query(_UNIQUES, oid):
            index = f"the unique index on ({', '.join(parts)})"
            if not is_valid:
                table.omit(Impact.CONSTRAINT, "", f"{index}, which is invalid")
                continue
            if collation:
                table.omit(Impact.CONSTRAINT, "", f"the collation {collation} of {index}")
            if any(folds) or not is_key:
                pairs = zip(parts, folds, strict=True)
                compared = (f"lower({part})" if is_folded else part for part, is_folded in pairs)
                table.uniques.append(Unique((*compared,), condition))

    def _spread_padding(self) -> None:
        """Mark the columns that refer to padded ones, since a foreign key ignores their padding."""
        pairs = [
            (table.columns[own], self.tables[key.table].columns[referenced])
            for table in self.tables.values()
            for key in table.foreign_keys
            for own, referenced in zip(key.columns, key.referenced, strict=True)
        ]
        while unmarked := [own for own, parent in pairs if parent.is_padded > own.is_padded]:
            for column in unmarked:
                column.is_padded = True


def _read_base_type(table: Table, column: Column, name: str, modifier: int) -> None:
    """Record what a known type and its modifier say beyond the type of a field, or list it."""
    column.bits, size = _BITS.get(name, 0), modifier - _MODIFIER_OFFSET
    column.is_padded, column.ignores_case = name == "bpchar", name == "citext"
    column.lacks_offset = name == "timestamp"
    column.is_oid = name == "oid"
    if name == "money":  # its text depends on the locale
        cast = "numeric[]" if column.is_array else "numeric"
        column.expression = f"{quoted(column.name)}::{cast}"
    if column.type == "String" and size > 0:
        column.max_length = size
    elif name == "numeric" and size > 0 and size & 0xFFFF <= size >> 16:
        column.digits = size >> 16, size & 0xFFFF
    elif column.type == "DateTime" and 0 <= modifier < _MICROSECOND_DIGITS:
        impact = Impact.BEHAVIOUR if modifier < 3 else Impact.DETAIL  # the clock has milliseconds
        table.omit(impact, column.name, f"the rounding of {column.sql_type}")
    elif name in _LIMITED or (column.type not in ("", "DateTime") and modifier >= 0):
        table.omit(Impact.BEHAVIOUR, column.name, f"the precision and range of {column.sql_type}")

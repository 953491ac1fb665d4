"""The catalog and the rows of an SQLite file."""

import re
from collections.abc import Generator, Sequence
from typing import Any

import apsw

from . import expressions as sql
from .catalog import (
    DJANGO_MARK,
    JSON,
    Check,
    Column,
    Counter,
    ForeignKey,
    Impact,
    Omission,
    Table,
    Unique,
    quoted,
    selected_columns,
)

_TYPES = {
    "bool|^bit$": "Bool",
    "json": JSON,
    "uuid|guid|uniqueidentifier": "UUID",
    "datetime|timestamp": "DateTime",
    "date": "Date",
    "int": "Int",
    "char|clob|text": "String",
    "blob|binary": "Bytes",
    "real|floa|doub": "Float",
    "dec|num|money": "Decimal",
}
"""SQLite accepts any name for a type. The first pattern that occurs in it decides."""
_LENGTH = re.compile(r"char[a-z ]*\(\s*(\d+)\s*\)")
_HIDDEN = 1
"""In `table_xinfo`, a hidden column of a virtual table. Higher numbers are generated columns."""
_OBJECTS = {
    "trigger": (Impact.CONSTRAINT, "trigger"),
    "view": (Impact.OBJECT, "view"),
    "virtual": (Impact.OBJECT, "the search index of"),
}
_ENFORCEMENT = "SQLite's leniency: a value of another type or above its declared length is rejected"
_ROWID_NAMES = ("rowid", "_rowid_", "oid")
_UNIX_UNITS = {10: "unix", 13: "unix_ms", 16: "unix_us"}
"""The unit of the times from 2001 to 2286, by their number of digits."""


class SqliteSource:
    """A `Database` on a connection with an open transaction. Raises apsw.Error."""

    def __init__(self, connection: apsw.Connection) -> None:
        self._connection = connection
        listing = """select s.name, coalesce(l.type, s.type), sql from sqlite_schema s
            left join pragma_table_list l on l.name = s.name and s.type = 'table'
            where s.name not glob 'sqlite_*' and s.type != 'index' order by s.rowid"""
        objects = self._query(listing)
        self.counters: list[Counter] = []
        self.omissions = [Omission(Impact.DETAIL, _ENFORCEMENT)]
        for name, kind, _ in objects:
            if kind not in ("table", "shadow"):
                impact, label = _OBJECTS.get(kind, (Impact.OBJECT, kind))
                self.omissions.append(Omission(impact, f"{label} {name}"))
        self._is_django = any(name == DJANGO_MARK for name, *_ in objects)
        self.tables: dict[str, Table] = {}
        for name, kind, definition in objects:
            try:
                if kind in ("table", "virtual"):
                    self.tables[name] = self._table(name, sql.tokenize(definition))
            except apsw.SQLError as error:  # it needs an extension
                self.omissions.append(Omission(Impact.DATA, f"table {name}: {error}"))
        for table in self.tables.values():
            self._read_foreign_keys(table)

    def rows(self, table: Table, limit: int | None = None) -> Generator[Sequence[Any]]:
        """See `Database.rows`."""
        query = f"select {selected_columns(table)} from {table.relation} not indexed"
        try:
            yield from self._connection.execute(f"{query} limit ?", (limit or -1,))
        except UnicodeError:
            name = next(name for name in table.columns if not self._is_unicode(table, name))
            raise apsw.MismatchError(f"{table.name}.{name} has text that is not UTF-8") from None

    def holds_large_objects(self, table: Table, column: Column) -> bool:
        """See `Database.holds_large_objects`."""
        return False

    def holds_exactly(self, table: Table, key: ForeignKey) -> bool:
        """See `Database.holds_exactly`."""
        return not self.is_violated(table, key, "collate binary")

    def _is_unicode(self, table: Table, column: str) -> bool:
        try:
            return all(self._connection.execute(f"select {quoted(column)} from {table.relation}"))
        except UnicodeError:
            return False

    def _query(self, query: str, *args: Any) -> list[Any]:
        return self._connection.execute(query, args).fetchall()

    def _table(self, name: str, definition: sql.Tokens) -> Table:
        table, key = Table(name, quoted(name)), dict[int, str]()
        for _, column, declared, required, default, position, hidden in self._query(
            "select * from pragma_table_xinfo(?) where hidden != ?", name, _HIDDEN
        ):
            table.columns[column] = self._column(column, declared.lower())
            table.columns[column].nullable = not required
            table.columns[column].default = default or ""
            key |= {position: column} if position else {}
            self._read_meaning(table, table.columns[column])
            if hidden:
                table.columns[column].is_generated = True
                table.omit(Impact.CONSTRAINT, column, "the formula of a generated column")
        self._set_key(table, tuple(key[position] for position in sorted(key)))
        self._find_rowid(table)
        words = [token.lower() for token in definition]
        for first, second, third in zip(words, words[1:], words[2:], strict=False):
            if (first, second) == ("on", "conflict") and third in ("ignore", "replace"):
                clause = f"ON CONFLICT {third.upper()}; such a write is rejected"
                table.omit(Impact.BEHAVIOUR, "", clause)
        for at in (at for at, word in enumerate(words, 1) if word == "check"):
            check = " ".join(sql.bracketed(definition[at:]))
            if json_column := table.find_column(sql.json_column(check)):
                json_column.type = JSON
            else:
                table.checks.append(Check(check))
        if "autoincrement" in words:
            last = "select coalesce(max(seq), 0) from sqlite_sequence where name = ?"
            [(table.last_id,)] = self._query(last, name)
        indexes = """select name, sql, origin from pragma_index_list(?)
            left join sqlite_schema using (name) where "unique" order by name"""
        for index, written, origin in self._query(indexes, name):
            unique = self._unique(table, index, written)
            if origin != "pk" or unique.parts != (*map(quoted, table.key),):
                table.uniques.append(unique)
        return table

    def _column(self, name: str, declared: str) -> Column:
        if self._is_django and declared == "char(32)":
            return Column(name, declared, "UUID")
        kind = next((kind for pattern, kind in _TYPES.items() if re.search(pattern, declared)), "")
        length = _LENGTH.search(declared)
        return Column(name, declared, kind, max_length=int(length[1]) if length else 0)

    def _read_meaning(self, table: Table, column: Column) -> None:
        """Read a column's collation, and what its declared type says beyond the type of a field."""
        collation = self._connection.column_metadata(None, table.name, column.name)[1].upper()
        column.ignores_case = collation == "NOCASE"
        if collation not in ("BINARY", "NOCASE"):
            column.has_other_equality = True
            table.omit(Impact.CONSTRAINT, column.name, f"the collation {collation}")
        if "(" in column.sql_type and column.type in ("Decimal", "Float", "DateTime"):
            unused = f"the precision of {column.sql_type}, which SQLite does not enforce either"
            table.omit(Impact.DETAIL, column.name, unused)
        if column.type in ("Date", "DateTime"):
            name = quoted(column.name)
            query = f"""select distinct length(ltrim(cast({name} as integer), '-'))
                from {table.relation} where typeof({name}) in ('integer', 'real')"""
            sizes = {size for (size,) in self._query(query)}
            if sizes & _UNIX_UNITS.keys() == {max(sizes, default=0)}:
                column.unix_unit = _UNIX_UNITS[max(sizes)]

    def _find_rowid(self, table: Table) -> None:
        query = """select not wr, exists (select 1 from pragma_index_list(?1) where origin = 'pk')
            from pragma_table_list(?1)"""
        [(has_rowid, has_key_index)] = self._query(query, table.name)
        if has_rowid and (has_key_index or not table.key):  # or else the key is the rowid
            table.rowid = next((name for name in _ROWID_NAMES if not table.find_column(name)), "")

    def _set_key(self, table: Table, key: tuple[str, ...]) -> None:
        """Record a primary key. One that holds a NULL, as SQLite allows, is merely unique."""
        has_null = " or ".join(f"{quoted(name)} is null" for name in key)
        if key and self._query(f"select 1 from {table.relation} where {has_null} limit 1"):
            return
        table.key = key
        for name in key:
            table.columns[name].nullable = False

    def _unique(self, table: Table, index: str, definition: str | None) -> Unique:
        tokens, *condition = sql.split(sql.tokenize(definition or "()"), "where")
        written = sql.split(sql.bracketed(tokens[tokens.index("(") :]), ",")
        parts = []
        listing = "select seqno, name, upper(coll) from pragma_index_xinfo(?) where key"
        for position, name, collation in self._query(listing, index):
            part = " ".join(written[position]) if name is None else quoted(name)
            parts.append(f"lower({part})" if collation == "NOCASE" else part)
            if collation not in ("BINARY", "NOCASE"):
                table.omit(Impact.CONSTRAINT, name or "", f"the collation {collation}")
        return Unique((*parts,), " ".join(condition[0]) if condition else "")

    def _read_foreign_keys(self, table: Table) -> None:
        listed = self._query("select * from pragma_foreign_key_list(?) order by 1, 2", table.name)
        by_name = {name.lower(): other for name, other in self.tables.items()}
        for number in sorted({row[0] for row in listed}, reverse=True):
            parts = [row[2:7] for row in listed if row[0] == number]
            (name, *_), own, named, (on_update, *_), (on_delete, *_) = zip(*parts, strict=True)
            parent = by_name.get(name.lower(), Table("", ""))
            columns = map(parent.find_column, named if all(named) else parent.key)
            referenced = tuple(column.name for column in columns if column)
            key = ForeignKey(own, parent.name, referenced, on_delete.lower())
            subject = ", ".join(own)
            if len(referenced) != len(own) or self.is_violated(table, key):
                broken = f"the foreign key to {name}, which does not hold"
                table.omit(Impact.CONSTRAINT, subject, broken)
                continue
            table.foreign_keys.append(key)
            if on_update not in ("NO ACTION", "RESTRICT"):
                table.omit(Impact.BEHAVIOUR, subject, "its ON UPDATE action")

    def is_violated(self, table: Table, key: ForeignKey, collation: str = "") -> bool:
        """Look for a dangling reference, since SQLite enforces foreign keys only on request."""
        own = [f"child.{quoted(name)}" for name in key.columns]
        pairs = zip(own, map(quoted, key.referenced), strict=True)
        joined = " and ".join(f"parent.{other} = {name} {collation}" for name, other in pairs)
        query = f"""select 1 from {table.relation} child left join {quoted(key.table)} parent
            on {joined} where parent.{quoted(key.referenced[0])} is null
            and {" and ".join(f"{name} is not null" for name in own)} limit 1"""
        try:
            return bool(self._query(query))
        except apsw.SQLError:  # only the application has the parent's collation
            if collation:
                raise
            return self.is_violated(table, key, "collate binary")

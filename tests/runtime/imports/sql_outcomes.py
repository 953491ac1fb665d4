"""Sends the same writes and lookups to a generated SQL schema and to the program adopted from it.

An outcome may differ only if `soma new` has listed that difference for that column. A listed
difference lets the program reject a write, but never store another value.
"""

import json
from base64 import b64encode
from contextlib import redirect_stderr, redirect_stdout
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from decimal import Decimal
from io import StringIO
from random import Random
from typing import Any, NamedTuple

import apsw
import psycopg

from somac.cli import run_command
from somac.cli.data_commands.export import compiled_program
from somart import SomaError
from somart.embedded import open_app
from tests.runtime.imports.adopted_projects import connect

FAMILIES, WRITES_BEFORE, WRITES_AFTER = 3, 25, 40


class SqlType(NamedTuple):
    """A type with its values. `listed` maps those that Soma may reject to words of the list."""

    name: str
    values: list[Any]
    listed: dict[Any, str] = {}  # noqa: RUF012
    to_json: Any = lambda value: value


def unix_ms(value):
    moment = datetime(1970, 1, 1, tzinfo=UTC) + timedelta(milliseconds=value)
    return moment.isoformat(timespec="milliseconds").replace("+00:00", "Z")


WORDS, PADDED = ["a", "A", "b", "B", "ab", "c"], {"a ": "padding"}
NUMERIC = ["1.50", "3.335", "99.99", "100.00", "-100.00", "0.00"]
KEYS = {
    "postgres": [
        SqlType("smallint", [1, 2, 3, 4, 32767, 32768]),
        SqlType("char(3)", [*WORDS, "a ", "abcd"], PADDED),
        SqlType("citext", WORDS),
        SqlType("text", WORDS),
    ],
    "sqlite": [
        SqlType("integer", [1, 2, 3, 5, 8, 13]),
        SqlType("text collate nocase", WORDS),
        SqlType("text", WORDS),
    ],
}
COMMON = [
    SqlType("boolean", [True, False]),
    SqlType("int check (@ > 0 and @ <> 3)", [0, 1, 2, 3, 4]),
    SqlType("text check (@ in ('a', 'b', 'c'))", ["a", "b", "c", "z"]),
]
OTHERS = {
    "postgres": [
        SqlType("integer", [1, 2, -(2**31), 2**31]),
        SqlType("bigint", [1, 2, 2**63 - 1, 2**63]),
        SqlType("numeric(4, 2)", NUMERIC, {"3.335": "rounding"}),
        SqlType("varchar(2)", [*WORDS, "abc"]),
        SqlType("char(3) check (@ in ('a', 'abc'))", ["a", "abc", "z"]),
        SqlType("citext check (@ in ('a', 'B'))", WORDS),
    ],
    "sqlite": [
        SqlType("datetime", [1700000000123, 1700000000124, 1800000000000], to_json=unix_ms),
        SqlType("text collate nocase check (@ in ('a', 'B'))", WORDS),
    ],
}
CONDITIONS = ["{0} is null", "{0} is not null", "{0} = {1}", "{0} <> {1} or {0} is null"]
HANDLERS = """
    on write_{name}(text: String, at: String) {{
        let row = from_json(text, {record})
        let key = from_json(at, {key_type}?)
        require key != () || !{name}.has(row.{key}) else 409 "duplicate"
        {name}.set(key ?? row.{key}, row)
    }}
    on delete_{name}(at: String) {{ {name}.delete(from_json(at, {key_type})) }}
    on rows_{name}() [scan] {{ to_json({name}.values) }}"""
LOOKUP = """
    on count_{name}_{column}(text: String) [scan] {{
        let wanted = from_json(text, Patch<{record}>).{column}
        {name}.values |> count(row => to_json(row.{column}) != "null" && {test})
    }}"""


@dataclass
class Table:
    """The first of the `columns` is the key, which may be SQLite's rowid."""

    name: str
    columns: dict[str, SqlType]
    parent: Any = None
    defaults: set[str] = field(default_factory=set)

    @property
    def key(self):
        return next(iter(self.columns))


def sql_literal(value):
    return f"'{value}'" if type(value) is str else "null" if value is None else str(value)


def create_table(rng, connection, system, name, parent):
    has_rowid = (system, name) == ("sqlite", "c0")
    key = KEYS[system][0] if has_rowid else rng.choice(KEYS[system])
    table = Table(name, {"rowid" if has_rowid else "id": key}, parent)
    lines = [] if has_rowid else [f"id {key.name} not null primary key"]
    for column in "xyz":
        kind = table.columns[column] = rng.choice(KEYS[system][1:] + COMMON + OTHERS[system])
        clause = rng.choice(["", "", "", " not null", " unique"])
        if rng.random() < 0.2 and kind.name != "datetime":
            clause += f" default {sql_literal(kind.values[1])}"
            table.defaults.add(column)
        lines.append(f"{column} {kind.name.replace('@', column)}{clause}")
    if parent:
        kind = table.columns["up"] = parent.columns["id"]
        action = rng.choice(["", " on delete cascade", " on delete set null"])
        written = rng.choice([kind.name, kind.name.replace("char", "varchar")])
        lines.append(f"up {written} references {parent.name} (id){action}")
    connection.execute(f"create table {name} ({', '.join(lines)})")
    if rng.random() < 0.6:
        *indexed, tested = rng.sample("xyz", rng.randint(2, 3))
        kind = table.columns[tested]
        conditions = CONDITIONS[:2] if kind.name == "datetime" else CONDITIONS
        condition = rng.choice(conditions).format(tested, sql_literal(kind.values[0]))
        connection.execute(
            f"create unique index {name}_part on {name} ({', '.join(indexed)}) where {condition}"
        )
    return table


class Comparison:
    """One schema on both sides. `differences` has the first unlisted one of each table."""

    def __init__(self, seed, source, connection):
        self.rng, self.source, self.connection = Random(seed), source, connection
        self.system = "postgres" if source.startswith("postgres") else "sqlite"
        self.differences, self.listed, self.program, self.compared = [], [], "", 0
        self.tables, self.cell = [], None
        is_file = self.system == "sqlite"
        connection.execute("pragma foreign_keys = on" if is_file else "create extension citext")
        for number in range(FAMILIES):
            parent = create_table(self.rng, connection, self.system, f"p{number}", None)
            child = create_table(self.rng, connection, self.system, f"c{number}", parent)
            self.tables += [parent, child]
        if not is_file:
            connection.execute(
                f"""create sequence tickets start {self.rng.randint(1, 999)} increment 5;
                select nextval('tickets') from generate_series(1, {self.rng.randint(0, 2)});
                create table files as select 1 id, lo_from_bytea(0, 'seed {seed}') body"""
            )

    def run(self, folder):
        for table in self.tables:
            for _ in range(WRITES_BEFORE):
                self.in_sql(self.draw_write(table)[0])
        self.adopt(folder)
        with open_app(compiled_program(str(folder / "main.cell")), folder / ".soma_data") as app:
            self.cell = app.Main
            if self.system == "postgres":
                self.compare_objects()
            for table in self.tables * WRITES_AFTER:
                if table in self.tables and self.compare_rows(table):
                    self.compare_lookup(table)
                    self.compare_write(table)

    def adopt(self, folder):
        with redirect_stdout(said := StringIO()), redirect_stderr(said):
            assert run_command(["new", str(folder), "--from", self.source]) == 0, said.getvalue()
            self.listed = said.getvalue().splitlines()
            if run_command(["import", str(folder), self.source, "--timezone", "UTC"]):
                lines = said.getvalue().splitlines()[len(self.listed) :]
                self.differences += [f"import: {x}" for x in lines if "matches" not in x][:2]
        self.program = (folder / "main.cell").read_text().rstrip()
        handlers = "".join(map(self.handlers, self.tables))
        if self.system == "postgres":
            draw = "_next_in_sequence_tickets()"
            handlers += f"\n    on ticket() {{ {draw if draw in self.program else '()'} }}"
            handlers += "\n    on file() [scan] { to_json(files.values) }"
        (folder / "main.cell").write_text(f"{self.program[:-1]}{handlers}\n}}\n")

    def handlers(self, table):
        key_type = "Int" if type(table.columns[table.key].values[0]) is int else "String"
        names = {"name": table.name, "record": table.name.capitalize()}
        source = HANDLERS.format(**names, key=self.field(table.key), key_type=key_type)
        for column in [*table.columns][1:]:
            folded = f'lowercase(row.{column} ?? "") == lowercase(wanted ?? "")'
            follows_list = self.is_listed(table, column, "compare with lowercase()")
            test = folded if follows_list else f"row.{column} == wanted"
            source += LOOKUP.format(**names, column=column, test=test)
        return source

    def field(self, column):
        return "row_number" if column == "rowid" and "rowid: Int" not in self.program else column

    def is_listed(self, table, column, words):
        return any(f" {table.name}.{column}: " in line and words in line for line in self.listed)

    def differ(self, table, description):
        """Record a difference, if it is described, and stop using the tables that it spoils."""
        if description:
            types = ", ".join(f"{name} {kind.name}" for name, kind in table.columns.items())
            self.differences.append(f"{description}, in {table.name} ({types})")
        self.tables = [other for other in self.tables if other.name[1:] != table.name[1:]]

    def in_sql(self, statement):
        try:
            self.connection.execute(statement)
        except apsw.ConstraintError, psycopg.DataError, psycopg.IntegrityError:
            return False
        return True

    def sql_rows(self, table):
        """Return the rows as JSON has them, without the padding that SQL ignores."""

        def shown(column, cell):
            kind = table.columns[column]
            if cell is None or kind.name == "boolean":
                return cell if cell is None else bool(cell)
            if type(cell) is Decimal:
                return str(cell)
            return cell.rstrip() if kind.name.startswith("char") else kind.to_json(cell)

        rows = self.connection.execute(f"select {', '.join(table.columns)} from {table.name}")
        return [list(map(shown, table.columns, row)) for row in rows.fetchall()]

    def draw_write(self, table):
        """Return a statement, the key that it updates or deletes, and the row that it writes."""
        rng, keys = self.rng, sorted(row[0] for row in self.sql_rows(table))
        row = {
            name: rng.choice(kind.values + ([None] if name != table.key else []))
            for name, kind in table.columns.items()
        }
        if table.parent and rng.random() < 0.6:
            row["up"] = rng.choice(sorted(x[0] for x in self.sql_rows(table.parent)) or [None])
        if not keys or (choice := rng.random()) < 0.5:
            row = {name: x for name, x in row.items() if x and name in table.defaults} | {
                name: x for name, x in row.items() if name not in table.defaults
            }
            values = ", ".join(map(sql_literal, row.values()))
            return f"insert into {table.name} ({', '.join(row)}) values ({values})", None, row
        where = f"where {table.key} = {sql_literal(key := rng.choice(keys))}"
        if choice > 0.85:
            return f"delete from {table.name} {where}", key, None
        row[table.key] = rng.choice([key, key, rng.choice(keys)])
        changes = ", ".join(f"{name} = {sql_literal(x)}" for name, x in row.items())
        return f"update {table.name} set {changes} {where}", key, row

    def as_json(self, table, row):
        cells = ((name, x and table.columns[name].to_json(x)) for name, x in row.items())
        return json.dumps({self.field(name): cell for name, cell in cells})

    def in_soma(self, table, key, row):
        try:
            if row is None:
                getattr(self.cell, f"delete_{table.name}")(json.dumps(key))
            else:
                getattr(self.cell, f"write_{table.name}")(self.as_json(table, row), json.dumps(key))
        except SomaError as error:
            return error.message
        return ""

    def compare_write(self, table):
        statement, key, row = self.draw_write(table)
        self.connection.execute("begin")
        is_accepted, rejection = self.in_sql(statement), self.in_soma(table, key, row)
        self.connection.execute("commit" if is_accepted and not rejection else "rollback")
        self.compared += 1
        if is_accepted and rejection and not (row and self.may_reject(table, row)):
            self.differ(table, f"only Soma rejects {statement}: {rejection}")
        elif not is_accepted and not rejection:
            self.differ(table, "" if self.lacks_key(table) else f"only SQL rejects {statement}")

    def may_reject(self, table, row):
        for column, value in row.items():
            words = table.columns[column].listed.get(value)
            if words and self.is_listed(table, column, words):
                return True
        if row.get("up") is None or row["up"] in (x[0] for x in self.sql_rows(table.parent)):
            return False
        return self.is_listed(table, "up", "in another case")

    def lacks_key(self, table):
        """Return whether the foreign key of a table's family is listed as left out."""
        return self.is_listed(Table(f"c{table.name[1:]}", {}), "up", "the foreign key")

    def compare_rows(self, table):
        stored = json.loads(getattr(self.cell, f"rows_{table.name}")())
        rows = sorted(json.dumps([row[self.field(x)] for x in table.columns]) for row in stored)
        if rows == (wanted := sorted(map(json.dumps, self.sql_rows(table)))):
            return True
        sides = sorted({*wanted} - {*rows})[:1], sorted({*rows} - {*wanted})[:1]
        self.differ(table, "" if self.lacks_key(table) else "SQL has {}, Soma {}".format(*sides))
        return False

    def compare_lookup(self, table):
        column = self.rng.choice([*table.columns][1:])
        kind = table.columns[column]
        value = self.rng.choice([x for x in kind.values if x not in kind.listed])
        query = f"select count(*) from {table.name} where {column} = {sql_literal(value)}"
        [(wanted,)] = self.connection.execute(query).fetchall()
        count = getattr(self.cell, f"count_{table.name}_{column}")
        try:
            counted = count(self.as_json(table, {column: value}))
        except SomaError:  # the field cannot hold the value
            counted = 0
        self.compared += 1
        if counted != wanted:
            self.differences.append(f"{query} gives {wanted}, and {counted} in Soma ({kind.name})")

    def compare_objects(self):
        query = "select nextval('tickets'), lo_get(body) from files"
        [(ticket, content)] = self.connection.execute(query).fetchall()
        if (drawn := self.cell.ticket()) != ticket:
            self.differences.append(f"the sequence gives {ticket}, and {drawn} in Soma")
        if b64encode(content).decode() not in (files := self.cell.file()):
            self.differences.append(f"the large object {content} has become {files}")


def compare(seed, source, folder):
    """Fill an empty database, adopt it into `folder`, and return the finished `Comparison`."""
    with connect(source) as connection:
        comparison = Comparison(seed, source, connection)
        comparison.run(folder)
    return comparison

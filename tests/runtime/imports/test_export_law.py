"""Adopting a database, importing it and exporting it gives its tables, keys and values back."""

import json
import re
from contextlib import suppress
from datetime import UTC, datetime
from decimal import Decimal
from random import Random
from uuid import UUID

import pytest

from somac.cli import run_command
from somac.cli.data_commands.export import ExportOptions, export_data, output_of
from somac.data.sql.snapshot import open_snapshot
from tests.runtime.imports.adopted_projects import connect, create_project, execute
from tests.runtime.imports.generated_tables import NAMES, create_table, quoted
from tests.runtime.imports.import_service import Service
from tests.support.soak_cases import ci_keeps

pytestmark = pytest.mark.slow

FIXED = """create table wide (id int primary key, zip text, {flags});
    insert into wide (id, zip) values (1, '01067'), (2, '+1 (555) 010'), (3, '\\.');
    create table seats (hall text, seat int, primary key (hall, seat));
    create table tickets (code text primary key, hall text not null, seat int not null,
        foreign key (hall, seat) references seats (hall, seat))"""
"""A wide table, and empty ones with a foreign key of two columns."""


def normal(cell, declared):
    """Return a cell in a form that is the same for the equal values of a declared type."""
    if cell is None:
        return None
    with suppress(ValueError, TypeError, ArithmeticError):
        if declared.startswith("json"):
            return json.dumps(json.loads(cell), sort_keys=True)
        if declared.startswith("timestamp"):
            moment = datetime.fromisoformat(cell)
            return str(moment.astimezone(UTC) if moment.tzinfo else moment.replace(tzinfo=UTC))
        if declared.startswith("numeric"):
            return str(Decimal(str(cell)).normalize())
    return str(cell) if isinstance(cell, UUID) else cell


def rows_of(database, table, names, types):
    positions = [list(table.columns).index(name) for name in names]
    rows = ([row[at] for at in positions] for row in database.rows(table))
    return sorted(repr(list(map(normal, row, types))) for row in rows)


def require_same(source, copy, program):
    """Require that a copy has all that the source has and the program has not listed."""
    with open_snapshot(source) as old, open_snapshot(copy) as new:
        assert set(new.tables) == {f"main_{table.slot}" for table in old.tables.values()}
        for table in old.tables.values():
            back, columns = new.tables[f"main_{table.slot}"], table.columns.values()
            fields = {column.name: column.field for column in columns}
            added = [name for name in back.columns if name not in fields.values()]
            assert [name for name in back.columns if name not in added] == [*fields.values()]
            assert back.key == (*(added or map(fields.get, table.key)),)
            assert len(added) <= (f"{table.name}: it has no usable primary key" in program)
            types = [column.sql_type for column in columns]
            expected = rows_of(old, table, fields, types)
            assert rows_of(new, back, fields.values(), types) == expected
            unique = {frozenset(x.strip('"') for x in index.parts) for index in back.uniques}
            for index in table.uniques:
                names = (part.removeprefix('"').removesuffix('"') for part in index.parts)
                wanted = {fields[name.replace('""', '"')] for name in names}
                assert wanted in (*unique, {*back.key})
            for key in table.foreign_keys:
                parent, subject = old.tables[key.table], f"{table.name}.{', '.join(key.columns)}"
                own = tuple(map(fields.get, key.columns))
                theirs = tuple(parent.columns[name].field for name in key.referenced)
                kept = {x[:3]: x.on_delete for x in back.foreign_keys}
                action = kept.get((own, f"main_{parent.slot}", theirs))
                if f"{subject}: the foreign key" not in program:
                    assert action is not None, key
                    assert action == key.on_delete or f"{subject}: ON DELETE" in program


def require_refilled(source, backup, project):
    """Require that an export into the emptied source gives its rows back."""

    def contents():
        with open_snapshot(source) as database:
            return {
                name: rows_of(database, x, x.columns, [own.sql_type for own in x.columns.values()])
                for name, x in database.tables.items()
            }

    before = contents()
    emptying = "truncate {} cascade" if source.startswith("postgres") else "delete from {}"
    execute(source, ";".join(emptying.format(quoted(name)) for name in before))
    options = ExportOptions(source_tables=project / "source-tables.toml", timezone="UTC")
    assert export_data(backup, output_of(source), "", None, None, options) == 0
    assert contents() == before


def reload_from_csv(folder, copy):
    """Replace the rows of a copy in PostgreSQL by those that COPY reads from CSV files."""
    files = sorted(folder.iterdir())
    with connect(copy) as connection, connection.transaction():
        keys = "select conrelid::regclass::text, conname from pg_constraint where contype = 'f'"
        for table, name in connection.execute(keys).fetchall():
            connection.execute(f"alter table {table} alter constraint {name} initially deferred")
        connection.execute(f"truncate {', '.join(quoted(file.stem) for file in files)}")
        for file in files:
            statement = f"copy {quoted(file.stem)} from stdin (format csv, header match)"
            with connection.cursor().copy(statement) as rows:
                rows.write(file.read_bytes())


@pytest.mark.parametrize("system", ["sqlite", "postgres"])
@pytest.mark.parametrize("seed", ci_keeps(range(40), 0, 21))
def test_an_export_gives_the_source_back(seed, system, request, tmp_path, capsys):
    rng, keys, folder, is_postgres = Random(seed), [], tmp_path / "app", system == "postgres"
    source, copy = str(tmp_path / "old.db"), str(tmp_path / "new.db")
    if is_postgres:
        source, copy, _ = request.getfixturevalue("shard_urls")
    with connect(source) as connection:
        for name in rng.sample(NAMES.split(","), 6):
            create_table(rng, connection, name, keys, is_postgres)
    execute(source, FIXED.format(flags=", ".join(f"flag_{n} int" for n in range(101))))
    program = create_project(source, folder, capsys)
    assert run_command(["import", str(folder), source, "--timezone", "UTC"]) == 0, (
        capsys.readouterr()
    )
    service = Service(program, data=folder / ".soma_data")
    with service.app:
        importable = service.export(tmp_path / "all.db", "sqlite")
    backup, plain = importable.with_suffix(".backup"), ExportOptions(plain=True)

    assert export_data(backup, output_of(copy), "", None, None, plain) == 0
    require_same(source, copy, program)
    with open_snapshot(str(importable)) as database:
        assert {"zip", "flag_100"} <= {*database.tables["main_wide"].columns}
        tickets = database.tables["main_tickets"]
        assert ([*tickets.columns], tickets.key) == (
            ["key", "code", "hall", "seat", "json"],
            ("key",),
        )
    if is_postgres:
        assert export_data(backup, tmp_path / "csv", "csv", None, None, plain) == 0
        reload_from_csv(tmp_path / "csv", copy)
        require_same(source, copy, program)
    require_refilled(source, backup, folder)


@pytest.mark.parametrize("renamed", ["seats", "tickets", "hall", "code"])
def test_keys_survive_a_rename_that_leaves_the_titles_of_rules(renamed, tmp_path, capsys):
    source, copy = str(tmp_path / "old.db"), tmp_path / "new.db"
    execute(source, FIXED.format(flags="flag int"))
    program = create_project(source, tmp_path / "app", capsys)
    program = re.sub(rf'(".*?")|\b{renamed}\b', lambda match: match[1] or "other", program)
    program = re.sub(r"(other: Map<.*> \[)", rf"\1was {renamed}, ", program)
    program = program.replace("other: String", f"other: String [was {renamed}]")
    service = Service(program, data=tmp_path / "data")
    with service.app:
        backup = service.export(tmp_path / "all.jsonl", "jsonl").with_suffix(".backup")
    assert export_data(backup, copy, "", None, None, ExportOptions(plain=True)) == 0
    seats, tickets, hall, code = (
        "other" if name == renamed else name for name in ("seats", "tickets", "hall", "code")
    )
    with open_snapshot(str(copy)) as database:
        child = database.tables[f"main_{tickets}"]
        assert (child.key, database.tables[f"main_{seats}"].key) == ((code,), (hall, "seat"))
        assert [key[:2] for key in child.foreign_keys] == [((hall, "seat"), f"main_{seats}")]

"""An import reads the tables that the project was made from, or it stops."""

from contextlib import closing, suppress
from types import SimpleNamespace

import apsw
import psycopg
import pytest

from somac.cli import run_command
from somac.data.source_record import RECORD_FILE, SourceRecord
from somac.data.sql import snapshot
from somac.data.sql.names import snake_case
from somac.data.sql.selection import Selection
from somart import SomaError
from tests.runtime.imports.adopted_projects import execute
from tests.runtime.imports.import_service import Service

SHOP = """cell type Order { id: Int, note: String? }
cell Shop { memory { orders: Map<Int, Order> [persistent] } }"""
ORDERS = """create table orders (id integer primary key, note text);
    insert into orders values (1, 'a');"""


def recorded(tmp_path, script, left_out=()):
    execute(source := str(tmp_path / "old"), script)
    with snapshot.open_snapshot(source) as database:
        SourceRecord.of(database, left_out).write(tmp_path)
    return source, tmp_path / RECORD_FILE


@pytest.mark.parametrize(
    ("change", "reason"),
    [
        ("create table refunds (id)", "the table 'refunds' is new"),
        ("drop table other", "the table 'other' is missing"),
        ("alter table orders add paid int", "the column 'orders.paid' is new"),
        ("alter table orders drop note", "the column 'orders.note' is missing"),
        ("drop table other; create table other (id text)", "'text' instead of 'int'"),
        ("drop table other; create table other (id int primary key)", r"key of 'other' is \(id\)"),
    ],
)
def test_a_changed_catalog_stops_the_import(tmp_path, change, reason):
    source, record = recorded(tmp_path, ORDERS + "create table other (id int)")
    execute(source, change)
    shop = Service(SHOP)
    with pytest.raises(SomaError, match=reason):
        shop.load(source, record=record)
    execute(source := str(tmp_path / "unchanged"), ORDERS + "create table other (id int)")
    assert shop.load(source, record=record) == (1, 0, 0)


def test_tables_can_be_left_out_and_slots_renamed(tmp_path):
    source, record = recorded(tmp_path, ORDERS, ["audit_*", "o*"])
    execute(source, "create table audit_log (id int references orders)")
    text = record.read_text().replace('slot = "orders"', 'slot = "sales"')
    record.write_text(text.replace('field = "note"', 'field = "remark"'))
    shop = Service(SHOP.replace("orders", "sales").replace("note", "remark"))
    assert (shop.load(source, record=record), shop.lines) == ((1, 0, 0), [])


def test_a_mirror_follows_the_renames_that_the_record_lacks(tmp_path):
    source, record = recorded(tmp_path, ORDERS)
    shop = Service("""cell type Order { id: Int, remark: String? [was note] }
        cell Shop {
            memory { sales: Map<Int, Order> [persistent, was orders] }
            on read() { sales.values }
        }""")
    assert shop.load(source, record=record) == (1, 0, 0)
    execute(source, "delete from orders; insert into orders values (2, 'b')")
    assert (shop.load(source, record=record, existing="mirror"), shop.lines) == ((1, 0, 0), [])
    assert shop("read") == [{"id": 2, "remark": "b"}]


@pytest.mark.parametrize(
    ("name", "identifier"),
    [
        *(("ДатаЗаказа", "data_zakaza"), ("ЩИ", "shchi"), ("größe", "grosse"), ("Łódź", "lodz")),
        *(("πόλη", "poli"), ("なまえ", "namae"), ("名前", "u540d_u524d"), ("שם", "shin_mem")),
        *(("OrderID", "order_id"), ("", "column")),
    ],
)
def test_names_in_any_script_stay_distinct(name, identifier):
    assert snake_case(name, "column") == identifier


CLIENTS = """create table "клиенты" (id integer primary key, "имя" text, "город" text);
    create table "заказы" (id integer primary key);
    insert into "клиенты" values (1, 'Ann', 'Riga'); insert into "заказы" values (7);"""


@pytest.mark.slow
def test_a_new_project_records_its_source(tmp_path, capsys):
    source, folder = str(tmp_path / "old"), tmp_path / "app"
    execute(source, CLIENTS)
    assert run_command(["new", str(folder), "--from", source]) == 0
    assert "klienty.gorod: город" in (folder / "main.cell").read_text()
    assert run_command(["import", str(folder), source]) == 0
    execute(source, 'create table "возвраты" (id integer primary key)')
    assert run_command(["import", str(folder), source]) == 1
    assert "the table 'возвраты' is new" in capsys.readouterr().err


NUMBERED = """cell type Client { id: Int, column: String?, column_2: String? }
    cell Shop { memory { table: Map<Int, Client> } on read() { table.values } }"""
RENAMED_SLOT = NUMBERED.replace("table", "klienty").replace("Client> }", "Client> [was table] }")
RENAMED_FIELDS = RENAMED_SLOT.replace("column: String?", "imya: String? [was column]").replace(
    "column_2: String?", "gorod: String? [was column_2]"
)


@pytest.mark.parametrize(
    ("program", "options", "advice"),
    [
        (NUMBERED, {}, r"'клиенты' .* has table: rename .* `klienty`, .* `\[was table\]`"),
        (NUMBERED, {"into": "table"}, "'имя' .* has column, column_2: rename .* `imya`"),
        (RENAMED_SLOT, {}, "'имя' .* has column, column_2: rename .* `imya`"),
        (RENAMED_SLOT, {"fields": ["column=имя"]}, r"`gorod`, .* `\[was column_2\]`"),
    ],
)
def test_names_without_their_letters_stop_the_import(tmp_path, program, options, advice):
    execute(source := str(tmp_path / "old"), CLIENTS + 'drop table "заказы"')
    shop = Service(program)
    with pytest.raises(SomaError, match=advice):
        shop.load(source, **options)
    assert shop("read") == []


@pytest.mark.parametrize(
    ("program", "fields"),
    [(RENAMED_FIELDS, []), (RENAMED_SLOT, ["column=имя", "column_2=город"])],
)
def test_such_names_can_be_renamed_or_mapped(tmp_path, program, fields):
    execute(source := str(tmp_path / "old"), CLIENTS)
    shop = Service(program)
    assert shop.load(source, fields=fields) == (1, 0, 0)
    assert [[*row.values()] for row in shop("read")] == [[1, "Ann", "Riga"]]


@pytest.mark.parametrize("query", ["", "select * from orders"])
def test_a_busy_sqlite_file_is_waited_for(tmp_path, monkeypatch, query):
    execute(source := str(tmp_path / "old"), ORDERS)
    shop = Service(SHOP)
    with closing(apsw.Connection(source)) as writer:
        writer.execute("begin exclusive; insert into orders values (2, 'b')")
        clock = SimpleNamespace(sleep=lambda _seconds: writer.execute("commit"))
        monkeypatch.setattr(snapshot, "time", clock)
        assert shop.load(source, query=query, into="orders") == (2, 0, 0)


@pytest.mark.slow
def test_postgresql_tables_are_locked_before_the_snapshot(database_url, monkeypatch):
    execute(database_url, ORDERS)
    reload = "truncate orders; insert into orders values (2, 'b'), (3, 'c')"
    read_catalog, reloads = snapshot.PostgresSource, []

    def reloading(connection):
        database = read_catalog(connection)
        with suppress(psycopg.errors.LockNotAvailable):
            execute(database_url, f"set lock_timeout = 50; {reload}")
            reloads.append(True)
        return database

    monkeypatch.setattr(snapshot, "PostgresSource", reloading)
    assert Service(SHOP).load(database_url) == (2, 0, 0)
    assert reloads == [True]


@pytest.mark.slow
def test_a_changed_sequence_stops_the_import(database_url, tmp_path):
    execute(database_url, ORDERS + "create sequence invoice start 70; create sequence spare")
    with snapshot.open_snapshot(database_url) as database:
        SourceRecord.of(database, Selection(excluded=["spare"]).apply(database)).write(tmp_path)
    record = tmp_path / RECORD_FILE
    execute(database_url, "alter sequence invoice rename to bill")
    shop = Service(SHOP.replace("] }", "]  sequence_invoice: Map<String, Int> [persistent] }"))
    with pytest.raises(SomaError, match=r"'public.bill' is new; .* 'public.invoice' is missing"):
        shop.load(database_url, record=record)
    record.write_text(record.read_text().replace("public.invoice", "public.bill"))
    assert shop.load(database_url, record=record) == (2, 0, 0)
    slotless = Service(SHOP)
    assert slotless.load(database_url, record=record) == (1, 0, 0)
    assert slotless.lines == ["warning: the sequence bill is left out, because it has no slot"]

"""The tables of `soma export`: their types and constraints, and how a copy is replaced."""

import math
import signal
import sys
from decimal import Decimal

import psycopg
import pytest

from somac.cli import run_command
from somac.cli.data_commands.export import ExportOptions, export_data, output_of
from somart.core.values import Variant
from tests.runtime.imports.adopted_projects import connect, execute
from tests.runtime.imports.import_service import Service
from tests.support import forked

pytestmark = pytest.mark.slow

SOURCE = """
cell type Plan { variants { Free, Paid = "pro" } }
cell type User { id: Int, email: String, plan: Plan = Free, tags: List<String> = [] }
cell type Order { user: Int?, total: Decimal, at: DateTime, rate: Float, count: Int, extra: Any }
cell Shop {
    memory {
        users: Map<Int, User> [persistent, unique(lowercase(email)), unique(id, plan)]
        orders: Map<String, Order> [persistent, references(user -> users, set_null)]
        likes: Map<(Int, String), Bool> [persistent, references(_key[0] -> users, cascade)]
        visits: List<Int> [persistent]
    }
    state flow { initial: open  open -> paid }
    on add(user: User) { users.set(user.id, user)  likes.set((user.id, "x"), true) }
    on order(key: String, order: Order) { orders.set(key, order)  transition(key, "paid") }
}"""
ORDER = {"user": 1, "total": Decimal("9.50"), "at": "2028-02-29T09:30:00.00000100Z", "rate": 0.5}
ORDER |= {"count": 1, "extra": {"a": [1]}}
TABLES = ["flow", "flow_history", "likes", "orders", "users", "visits_log"]


def backup_of(folder, *calls, source=SOURCE):
    """Make calls on the data in a folder, and return a backup."""
    folder.mkdir(exist_ok=True)
    service = Service(source, data=folder / "data")
    with service.app:
        for call in calls:
            service(*call)
        service.export(folder / "rows.jsonl", "jsonl").unlink()
    return folder / "rows.backup"


@pytest.fixture(scope="module")
def backups(tmp_path_factory):
    """An earlier backup, and a later one of a changed program with values that need wide types."""
    ann = {"id": 1, "email": "a@x", "plan": Variant("Plan", "Paid"), "tags": ['a"\\', "NULL", ""]}
    calls = [("add", ann), ("order", "o1", ORDER)]
    odd = {"total": Decimal("0.1234567890123456789"), "rate": math.nan, "count": 2**70}
    more = [("add", {"id": 2, "email": "b@x"}), ("order", "o2", ORDER | odd | {"extra": "\0"})]
    changed = SOURCE.replace("= [] }", "= [], note: String? }").replace("visits:", "hits:")
    earlier = backup_of(tmp_path_factory.mktemp("earlier"), *calls)
    return earlier, backup_of(tmp_path_factory.mktemp("later"), *calls, *more, source=changed)


@pytest.fixture(params=["sqlite", "postgres"])
def copy(request, tmp_path):
    is_file = request.param == "sqlite"
    return str(tmp_path / "copy.db") if is_file else request.getfixturevalue("database_url")


def export(backup, output, schema=""):
    return export_data(backup, output_of(output), "", None, None, ExportOptions(True, True, schema))


def query(database, statement):
    with connect(database) as connection:
        return connection.execute(statement).fetchall()


def tables_of(database):
    listing = "select name from sqlite_schema where type = 'table'"
    if database.startswith("postgres"):
        listing = "select tablename from pg_tables where schemaname = 'public'"
    return sorted(name.removeprefix("shop_") for (name,) in query(database, listing))


def test_the_declared_constraints_hold_in_the_copy(backups, copy, capsys):
    assert export(backups[0], copy) == 0
    assert (tables_of(copy), capsys.readouterr().err) == (TABLES, "")
    enforce = "" if copy.startswith("postgres") else "pragma foreign_keys = on;"
    for violation in (
        "insert into shop_users select id, 'other', 'Free', tags from shop_users",
        "insert into shop_users select 2, 'A@X', plan, tags from shop_users",
        "insert into shop_users select 2, null, plan, tags from shop_users",
        "insert into shop_likes values (1, 'x', false)",
        "insert into shop_likes values (2, 'x', false)",
    ):
        with pytest.raises(Exception, match="constraint"):
            execute(copy, enforce + violation)
    execute(copy, f"{enforce} delete from shop_users")
    assert query(copy, 'select "user", (select count(*) from shop_likes) from shop_orders') == [
        (None, 0)
    ]


def test_the_options_of_the_command(backups, copy, capsys):
    command, is_file = ["export", str(backups[0]), "-o", copy], not copy.startswith("postgres")
    assert run_command([*command, "--plain"]) == 0
    assert run_command(command) == (1 if is_file else 0)
    assert run_command([*command, "--plain", "--replace"]) == 0
    assert query(copy, "select id from shop_users") == [(1,)]
    assert run_command([*command, "--replace", "--format", "csv"]) == 2
    assert run_command([*command, "--schema", "other"]) == (2 if is_file else 0)
    assert "@" not in "".join(capsys.readouterr())


def test_postgres_has_the_declared_types(backups, database_url):
    assert export(backups[0], database_url, "Reports") == 0
    listed = ("u.id", "plan", "tags", "total", "at", "rate", "extra", "since")
    types = ", ".join(f"pg_typeof({column})::text" for column in listed)
    source = 'from "Reports".shop_users u, "Reports".shop_orders, "Reports".shop_flow'
    time = "timestamp with time zone"
    assert query(database_url, f"select {types} {source}") == [
        ("bigint", "text", "text[]", "numeric", time, "double precision", "jsonb", time)
    ]
    assert query(database_url, f"select plan, tags, extra, date_part('us', at) {source}") == [
        ("pro", ['a"\\', "NULL", ""], {"a": [1]}, 1)
    ]
    assert export(backups[0], database_url, "soma") == 1


def test_a_refresh_replaces_only_its_own_tables(backups, copy, capsys):
    execute(copy, "create table shop_notes (body text); insert into shop_notes values ('mine')")
    assert export(backups[0], copy) == 0
    execute(copy, "create view report as select id, email from shop_users group by id")
    execute(copy, "create index by_plan on shop_users (plan)")
    execute(copy, "create table shop_hits_log (n int)")
    assert export(backups[1], copy) == 1
    assert "has made these tables: shop_hits_log" in capsys.readouterr().err
    assert query(copy, "select * from report") == [(1, "a@x")]

    execute(copy, "drop table shop_hits_log; alter table shop_flow rename to archive")
    for _ in range(2):
        assert export(backups[1], copy) == 0, capsys.readouterr().err
    assert tables_of(copy) == sorted({*TABLES, "archive", "hits_log", "notes"} - {"visits_log"})
    assert query(copy, "select * from report order by id") == [(1, "a@x"), (2, "b@x")]
    assert query(copy, "select body, id from shop_notes, archive") == [("mine", "o1")]
    [row] = query(
        copy,
        "select total, count, rate, note from shop_orders, shop_users u"
        " where key = 'o2' and u.id = 2",
    )
    assert [str(x).lower() for x in row] == ["0.1234567890123456789", str(2**70), "nan", "none"]
    assert ("U+FFFD" in capsys.readouterr().err) == copy.startswith("postgres")
    execute(copy, "drop index by_plan")


def test_a_report_sees_one_copy_and_no_deletion_cascades(backups, database_url, capsys):
    assert export(backups[0], database_url) == 0
    with psycopg.connect(database_url) as report:
        report.isolation_level = psycopg.IsolationLevel.REPEATABLE_READ
        report.execute("select 1")
        assert export(backups[1], database_url) == 0
        assert report.execute("select id from shop_users").fetchall() == [(1,)]
    execute(database_url, "create table mine (id bigint references shop_users on delete cascade)")
    execute(database_url, "insert into mine values (2)")
    assert export(backups[0], database_url) == 1
    assert "mine has a foreign key to shop_users" in capsys.readouterr().err
    assert query(database_url, "table mine") == [(2,)]


def test_a_string_of_json_in_an_untyped_slot_stays_a_string(tmp_path):
    source = """cell Shop {
        memory { notes: Map<String, Any> [persistent] }
        on fill() { notes.set("string", "[1]")  notes.set("list", [1]) }
    }"""
    export(backup_of(tmp_path, ["fill"], source=source), copy := str(tmp_path / "copy.db"))
    rows = query(copy, "select key, value from shop_notes order by key")
    assert rows == [("list", "[1]"), ("string", '"[1]"')]


def test_a_violated_constraint_is_left_out(copy, tmp_path, capsys):
    lax = SOURCE.replace("unique(lowercase(email))", "indexed(email)")
    lax = lax.replace(", references(user -> users, set_null)", "")
    users = [("add", {"id": n, "email": email}) for n, email in enumerate(["a@x", "A@x"])]
    backup_of(tmp_path, *users, ("order", "o1", ORDER | {"user": 7}), source=lax)
    assert export(backup_of(tmp_path), copy) == 0
    warnings = capsys.readouterr().err
    assert 'shop_users lacks UNIQUE (lower("email"))' in warnings
    assert 'shop_orders lacks FOREIGN KEY ("user")' in warnings
    assert warnings.count("lacks") == 2
    assert query(copy, "select count(*) from shop_users, shop_orders") == [(2,)]


KILLED = """
import os, sys, apsw, psycopg
from pathlib import Path
from somac.cli import run_command
from somac.cli.data_commands.export import ExportOptions, export_data, output_of

def kill_at(statement):
    if str(statement).lower().startswith(("analyze", 'insert into main."shop_likes')):
        os.kill(os.getpid(), 9)
    return True

def trace(connection):
    connection.execute("pragma cache_size = 1; pragma cache_spill = 1")  # so the file changes
    connection.exec_trace = lambda _cursor, statement, _values: kill_at(statement.strip())

run = psycopg.Connection.execute
psycopg.Connection.execute = lambda self, sql, *args: kill_at(sql) and run(self, sql, *args)
apsw.connection_hooks.append(trace)
export_data(Path(sys.argv[1]), output_of(sys.argv[2]), "", None, None, ExportOptions(True, True))
"""


def test_a_kill_leaves_the_earlier_copy_whole(backups, copy):
    def contents():
        return {name: query(copy, f"select * from shop_{name}") for name in tables_of(copy)}

    assert export(backups[0], copy) == 0
    before = contents()
    killed = forked.run([sys.executable, "-c", KILLED, backups[1], copy], check=False)
    assert killed.returncode == -signal.SIGKILL
    assert contents() == before
    assert export(backups[1], copy) == 0
    assert len(contents()["users"]) == 2


def test_a_copy_accepts_new_rows_and_lists_what_it_omits(tmp_path, copy, capsys):
    source = """cell type Plan { variants { Free, Paid = "pro" } }
    cell type User {
        id: Int, name: String [min_length(2)], plan: Plan = Paid, motto: String = "it's 5%",
        is_new: Bool = true, tags: List<String> = ["a"], limit: Int? = -3,
    }
    cell Shop {
        memory { users: Map<Int, User> [persistent] }
        rule "no roots" [enforced] for user in users { user.name != "root" }
        on add(name: String) { let id = next_id()  users.set(id, { id, name }) }
        on remove(id: Int) { users.delete(id) }
    }"""
    calls = [("add", "ann"), ("add", "bob"), ("remove", 2)]
    insert = "insert into shop_users (name) values ('eve') returning *"
    for at, version in enumerate([source, source, source.replace("Int? = -3", "String?")]):
        assert export(backup_of(tmp_path / str(at), *calls, source=version), copy) == 0
        [stored], [added] = query(copy, "select * from shop_users"), query(copy, insert)
        assert added[2:] == stored[2:]
        assert added[0] > (2 if copy.startswith("postgres") else 1)
        omitted = 'shop_users omits the checks of name, plan; rule "no roots"\n'
        assert omitted in capsys.readouterr().out

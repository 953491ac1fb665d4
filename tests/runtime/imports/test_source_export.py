"""An adopted database is changed through routes, and exported back into its own schema."""

import pytest

from somac.cli import run_command
from tests.runtime.imports.adopted_projects import connect, create_project, execute
from tests.support.nodes import ServedNode
from tests.support.ports import free_port

pytestmark = pytest.mark.slow

POSTGRES = """
create schema crm; create type mood as enum ('so so', 'fine'); create sequence numbers start 100;
create table crm."Customers" (
    id int generated always as identity primary key, "fullName" text not null, code char(4),
    mood mood not null default 'so so', tags text[] not null default '{}', extra jsonb,
    photo bytea, pause interval, loud text generated always as (upper("fullName")) stored,
    seen timestamptz, last_order bigint);
create table orders (
    id bigserial primary key, customer int not null references crm."Customers",
    number int not null default nextval('numbers'), status text not null default 'new',
    total numeric(8, 2) not null check (total > 0), placed timestamp not null default now());
alter table crm."Customers" add foreign key (last_order) references orders;
create unique index one_open on orders (customer) where status = 'open';
create table audit (what text, size int) partition by list (size);
create table audit_rest partition of audit default;
create function note() returns trigger language plpgsql
    as $$ begin insert into audit values ('order', 1); return new; end $$;
create trigger noted after insert on orders for each row execute function note();
create materialized view totals as select id, total from orders with no data;
create materialized view revenue as select sum(total) from totals with no data;
"""
POSTGRES_ROWS = r"""
insert into crm."Customers" ("fullName", code, tags, extra, photo, pause, seen) values
    (E'Ann\t"\\N', 'ab', '{"a,b",NULL}', '"text"', '\x00ff', '2 days',
        '2028-01-01 10:00:00.000001Z'),
    ('', null, '{}', '{"a": [1.5]}', null, null, null),
    ('Gone', null, '{}', null, null, null, null);
"""
SQLITE = """
create table "Customers" (
    id integer primary key autoincrement, "fullName" text not null, vip boolean default 0,
    extra json, photo blob, loud text as (upper("fullName")), seen timestamp,
    last_order integer references orders);
create table orders (
    id integer primary key autoincrement, customer int not null references "Customers",
    number int not null default 100, status text not null default 'new',
    total decimal not null check (total > 0), placed datetime not null default current_timestamp);
create table audit (what text, size int);
create trigger noted after insert on orders begin insert into audit values ('order', 1); end;
"""
SQLITE_ROWS = """
insert into "Customers" ("fullName", vip, extra, photo, seen) values
    ('Ann', 1, '"text"', x'00ff', 1830000000), ('', 0, '[1.5]', null, null),
    ('Gone', 0, null, null, null);
"""
ROWS = """
insert into orders (customer, total, placed) values
    (1, 9.5, '2028-07-01 09:30:00.123456'), (2, 1, '2028-01-01 00:00:00');
delete from {customers} where id = 3; update {customers} set last_order = 1 where id = 1;
"""
ROUTES = """
    memory { visits: Map<Int, Int> [persistent] }
    on place() [POST "/orders", public] {
        let order: Orders = { ..._defaults_of_orders(), NEW_ID customer: 2, total: 5 }
        orders.set(order.id, order)
        visits.set(1, 1)
        order
    }
    on cancel(id: Int) [DELETE "/orders/{id}", public] { orders.delete(id) }
    on home()"""
ZONE = ["--timezone", "Europe/Zurich"]


def query(database, statement):
    with connect(database) as connection:
        return connection.execute(statement).fetchall()


def changed_through_routes(project, backup, has_default_id):
    """Back up the data after some requests. Return an added order, and one that was deleted."""
    main = project / "main.cell"
    routes = ROUTES.replace("NEW_ID", "" if has_default_id else "id: next_id(),")
    main.write_text(main.read_text().replace("    on home()", routes))
    options = ["-p", str(free_port()), "--data", str(project / ".soma_data")]
    with ServedNode(project.parent, "node", "", *options, program=main) as node:
        added, deleted = (node.wait_ready().request("POST", "/orders")[1] for _ in range(2))
        for key in (2, deleted["id"]):
            assert node.request("DELETE", f"/orders/{key}")[1] == {"result": True}
        assert run_command(["backup", node.address, "-o", str(backup)]) == 0
    return added, deleted


@pytest.mark.parametrize("system", ["sqlite", "postgres"])
def test_the_original_inserts_work_after_an_export(system, request, tmp_path, capsys):
    schema, rows, customers = SQLITE, SQLITE_ROWS, '"Customers"'
    source, target, other = (str(tmp_path / f"{name}.db") for name in "abc")
    if system == "postgres":
        schema, rows, customers = POSTGRES, POSTGRES_ROWS, 'crm."Customers"'
        source, target, other = request.getfixturevalue("shard_urls")
    execute(source, schema + rows + ROWS.format(customers=customers))
    create_project(source, project := tmp_path / "app", capsys)
    assert run_command(["import", str(project), source, *ZONE]) == 0, capsys.readouterr()
    backup = tmp_path / "backup"
    added, deleted = changed_through_routes(project, backup, system == "postgres")
    export = ["export", str(backup), *ZONE, "--source-tables", str(project / "source-tables.toml")]
    capsys.readouterr()

    execute(target, schema)
    assert run_command([*export, "-o", target]) == 0, capsys.readouterr()
    assert capsys.readouterr().err == "warning: Main.visits is left out, because it has no table\n"
    for untouched in (f"{customers} order by id", "audit", "orders where id = 1"):
        statement = f"select * from {untouched}"
        assert query(target, statement) == query(source, statement)
    assert query(target, "select id, total from orders where id > 1") == [(added["id"], 5)]
    if system == "postgres":
        assert query(target, "select * from revenue") == [(14.5,)]

    insert = "insert into orders (customer, total) values ({}) returning id, number, status"
    [(key, number, status)] = query(target, insert.format("1, 2"))
    assert (key > deleted["id"], number, status) == (
        True,
        104 if system == "postgres" else 100,
        "new",
    )
    signup = f"""insert into {customers} ("fullName") values ('Eve') returning id, loud"""
    assert query(target, signup) == query(source, signup) == [(4, "EVE")]
    assert query(target, "select count(*) from audit") == [(3,)]
    enforce = "pragma foreign_keys = on;" if system == "sqlite" else ""
    for invalid in ("1, 0", "99, 1"):
        with pytest.raises(Exception, match="constraint"):
            query(target, enforce + insert.format(invalid))

    assert run_command([*export, "-o", target]) == 1
    assert "these tables have rows" in capsys.readouterr().err
    execute(other, schema.replace("total > 0", "total > 6"))
    assert run_command([*export, "-o", other]) == 1
    assert "constraint" in capsys.readouterr().err
    assert query(other, f"select count(*) from {customers}") == [(0,)]
    execute(other, "alter table orders add note text")
    assert run_command([*export, "-o", other]) == 1
    assert "'orders.note' is new" in capsys.readouterr().err


def export_of_one_row(project, source, target, field_type, capsys):
    """Adopt a table, store a row with its own number, and return the export's exit code."""
    for database in (source, target):
        binary = "blob" if database.endswith(".db") else "bytea"
        number = "int" if database.endswith(".db") else "serial"
        execute(database, f"create table docs (id integer primary key, no {number}, body {binary})")
    create_project(source, project, capsys)
    main = project / "main.cell"
    row = "{ id: 1, no: 7, body: () }"
    route = f'on put() [PUT "/doc", public] {{ docs.set(1, {row}) }}\n on home()'
    main.write_text(main.read_text().replace("Bytes?", field_type).replace("on home()", route))
    with ServedNode(project.parent, "node", "", "-p", str(free_port()), program=main) as node:
        node.wait_ready().request("PUT", "/doc")
        record = str(project / "source-tables.toml")
        return run_command(["export", node.address, "--source-tables", record, "-o", target])


def test_a_file_is_not_written_to_a_binary_column_as_json(tmp_path, capsys):
    source, target = (str(tmp_path / f"{name}.db") for name in "ab")
    assert export_of_one_row(tmp_path / "app", source, target, "File?", capsys) == 1
    assert "docs.body (blob) cannot hold a File?" in capsys.readouterr().err
    assert query(target, "select * from docs") == []


def test_a_sequence_outside_the_key_continues_above_its_column(shard_urls, tmp_path, capsys):
    source, target, _ = shard_urls
    assert export_of_one_row(tmp_path / "app", source, target, "Bytes?", capsys) == 0
    assert query(target, "insert into docs (id) values (2) returning no") == [(8,)]

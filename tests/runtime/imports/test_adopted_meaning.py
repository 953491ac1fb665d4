"""What `soma new --from` carries over or lists, and the options that select tables."""

import pytest

from somac.cli import run_command
from somac.cli.data_commands.export import compiled_program
from somart import SomaError
from somart.embedded import open_app
from tests.runtime.imports.adopted_projects import create_project, execute, exported
from tests.runtime.imports.import_service import Service
from tests.support.commands import call_soma
from tests.support.nodes import ServedNode
from tests.support.ports import free_port
from tests.support.postgres import database_name

pytestmark = pytest.mark.slow

CATALOG = """
create extension citext; create extension lo;
create collation loose (provider = icu, locale = 'und-u-ks-level2', deterministic = false);
create type pair as (a int, b int); create type unused as enum ('a');
create domain positive as int; alter domain positive add check (value > 0) not valid;
create sequence invoice_number start 70001; create sequence wheel maxvalue 5 cycle;
create table tags (name citext primary key, code char(3) unique, nick text collate loose unique);
create table posts (id int generated always as identity (increment 2) primary key,
    number int default nextval('invoice_number'), made timestamp(0) default now(),
    token uuid default gen_random_uuid(), luck float4 default random(), tag citext references tags,
    code varchar(5) references tags (code), body lo, other oid, p pair, n positive, few smallint[],
    odd numeric(2, -1), price numeric(4, 2) default 1.005, place int unique deferrable,
    wide numeric(65, 30) default 1.5, digits text, amount text,
    extra jsonb not null default '{}');
create unique index on posts ((digits::int)); create unique index on posts ((amount::numeric));
create table old (code char(3) primary key, body oid);
create statistics correlated on number, n from posts;
create function touch() returns trigger language plpgsql as 'begin return new; end';
create trigger touched before update on posts for each row execute function touch();
create view names as select name from tags; comment on table tags is 'Tags';
insert into tags values ('Tea', 'US', 'x'); insert into old values ('US', lo_from_bytea(7, 'a'));
insert into posts (tag, code, body, other) values ('tea', 'US ', lo_from_bytea(0, 'text'), 1);
"""
IN_ORDER = (
    *("posts.other: any large objects", "posts.few: the limits", "posts.n: the check"),
    *("posts.tag: the foreign key", "posts: trigger touched", "tags.nick: the collation loose"),
    *("posts.id: the step", "posts.luck: the default random()", "posts.made: the rounding"),
    *("posts.odd: the precision", "posts.p: the type pair", "posts: DEFERRABLE"),
    *("extension citext", "function touch", "statistics object correlated", "type unused"),
    *("view names", "posts.made: the default now()", "the comments"),
)
ADD = """on add() {
        let row: Posts = { ..._defaults_of_posts(), code: "US" }
        posts.set(row.id, row)
        "{row.number ?? 0} {row.price ?? 0} {row.made != ()} {row.token != ()}"
    }
    memory {"""
RELEASED = """cell type Old { code: String [max_length(3)], body: Int? }
cell Shop {
    memory { old: Map<String, Old> [persistent]  invoice_number: Map<String, Int> [persistent] }
    on body() { old["US "]?.body }
}"""


def test_a_catalog_is_translated_or_listed(database_url, tmp_path, capsys):
    folder = tmp_path / "app"
    execute(database_url, CATALOG)
    program = create_project(database_url, folder, capsys)
    positions = [program.index(line) for line in IN_ORDER]
    assert positions == sorted(positions)
    assert "unique(lowercase(nick))" in program
    assert "sequence wheel: its bounds" in program
    assert "posts.id: GENERATED ALWAYS" in program
    assert "posts.extra: NOT NULL" in program
    assert f'= decimal("1.5{"0" * 29}")' in program
    for name in ("digits", "amount"):
        assert f"the unique index on ((({name})::" in program
    execute(database_url, "select setval('invoice_number', 80000, false)")
    assert run_command(["import", str(folder), database_url, "--timezone", "UTC"]) == 0, (
        capsys.readouterr()
    )
    (post,) = exported(folder)["posts"]
    assert [post[name] for name in ("tag", "code", "body", "other")] == ["tea", "US", "dGV4dA==", 1]
    (folder / "main.cell").write_text(program.replace("memory {", ADD))
    with open_app(compiled_program(str(folder / "main.cell")), folder / ".soma_data") as app:
        assert [app.Main.add(), app.Main.add()] == [f"8000{n} 1.01 true true" for n in (0, 1)]
    released = Service(RELEASED)
    assert released.load(database_url) == (1, 0, 0)
    assert released("body") == 7


def test_columns_that_are_named_like_references_hold_large_ids(database_url, tmp_path, capsys):
    references = ["object_id", "created_by", "post"]
    columns = ", ".join(f"{name} int not null" for name in [*references, "stock"])
    execute(database_url, f"create table posts (id serial primary key, {columns})")
    program = create_project(database_url, tmp_path / "app", capsys)
    assert "stock: Int [ge(-2147483648), le(2147483647)]" in program
    assert program.count("le(2147483647)") == 1


def test_rowids_and_the_collations_of_sqlite(tmp_path, capsys):
    source, folder = str(tmp_path / "old"), tmp_path / "app"
    execute(
        source,
        """create virtual table search using fts5(body);
        insert into search (rowid, body) values (9, 'a');
        create table key (rowid text); insert into key (_rowid_, rowid) values (4, 'a');
        create table new (name text collate nocase unique on conflict ignore, at datetime,
            code text collate rtrim, is_open bool, unsure datetime);
        create unique index open on new (code, at) where is_open and not unsure;
        create unique index closed on new (lower(code)) where not is_open;
        insert into new (name, at, unsure) values ('É', 1700000000, 1700000000),
            ('é', '2024-01-01 10:00:00.000 +01:00', 1700000000123)""",
    )
    program = create_project(source, folder, capsys)
    for expected in (
        *("lowercase() equates more letters", "unique(name)", "ON CONFLICT IGNORE"),
        *("new.code: the collation RTRIM", "unsure: Int?", 'the unique index on ("code", "at")'),
        "lowercase(other.code) == lowercase(new_.code)",
    ):
        assert expected in program
    assert run_command(["import", str(folder), source]) == 0
    slots = exported(folder)
    assert slots["search"] == [{"rowid": 9, "body": "a"}]
    assert slots["key"] == [{"rowid_": 4, "rowid": "a"}]
    times = [row["at"] for row in slots["new"]]
    assert times == ["2023-11-14T22:13:20.000Z", "2024-01-01T09:00:00.000Z"]
    released = Service("""cell type Row { row_number: Int, body: String? }
        cell Shop { memory { search: Map<Int, Row> [persistent] }
            on body() { search[1]?.body } }""")
    assert released.load(source) == (1, 0, 0)
    assert released("body") == "a"


def test_unix_times_need_their_unit_outside_columns_of_times(tmp_path):
    program = """cell type Row { id: Int, at: DateTime }
        cell Shop { memory { rows: Map<Int, Row> [persistent] }  on at() { rows[1]?.at } }"""
    (tmp_path / "rows.jsonl").write_text('{"id": 1, "at": 1500}')
    (tmp_path / "rows.csv").write_text("id,at\n1,-0.5\n")
    shop = Service(program)
    assert shop.load(tmp_path / "rows.jsonl") == (0, 0, 1)
    assert "--date-format unix, unix_ms or unix_us" in shop.lines[0]
    for name, unit, time in (
        ("rows.jsonl", "unix_ms", "1970-01-01T00:00:01.500Z"),
        ("rows.jsonl", "at=unix_us", "1970-01-01T00:00:00.00150000Z"),
        ("rows.csv", "%s", "1969-12-31T23:59:59.500Z"),
    ):
        assert shop.load(tmp_path / name, date_formats=[unit], existing="replace") == (1, 0, 0)
        assert shop("at") == time
    with pytest.raises(SomaError, match="fractions of a microsecond"):
        shop.load(tmp_path / "rows.csv", date_formats=["unix_us"])


PARTS = """create table users (id int primary key); create table logs (id int primary key);
    create table orders (id int primary key, buyer int references users, ticket serial);
    create schema sales; create table sales.leads (id int primary key)"""
HIDDEN = """create schema audit; create table audit.events (id serial);
    create table secrets (id int); create table fenced (id int);
    alter table fenced enable row level security; grant select on fenced to public"""


def test_a_part_of_a_database_is_adopted(database_url, postgres_server, tmp_path, capsys):
    execute(database_url, PARTS)
    postgres_server.execute(HIDDEN, database_name(database_url))

    def adopt(name, *options):
        code = run_command(["new", str(tmp_path / name), "--from", database_url, *options])
        return code, "".join(capsys.readouterr())

    def imported(name):
        assert run_command(["import", str(tmp_path / name), database_url]) == 0
        lines = capsys.readouterr().out.splitlines()
        return sorted(line.partition(":")[0] for line in lines if "matches" in line)

    code, said = adopt("all", "--exclude", "log*")
    assert code == 0
    for expected in (
        "audit.events: this role",
        "public.secrets: this role",
        "fenced: row security",
    ):
        assert expected in said
    assert "orders.buyer: the foreign key to users" in adopt("orders", "--table", "orders")[1]
    assert adopt("sales", "--schema", "sales")[0] == 0
    for options, reason in (
        (("--table", "ordres"), "no table matches 'ordres'"),
        (("--schema", "sale"), "found audit, public, sales"),
        (("--schema", "audit"), "cannot use its schema"),
    ):
        code, said = adopt("none", *options)
        assert (code, reason in said) == (1, True), said
    execute(database_url, "create table log_2 (id int)")
    assert imported("all") == ["leads", "orders", "sequence orders_ticket_seq", "users"]
    assert imported("orders") == ["orders", "sequence orders_ticket_seq"]
    assert imported("sales") == ["leads"]


def test_an_indented_json_array_is_one_error(tmp_path):
    shop = Service(RELEASED)
    (tmp_path / "old.json").write_text('\n[\n  {"code": "US"}\n]\n')
    with pytest.raises(SomaError, match="this is a JSON array, not JSON Lines"):
        shop.load(tmp_path / "old.json")


def test_a_restore_rewinds_a_sequence_only_if_it_is_told_to(database_url, tmp_path, capsys):
    execute(database_url, "create sequence bills start 70; create table t (id int primary key)")
    folder, backup = tmp_path / "app", tmp_path / "backup"
    create_project(database_url, folder, capsys)
    call_soma("import", folder, database_url).check()
    options = "--data", str(folder / ".soma_data"), "-p", str(free_port())
    with ServedNode(tmp_path, "a", "", *options, program=folder / "main.cell") as node:
        call_soma("backup", node.wait_ready().address, "-o", backup).check()
    for target in (["--database", database_url], ["--data", tmp_path / "restored"]):
        done = call_soma("restore", backup, *target)
        assert (done.code, "Main.sequence_bills" in done.err) == (2, True)
    call_soma("restore", backup, *target, "--rewind-sequences").check()

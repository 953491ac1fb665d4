"""`soma new --from`, and `soma import` of a whole database."""

from base64 import b64encode
from hashlib import pbkdf2_hmac

import pytest

from somac.cli import run_command
from somac.cli.data_commands.export import compiled_program
from somart import SomaError
from somart.core.base import limits
from somart.embedded import open_app
from tests.runtime.imports.adopted_projects import create_project, execute, exported
from tests.runtime.imports.import_service import Service
from tests.support.nodes import ServedNode

pytestmark = pytest.mark.slow

RENTALS = """
create type rating as enum ('G', 'PG-13');
create domain year as int check (value between 1901 and 2155);
create sequence numbers start 70;
create table "Film List" (
    "FilmID" int primary key default nextval('numbers'), code char(4) unique, made year,
    rating rating default 'PG-13', ratings rating[] default '{G}', words tsvector, grid int[],
    price numeric(4, 2) not null default 4.99 check (price > 0), fee money, host inet,
    kind varchar(5) check (kind in ('new', 'old')), stars int check (stars in (1, 2)),
    title text check (title <> '' and length(title) < 9) check (title ~ '^A'),
    first date check (first > '2000-01-01'), last date, check (last >= first),
    changed timestamp default now(), twice int generated always as (made * 2) stored);
create unique index on "Film List" (lower(title));
create unique index on "Film List" (made) where stars = 1;
create table store (id serial primary key, manager int not null);
create table staff (id int primary key, store int not null references store on update cascade,
    likes char(4) references "Film List" (code) on delete set null);
create table payment (at timestamptz, id int, primary key (at, id)) partition by range (id);
create table payment_1 partition of payment default;
create table refund (id int, at timestamptz, foreign key (at, id) references payment);
create table ratings (r rating primary key, stricter rating references ratings);
create schema old; create table old.store (id int);
create view titles as select title from "Film List";
insert into "Film List" (code, made, words, grid, fee, host, kind, title)
    values ('ab', 2006, 'a:1 b', '{{1},{2}}', 1200.5, '127.0.0.1', 'new', 'Ace');
select nextval('numbers');
insert into store values (1, 1); insert into staff values (1, 1, 'ab');
alter table store add foreign key (manager) references staff;
insert into payment values ('2024-01-01 00:00:00.0001Z', 1), ('2024-01-01 00:00:00.0002Z', 1);
insert into refund select id, at from payment; insert into old.store values (1), (1);
"""
CREATE = """on add() { let id = next_id()  film_list.set(id, { film_id: id })  id }
    on remove() { film_list.delete(70)  staff[1]?.likes }
    memory {"""


def test_a_postgresql_database_moves_into_another(shard_urls, tmp_path, capsys):
    (source, target, _), folder = shard_urls, tmp_path / "app"
    execute(source, RENTALS)
    program = create_project(source, folder, capsys)
    for expected in (
        *("made: Int? [ge(1901), le(2155)]", "rating: Rating? = Rating.Pg13", "FilmListKind?"),
        *('[lt(100), gt(0)] = decimal("4.99")', "title: String? [min_length(1), max_length(8)]"),
        *("unique(lowercase(title))", "references(likes -> film_list.code, set_null)"),
        *("Map<(DateTime, Int), Payment>", "payment.has((row.at, row.id))", "row.stars == 2"),
        *(
            "row.last >= row.first",
            "view titles",
            "the default now()",
            "title ~",
            "unique(made) where",
        ),
    ):
        assert expected in program
    for more in (["--database", target], ["--database", target], ["--dry-run"], []):
        command = ["import", str(folder), source, "--timezone", "UTC", *more]
        assert run_command(command) == 0, capsys.readouterr().err
        assert capsys.readouterr().out.count("matches") == 7
    (film,) = exported(folder)["film_list"]
    values = [film[name] for name in ("code", "words", "grid", "fee", "host", "ratings", "twice")]
    assert values == ["ab", "'a':1 'b'", "{{1},{2}}", "1200.50", "127.0.0.1", ["G"], 4012]
    (folder / "main.cell").write_text(program.replace("memory {", CREATE))
    spec = compiled_program(str(folder / "main.cell"))
    for database in (None, target):
        with open_app(spec, None if database else folder / ".soma_data", database=database) as app:
            assert app.Main.add() > 71
            assert app.Main.remove() is None


def test_sqlite_may_break_its_own_declarations(tmp_path, capsys):
    source, folder = str(tmp_path / "old"), tmp_path / "app"
    execute(
        source,
        """create table [A B] (id numeric primary key, n int, day date, [c] varchar(1),
            notes blob sub_type text default null, rate real default(0), -- check (this)
            check ([rate] >= (0)));
        create table b (k text primary key, good int references "a b", bad int references [A B]);
        insert into [A B] values (1, '', '2020-01-01 10:00', 'xy', 'abcd', 1),
            (2, 5, '2020-01-01', null, null, 0);
        insert into b values (null, 1, 9)""",
    )
    program = create_project(source, folder, capsys)
    assert "references(good -> a_b)" in program
    assert "b.bad: the foreign key to A B, which does not hold" in program
    assert "rate: Float? [ge(0.0)] = 0.0" in program
    assert run_command(["import", str(folder), source]) == 1
    assert "expected a time with an offset (or pass --timezone)" in capsys.readouterr().err
    assert run_command(["import", str(folder), source, "--timezone", "UTC"]) == 0
    first = exported(folder)["a_b"][0]
    assert [*first.values()] == [1, "", "2020-01-01T10:00:00.000Z", "xy", "abcd", 1.0]
    execute(source, "update b set bad = 8")
    with ServedNode(tmp_path, "app", "", program=folder / "main.cell") as node:
        bus = node.wait_ready().bus
        assert run_command(["import", bus, source, "--timezone", "UTC"]) == 1
    assert "b: 1 in the source, 1 in Main.b, 1 missing or different" in capsys.readouterr().out


def test_the_active_users_of_django_can_log_in(tmp_path, capsys):
    source, folder = str(tmp_path / "old"), tmp_path / "app"
    digest = b64encode(pbkdf2_hmac("sha256", b"tea", b"salt", 9)).decode()
    execute(
        source,
        f"""create table django_migrations (id integer primary key);
        create table requests (day date primary key); create table dates (day date);
        create table auth_user (id integer primary key, username text unique, is_active bool,
            is_staff bool, last_login datetime, password text);
        insert into auth_user (username, is_active) values ('ann', 1), ('bob', 0);
        update auth_user set password = 'pbkdf2_sha256$9$salt${digest}'""",
    )
    create_project(source, folder, capsys)
    assert run_command(["import", str(folder), source]) == 0
    with ServedNode(tmp_path, "app", "", program=folder / "main.cell") as node:
        node.wait_ready()
        for name, password, status in (("ann", "tea", 200), ("ann", "", 401), ("bob", "tea", 401)):
            body = {"username": name, "password": password}
            assert node.request("POST", "/login", body)[0] == status


CYCLE = """cell type Row { id: Int, other: Int }
cell Shop { memory {
    a: Map<Int, Row> [persistent, references(other -> b)]
    b: Map<Int, Row> [persistent, references(other -> a)]
} }"""


@pytest.fixture
def cycle(tmp_path):
    rows = ", ".join(f"({n}, {n})" for n in range(6))
    table = "create table {0} (id integer primary key, other int references {1});"
    table += "insert into {0} values " + rows + ";"
    execute(str(tmp_path / "old"), table.format(*"ab") + table.format(*"ba"))
    return str(tmp_path / "old")


def test_a_cycle_may_exceed_one_transaction(cycle, monkeypatch):
    monkeypatch.setattr(limits, "IMPORT_ROWS", 4)
    assert Service(CYCLE).load(cycle) == (12, 0, 0)


@pytest.mark.parametrize("system", ["sqlite", "postgres"])
def test_all_tables_are_read_from_one_snapshot(system, request, tmp_path, monkeypatch):
    is_file = system == "sqlite"
    source = str(tmp_path / "old") if is_file else request.getfixturevalue("database_url")
    tables = "create table a as select 1 id, 1 other; create table b as select * from a"
    execute(source, tables + ("; pragma journal_mode = wal" if is_file else ""))
    monkeypatch.setattr(limits, "IMPORT_BATCH_BYTES", 1)
    shop = Service(CYCLE.replace(", references(other -> b)", ""))
    command = shop.command

    def deleting(sent):
        if '"store"' in sent.payload:
            execute(source, "delete from b")
        return command(sent)

    shop.command = deleting
    assert shop.load(source) == (2, 0, 0)


def load_cell(tmp_path, kind, cell, **options):
    shop = Service(f"""cell type Row {{ id: Int, x: {kind} }}
        cell Shop {{ memory {{ rows: Map<Int, Row> [persistent] }}  on x() {{ rows[1]?.x }} }}""")
    (tmp_path / "rows.csv").write_text(f"id,x\n1,{cell}\n")
    assert shop.load(tmp_path / "rows.csv", **options) == (1, 0, 0), shop.lines
    return shop("x")


@pytest.mark.parametrize(
    ("kind", "cell", "accepted"),
    [
        ("Float", "9007199254740993", 2.0**53),
        ("Any", "[0.12345678901234567890]", [0.12345678901234568]),
        ("Map", '"{""a"": 1, ""a"": 2}"', {"a": 2}),
        ("Date", "2024-01-01 10:00", "2024-01-01"),
        ("DateTime", "2024-01-01T10:00:00.0000001Z", "2024-01-01T10:00:00.000Z"),
        ("DateTime", "2024-03-31 02:30", "2024-03-31T01:30:00.000Z"),
    ],
)
def test_a_loss_stops_the_import_unless_it_is_accepted(tmp_path, kind, cell, accepted):
    with pytest.raises(SomaError, match="line 2: the column 'x' would lose"):
        load_cell(tmp_path, kind, cell, timezone="CET")
    assert load_cell(tmp_path, kind, cell, timezone="CET", accepted_losses=["x"]) == accepted


@pytest.mark.parametrize(
    ("kind", "cell", "options", "value"),
    [
        *(("String?", cell, {}, cell) for cell in (" ", " a ", "'a")),
        ("String?", "'=1", {"trim": False}, "'=1"),  # Soma's own download has the same bytes
        ("String", " '=1 ", {"trim": True}, "=1"),
        ("Int", " 7 ", {}, 7),
        ("Float", "0.10000000000000001", {}, 0.1),
        ("Any", "7", {"json_columns": ["x"]}, 7),
        ("Date", "1/2/2024", {"date_formats": ["%m/%d/%Y", "x=%d/%m/%Y"]}, "2024-02-01"),
    ],
)
def test_a_cell_is_read_as_the_options_say(tmp_path, kind, cell, options, value):
    assert load_cell(tmp_path, kind, cell, **options) == value

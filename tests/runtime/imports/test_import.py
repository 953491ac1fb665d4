"""`soma import` of other systems' data."""

import sqlite3
from contextlib import closing
from decimal import Decimal

import psycopg
import pytest

from somart import SomaError
from somart.core.base import limits
from somart.core.schema.start import check_schema_blocking
from tests.runtime.imports.import_service import Service

SOURCE = """
cell type User {
    id: Int, full_name: String [min_length(1)], credit: Decimal, active: Bool = true
    note: String?, tags: List<String> = [], seen: DateTime?, photo: Bytes?, boss: Int?
}
cell Shop {
    memory {
        users: Map<Int, User> [persistent, unique(full_name)]
        visits: List<Int> [persistent]
    }
    rule "bosses exist" [enforced] users.values |> all(u => u.boss == () || users.has(u.boss ?? 0))
    state account { initial: new  new -> open { effect { visits.append(-1) } }  open -> closed }
    on add(full_name: String) {
        let id = next_id()
        users.set(id, { id, full_name, credit: decimal(0) })
        id
    }
    on everyone() { users.values }
    on status(id: Int) { get_status(id) }
    on log() { visits.list }
}"""
CLEAN = "id,full_name,credit\n1,Zoë,9.50\n2,Bob,0\n"


@pytest.fixture
def shop(tmp_path):
    service = Service(SOURCE)

    def load_text(content, name="users.csv", **options):
        (tmp_path / name).write_bytes(content.encode() if type(content) is str else content)
        return service.load(tmp_path / name, **options)

    service.load_text = load_text
    return service


def fields(shop, *names):
    return [tuple(user[name] for name in names) for user in shop("everyone")]


@pytest.mark.parametrize(
    ("content", "options"),
    [
        *((CLEAN.replace(",", separator), {}) for separator in ",;|\t"),
        *((CLEAN.encode(codec), {}) for codec in ("utf-8-sig", "utf-16", "utf-16-be", "cp1252")),
        *((CLEAN.replace("\n", end), {}) for end in ("\r\n", "\r", ",\n\n")),
        (CLEAN.encode("cp850"), {"csv": {"encoding": "cp850"}}),
        (CLEAN.replace("id,full_name", "ID, Full Name"), {}),
        (CLEAN.replace("id,full_name", "pk,who"), {"fields": ["id=pk", "full_name=who"]}),
        ("sep=;\n" + CLEAN.replace(",", ";").replace(".", ","), {"csv": {"decimal": ","}}),
        ("Users\n\n" + CLEAN, {"csv": {"skip": 1}}),
        *((title + CLEAN, {}) for title in ("Users\n", "Users,,\n", "Exported,today\nby,Ann\n")),
        (CLEAN.partition("\n")[2], {"header": "id,full_name,credit"}),
        (
            '{"id": 1, "full_name": "Zoë", "credit": 9.50}\n\n'
            '{"credit": 0, "fullName": "Bob", "id": 2}',
            {"form": "jsonl"},
        ),
    ],
)
def test_a_file_imports_like_the_clean_one(shop, content, options):
    assert shop.load_text(content, **options) == (2, 0, 0)
    assert str(fields(shop, "id", "full_name", "credit", "active")) == str(
        [(1, "Zoë", Decimal("9.50"), True), (2, "Bob", Decimal(0), True)]
    )


def test_an_assumed_code_page_is_named(shop):
    assert shop.load_text(CLEAN.replace("Zoë", "Jiří Dvořák").encode("cp1250")) == (2, 0, 0)
    assert fields(shop, "full_name") == [("Jiří Dvořák",), ("Bob",)]
    assert any("is read as Windows-1250; name another with --encoding" in x for x in shop.lines)


@pytest.mark.parametrize(
    ("content", "cause"),
    [
        (CLEAN.replace("Zoë", "Zoë,A"), "line 2: 4 fields, but the header has 3.*--skip"),
        (CLEAN.partition("\n")[2], "--header"),
        (CLEAN.replace("credit", "id"), "2 columns have the name 'id'"),
        (CLEAN.replace("Bob", '"Bob'), "line 3: the quote"),
        (CLEAN.encode() + b"3,Zo\xeb,1\n", "line 4: byte 0xEB .*name the encoding"),
        (CLEAN.replace(",", "\t").replace("Bob", "\\N"), "--format copy"),
        (b"%PDF\0\0", "not text"),
        (b"PK\3\4\0\0xlsx.", "damaged or incomplete"),
        ("", "empty"),
    ],
)
def test_an_unreadable_file_names_the_cause(shop, content, cause):
    with pytest.raises(SomaError, match=cause):
        shop.load_text(content)
    assert shop("everyone") == []


def test_each_rejected_row_is_named_and_the_others_are_stored(shop):
    rows = [
        "1,Ann,1,",
        "2,,1,",
        "3,Ann,1,",
        "1,Cy,1,",
        "5,Di,x,",
        "6,Ed,1,99",
        "7,Flo,1,9",
        "8,Gus",
        "9,Hal,1,",
    ]
    assert shop.load_text("\n".join(["id,full_name,credit,boss", *rows]))[::2] == (3, 6)
    assert len({line.split(": ")[1] for line in shop.lines}) == 6
    for reason in (
        "3: full_name",
        "4: unique",
        "5: Shop.users has",
        "6: credit",
        "7: rule",
        "9: 2 f",
    ):
        assert any(f"users.csv line {reason}" in line for line in shop.lines), shop.lines
    assert fields(shop, "full_name") == [("Ann",), ("Flo",), ("Hal",)]


def test_deferred_rules_are_validated_afterwards(tmp_path):
    shop = Service(SOURCE, data=tmp_path / "data")
    (tmp_path / "users.csv").write_text("id,full_name,credit,boss\n1,Ann,1,9")
    with shop.app:
        check_schema_blocking(shop.app, shop.lines.append)
        assert shop.load(tmp_path / "users.csv", defer_rules=True) == (1, 0, 0)
        check_schema_blocking(shop.app, shop.lines.append)
    assert '"bosses exist" does not hold' in shop.lines[-1]


def test_states_are_set_without_effects_and_ids_continue(shop):
    content = "id,full_name,credit,status,other\n4,Ann,1,open,\n5,Bob,1,closed,\n6,Cy,1,lost,"
    assert shop.load_text(content, state="status", accepted_losses=["other"]) == (2, 0, 1)
    assert "no field for the column 'other'" in shop.lines[0]
    assert [shop("status", n) for n in (4, 5, 6)] == ["open", "closed", "new"]
    assert (shop("log"), shop("add", "Cy")) == ([], 7)
    assert shop.load_text("id,full_name,credit\n20,Di,none") == (0, 0, 1)
    assert shop("add", "Ed") == 21


@pytest.mark.slow
@pytest.mark.parametrize("slot", ["users", "visits"])
def test_an_import_resumes_after_a_lost_response(shop, slot, monkeypatch):
    monkeypatch.setattr(limits, "IMPORT_BATCH_BYTES", 8000)
    content = "id,full_name,credit,value\n" + "".join(
        f'{n},"a\n\n{n}",1,{n % 3}\n' for n in range(900)
    )
    options = {"into": slot, "accepted_losses": ["value"]}
    command, calls = shop.command, []

    def failing(sent):
        calls.append(command(sent))
        if len(calls) == 4:
            raise SomaError("no response")
        return calls[-1]

    shop.command = failing
    with pytest.raises(SomaError, match="no response"):
        shop.load_text(content, **options)
    stored, unchanged, _ = shop.load_text(content, existing="keep", **options)
    assert 0 < stored == 900 - unchanged < 900
    if slot == "visits":
        assert shop("log") == [0, 1, 2] * 300
        with pytest.raises(SomaError, match="--existing append"):
            shop.load_text(content, into=slot)


def test_sqlite_has_numbers_for_bools_and_times_without_a_zone(shop, tmp_path):
    with closing(sqlite3.connect(tmp_path / "old")) as database:
        database.execute(
            """create table users as select 1 id, 'Ann' full_name, 9.5 credit, 0 active,
            '2028-07-01 12:00:00' seen, x'00ff' photo"""
        )
    assert shop.load(tmp_path / "old") == (0, 0, 1)
    assert "--timezone" in shop.lines[0]
    assert shop.load(tmp_path / "old", timezone="Europe/Paris") == (1, 0, 0)
    assert fields(shop, "active", "seen", "photo") == [
        (False, "2028-07-01T10:00:00.000Z", b"\0\xff")
    ]


@pytest.mark.slow
@pytest.mark.parametrize("form", ["query", "csv", "text"])
def test_postgresql_by_query_or_copy(shop, form, database_url):
    query = r"""select n id, E'a\t"\\\n%' || n full_name, 12345678901234567890.10 credit,
        n = 1 active,
        case n when 1 then '' end note, array['a b', 'NULL', '"', ''] tags,
        '2028-07-01 12:00+02'::timestamptz seen, '\x00ff'::bytea photo
        from generate_series(1, 2) n"""
    if form == "query":
        shop.load(database_url, query=query, into="users")
    else:
        copy = f"copy ({query}) to stdout (format {form}, header)"
        with psycopg.connect(database_url) as connection, connection.cursor().copy(copy) as data:
            shop.load_text(b"".join(data), form=form.replace("text", "copy"))
    assert shop.lines == []
    assert fields(shop, "full_name", "active", "note") == [
        ('a\t"\\\n%1', True, ""),
        ('a\t"\\\n%2', False, None),
    ]
    assert fields(shop, "credit", "tags", "seen", "photo")[0] == (
        *(Decimal("12345678901234567890.10"), ["a b", "NULL", '"', ""]),
        *("2028-07-01T10:00:00.000Z", b"\0\xff"),
    )

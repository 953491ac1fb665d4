"""The read-only SQL views of slots and state machines."""

import math
import re
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from decimal import Decimal
from functools import partial

import psycopg
import pytest
import trio

from somart.core.base.secret_text import MASK
from somart.core.executor.app import App
from somart.core.node.database_url import DatabaseUrl
from somart.core.storage.rows import TableEntry
from somart.core.storage.value_codec import encode
from somart.core.txn.transaction import CURRENT
from somart.core.values import Variant
from somart.core.values.masking import mask
from somart.core.values.scalars import SCALARS
from somart.core.values.slot_keys import ESCAPE
from somart.postgres.store.sql_views import view_definitions, views
from somart.postgres.store.sql_views.ordinary_values import cast_string
from somart.postgres.store.store import PostgresStore
from tests.support.postgres import PASSWORD, USER, database_name, url_of
from tests.support.programs import compile_text
from tests.support.waiting import wait_until

SOURCE = """
cell type Order { id: String, total: Int, rate: Float, paid: Bool?, key: Bytes, lines: List<Int> }
cell Shop {
    memory {
        orders: Map<String, Order> [persistent]
        ints: Map<String, Int> [persistent]
        floats: Map<String, Float> [persistent]
        strings: Map<String, String> [persistent]
        anything: Map<String, Any> [persistent]
        brief: Map<String, Bool> [persistent, ttl(1ms)]
        lasting: Map<String, Bool> [persistent, ttl(1d)]
        secrets: Map<String, String> [persistent, encrypted]
        mine: Map<String, Int> [ephemeral]
    }
    state flow { initial: new  new -> paid -> sent }
    scale { replicas: 2 }
    on note(value: Int) { ints.append(value) }
    on flag(key: String) {
        brief.set(key, true)
        lasting.set(key, true)
        secrets.set(key, "hidden")
    }
    on move(id: String, state: String) { transition(id, state) }
}
"""
ORDER = {"id": "o1", "total": 2**70, "rate": 0.1, "paid": None, "key": b"\0\xff", "lines": [1, 2]}


def compiled(source):
    return compile_text(source, path="shop.cell")


async def store_row(app, key, value, slots=("orders", "ints", "floats", "strings", "anything")):
    """Store a row without checking its type or escaping its key, as an older program could."""
    for slot in slots:
        CURRENT.get().write(app.engine.known(f"Shop.{slot}"), key, TableEntry(value))


@pytest.fixture
def start(database_url, tmp_path):
    """Start a node, make calls and return the lines that it has logged.

    The call "store" is one of `store_row`.
    """
    (tmp_path / "key").write_bytes(bytes(32))

    def run(*calls, source=SOURCE, spec=None):
        spec, lines = spec or compiled(source), []
        store = PostgresStore(spec, DatabaseUrl(database_url), key_file=tmp_path / "key")
        store.notify = lines.append

        async def serve():
            with App(spec, store) as app:
                async with store.running(app.events):
                    for handler, *args in calls:
                        if handler == "store":
                            await app.run(app.top_level[0], True, partial(store_row, app, *args))
                        else:
                            await app.invoke("Shop", handler, args)

        trio.run(serve)
        return lines

    return run


@contextmanager
def session(url):
    with psycopg.connect(url, autocommit=True) as connection:
        connection.execute("set search_path = soma_views")

        def sql(statement):
            cursor = connection.execute(statement)
            return cursor.fetchall() if cursor.description else []

        yield sql


@pytest.fixture
def sql(database_url):
    with session(database_url) as run:
        yield run


@pytest.fixture
def analyst(postgres_server, database_url):
    """A session of a role without any privileges."""
    name = f"analyst_{database_name(database_url)}"
    postgres_server.execute(f"create role {name} login password '{PASSWORD}'")
    with session(url_of(database_name(database_url), postgres_server.port, user=name)) as run:
        run.role = name
        yield run


def test_records_and_scalars_have_typed_columns(start, sql):
    values = {
        "order": ORDER,
        "int": -(10**30),
        "float": 1e-320,
        "string": "ü\\000",
        "inf": -math.inf,
    }
    start(*(("store", *item) for item in values.items()), ("note", 7), ("note", 5))
    assert sql("select id, total, rate, paid, field_key, lines from shop_orders where id > ''") == [
        tuple(ORDER.values())
    ]
    assert dict(sql("select key, value from shop_ints where value is not null")) == {
        "int": -(10**30)
    }
    floats = dict(sql("select key, value from shop_floats where value is not null"))
    assert floats == {"int": -1e30, "float": 1e-320, "inf": -math.inf}
    assert sql("select value from shop_strings where key = 'string'") == [("ü\\000",)]
    assert sql("select position, value from shop_ints_log order by 1") == [(1, 7), (2, 5)]
    types = "select pg_typeof(total)::text, pg_typeof(rate)::text, pg_typeof(paid)::text"
    assert sql(f"{types} from shop_orders limit 1") == [("numeric", "double precision", "boolean")]


def test_no_value_makes_a_view_fail(start, sql):
    shown = {
        "nul\0key": ("a\0\\\0", "a\ufffd\\\ufffd"),
        "surrogate": ("\ud800 😀 \udc00", "\ufffd 😀 \ufffd"),
        "nested": (
            {"\0": ["\\u0000", 'a "NaN" \\', "\udfff😀", math.nan, -math.inf, ""]},
            {"\ufffd": ["\\u0000", 'a "NaN" \\', "\ufffd😀", "NaN", "-Infinity", ""]},
        ),
        "nan": (math.nan, "NaN"),
        "unit": (None, None),
        "huge": ({"total": 1.5, "rate": 10**400, "key": "=", "paid": "yes"},) * 2,
        "json": ('{"id": "parsed", "rate": 1e-999}', {"id": "parsed", "rate": 0.0}),
        "almost json": ('{"id": ', '{"id": '),
        "deep": ("[" * 100_000, "[" * 100_000),
        "reserved": ({"__map__": 1, "b": b"x"}, {"__map__": 1, "b": "eA=="}),
        "variants": (
            [
                Variant("S", "Empty"),
                Variant("S", "Dot", (1, [])),
                Variant("S", "Box", None, {"w": 2}),
            ],
            ["Empty", {"_type": "Dot", "items": [1, []]}, {"_type": "Box", "w": 2}],
        ),
    }
    start(*(("store", key, value) for key, (value, _) in shown.items()))
    assert dict(sql("select key, value from shop_anything")) == {
        key.replace("\0", "\ufffd"): value for key, (_, value) in shown.items()
    }
    for view in ("orders", "ints", "floats", "strings"):
        assert len(sql(f"select * from shop_{view}")) == len(shown)
    assert sql("select key from shop_floats where value = 'NaN'") == [("nan",)]
    assert sql("select id from shop_orders where id is not null") == [("parsed",)]
    assert sql("select total, rate, paid, field_key from shop_orders where key = 'huge'") == [
        (None,) * 4
    ]


def test_expired_reserved_and_encrypted_data_is_hidden(start, sql):
    start(("flag", "a"), ("store", "__b", True, ["lasting"]))
    wait_until(lambda: not sql("select from shop_brief"), "the row has expired")
    lasting = "select key, value, (expires_at - written_at)::text from shop_lasting"
    assert sql(lasting) == [("a", True, "1 day")]
    assert sql("select * from shop_secrets") == [("a",)]
    assert sql("select to_regclass('shop_mine')") == [(None,)]


def test_a_state_machine_has_its_states_and_history(start, sql):
    start(("move", "a\tb", "paid"), ("move", "a\tb", "sent"), ("move", "c", "paid"))
    recent = "since between now() - interval '10 minutes' and now() + interval '1 minute'"
    assert sql(f"select id, state from shop_flow where {recent} order by id") == [
        ("a\tb", "sent"),
        ("c", "paid"),
    ]
    history = "select position, state, handler from shop_flow_history where id <> 'c' order by 1"
    assert sql(history) == [(1, "paid", "move"), (2, "sent", "move")]
    assert sql("select max(at) from shop_flow_history") == sql("select max(since) from shop_flow")


def test_an_escaped_entity_id_is_shown_as_the_program_gave_it(start, sql):
    start(("move", f"{ESCAPE}a", "paid"))
    for view in ("shop_flow", "shop_flow_history"):
        assert sql(f"select id from {view}") == [(f"{ESCAPE}a",)]


def test_views_are_read_only_and_need_no_other_privilege(start, sql, analyst):
    start(("store", "a", ORDER), ("move", "a", "paid"))
    sql(f"grant usage on schema soma_views to {analyst.role}")
    sql(f"grant select on shop_orders, shop_flow_history to {analyst.role}")
    assert analyst("select id, field_key from shop_orders") == [("o1", ORDER["key"])]
    assert analyst("select state from shop_flow_history") == [("paid",)]
    for hidden in ("shop_ints", "soma.rows"):
        with pytest.raises(psycopg.errors.InsufficientPrivilege):
            analyst(f"select from {hidden}")
    for (view,) in sql("select viewname from pg_views where schemaname = 'soma_views'"):
        with pytest.raises(psycopg.errors.ObjectNotInPrerequisiteState):
            sql(f"delete from {view}")


def test_long_and_colliding_names_are_distinct_and_stable(start, sql):
    def program(*slots):
        memory = " ".join(f"{slot}: Map<String, Int> [persistent]" for slot in slots)
        writes = "\n".join(f'{slot}.set("{slot}", 1)' for slot in slots)
        return (
            f"cell Shop {{ memory {{ {memory} }} scale {{ replicas: 1 }} on put() {{ {writes} }} }}"
        )

    def contents():
        views = sql("select viewname from pg_views where schemaname = 'soma_views'")
        return {row[0]: view for (view,) in views for row in sql(f'select * from "{view}"')}

    first = ("a", "a_log", "x" * 70 + "1", "x" * 70 + "2")
    assert start(("put",), source=program(*first)) == []
    before = contents()
    assert (before["a"], before["a_log"], len(set(before.values()))) == ("shop_a", "shop_a_log", 4)
    assert start(("put",), source=program("A", *reversed(first))) == []
    after = contents()
    assert after.pop("A").startswith("shop_a_")
    assert after == before


def test_a_changed_view_keeps_its_grants(start, sql, analyst):
    start(("store", "a", ORDER))
    sql(f"grant usage on schema soma_views to {analyst.role}")
    sql(f"grant select on shop_ints to {analyst.role}")
    sql(f"grant select (id, total) on shop_orders to {analyst.role}")
    versions = "select xmin::text from pg_rewrite where ev_class = 'shop_floats'::regclass"
    unchanged = sql(versions)
    changed = SOURCE.replace("total: Int, ", "").replace("Map<String, Int>", "Map<String, Bool>")
    assert start(source=changed) == []
    assert analyst("select id from shop_orders") == [("o1",)]
    assert analyst("select pg_typeof(value)::text from shop_ints") == [("boolean",)]
    assert sql(versions) == unchanged


def test_dependent_views_and_running_queries_only_cause_warnings(start, sql, database_url):
    start()
    sql("create view public.report as select total from shop_orders")
    assert start(source=SOURCE.replace("List<Int> }", "List<Int>, note: String }")) == []
    changed = SOURCE.replace("total: Int, ", "").replace("Map<String, Int>", "Map<String, Bool>")
    with session(database_url) as report:
        report("begin")
        report("select from shop_ints")
        dependent, busy = start(("store", "a", True), source=changed)
    assert "shop_orders was not updated" in dependent
    assert "view report depends on" in dependent
    assert "shop_ints was not updated: another transaction is using it" in busy
    sql("drop view public.report")
    sql("drop view shop_flow")
    assert start(source=changed) == []
    assert sql("select value, (select count(*) from shop_flow) from shop_ints") == [(True, 0)]


def test_a_node_without_the_privilege_starts_without_views(start, postgres_server, database_url):
    database = database_name(database_url)
    postgres_server.execute("create schema soma_views", database)
    (warning,) = start(("store", "a", 1))
    assert "permission denied for schema soma_views" in warning
    postgres_server.execute(f"alter schema soma_views owner to {USER}", database)
    assert start() == []


def test_many_nodes_start_at_once(start, sql):
    spec = compiled(SOURCE)
    with ThreadPoolExecutor(6) as pool:
        assert list(pool.map(lambda _: start(spec=spec), range(6))) == [[]] * 6
    assert sql("select count(*) from pg_views where schemaname = 'soma_views'") == [(18,)]


def typed_shop(declared):
    source = """cell type Status { variants { Open, InProgress = "in_progress" } }
    cell type Row { item: TYPE? }
    cell Shop {
        memory { rows: Map<Int, Row> [persistent]  items: List<TYPE> [persistent] }
        on put(item: TYPE) { rows.set(next_id(), { item })  items.append(item) }
    }"""
    return compiled(source.replace("TYPE", declared))


@pytest.mark.parametrize("name", SCALARS)
def test_each_scalar_has_its_sql_type_and_order(start, sql, name):
    scalar = SCALARS[name]
    start(*(("put", sample) for sample in scalar.samples), spec=typed_shop(name))
    ascending = sorted(scalar.samples)
    if scalar.format and scalar.sql_type != "text":
        ascending = list(map(scalar.from_json_string, ascending))
    for column, view in (("item", "shop_rows"), ("value", "shop_items_log")):
        rows = sql(f"select {column}, pg_typeof({column})::text from {view} order by 1")
        assert rows == [(value, scalar.sql_type) for value in ascending]


def test_an_enum_has_the_text_of_responses(start, sql):
    start(("put", Variant("Status", "InProgress")), spec=typed_shop("Status"))
    assert sql("select item || ' ' || value from shop_rows, shop_items_log") == [
        ("in_progress in_progress",)
    ]


def test_an_enum_key_joins_with_a_field(start, sql):
    source = """cell type Size { variants { Small, ExtraLarge = "xl" } }
    cell Shop {
        memory { prices: Map<Size, Int>  orders: Map<Int, Size> }
        on fill() {
            for size in [Small, ExtraLarge] { prices.set(size, 5)  orders.set(next_id(), size) }
        }
    }"""
    start(("fill",), spec=compiled(source))
    joined = sql("select p.key from shop_orders o join shop_prices p on p.key = o.value")
    assert sorted(joined) == [("Small",), ("xl",)]


def test_ordinary_values_need_no_plpgsql(start, sql):
    source = """cell type Status { variants { Open, Paid = "paid" } }
    cell type Row { total: Decimal, day: Date, at: DateTime?, tags: List<Status>, note: String }
    cell Shop {
        memory { rows: Map<Int, Row> [persistent]  names: Map<Int, String> [persistent] }
        on put(note: String) {
            let row = { total: decimal("-1.50"), day: date(2028, 1, 31), tags: [Paid, Open], note }
            rows.set(1, { ...row, at: () })
            rows.set(2, { ...row, at: datetime(1700000000123) })
            names.set(1, note)
        }
    }"""
    start(("put", 'é "a"\n'), spec=compiled(source))
    query = "select r.json, total, day, at, tags, note, value from shop_rows r, shop_names"
    expected = sql(query)
    assert [str(row[1]) for row in expected] == ["-1.50"] * 2
    for (definition,) in sql("""select pg_get_functiondef(p.oid) from pg_proc p
        join pg_language l on l.oid = prolang and lanname = 'plpgsql'
        where pronamespace = 'soma_views'::regnamespace"""):
        sql(definition.partition("$function$")[0] + "$$ begin raise 'called'; end $$")
    assert sql(query) == expected


def test_plain_sql_reads_each_value_as_the_functions_do(start, sql):
    start(spec=typed_shop("Decimal"))
    values = [Decimal("-0.10"), "1e3", "1.", "9" * 140_000, 7, 1e300, math.inf, True, None, "\0"]
    values += [{"__fields__": ["1"]}, {"__variant__": 1}, Variant("Status", "Open", ("1",)), b"x"]
    values += [encode(Decimal(1))[1], " [1]", "nan", [Decimal(1), {"__fields__": [Decimal(2)]}]]
    [(table,)] = sql("select id from soma.tables where name = 'Shop.rows'")
    for key, value in enumerate([*values, *({"item": value} for value in values)]):
        kind, text = encode(value)
        stored = f"'{key}', '{kind}', decode('{text.encode().hex()}', 'hex')"
        sql(f"insert into soma.rows values ({table}, 1, 0, 0, null, null, {stored})")
    general = f"""select _key(key), json::text, _decimal(json -> 'item')::text
        from soma.rows, _json(kind, value, true) json where table_id = {table} order by 1"""
    assert sql("select key, json::text, item::text from shop_rows order by 1") == sql(general)


@pytest.mark.parametrize("name", ["Date", "DateTime"])
def test_plain_sql_casts_only_the_times_that_exist(start, sql, name):
    start()
    general = f"_{name.lower()}(to_jsonb(string))"
    assert not sql(f"""select string from unnest('{{0000,2027,2028}}'::text[]) y,
        generate_series(100, 113) m, generate_series(100, 132) d,
        unnest('{{"",T23:59:59.12345600Z,T24:30:00Z}}'::text[]) clock,
        concat(y, '-', right(m::text, 2), '-', right(d::text, 2), clock) string
        where {cast_string("string", SCALARS[name], general)} is distinct from {general}""")


def test_a_string_that_is_no_number_or_time_is_null(start, sql):
    start()
    for word in ("now", "NaN", "2027-02-30", "2027-02-30T00:00:00Z", "1e999999", ""):
        casts = f"select _decimal(x), _date(x), _datetime(x) from to_jsonb('{word}'::text) x"
        assert sql(casts) == [(None, None, None)]


def test_views_on_the_jsonb_columns_of_earlier_versions_survive(start, sql, analyst, monkeypatch):
    with monkeypatch.context() as released:
        released.setattr(views, "_TYPED", "")
        released.setattr(view_definitions, "_typed", lambda *_: None)
        start(("put", 2), spec=typed_shop("Decimal"))
    sql("create view public.report as select sum((item #>> '{}')::numeric) from shop_rows")
    sql(f"grant usage on schema soma_views to {analyst.role}")
    sql(f"grant select on shop_rows to {analyst.role}")
    assert start(("put", 3), spec=typed_shop("Decimal")) == []
    assert sql("table public.report") == analyst("select sum(item) from shop_rows") == [(5,)]


KEYED = """cell type Size { variants { Small, Large = "xl" } }
cell type Row { n: Int }
cell Shop {
    memory {
        ids: Map<Int, Row> [persistent]
        pairs: Map<(Int, String), Row> [persistent]
        names: Map<(String, Int), Row> [persistent]
        times: Map<(DateTime, Size, Date), Row> [persistent]
        notes: List<Int> [persistent]
        texts: Map<String, Int> [persistent]
    }
    on fill() {
        for n in range(0, 600) {
            ids.set(n, { n })  pairs.set((n, "a"), { n })  names.set(("a", n), { n })
            notes.append(n)
        }
    }
    on put(n: Int, s: String) {
        pairs.set((n, s), { n })  names.set((s, n), { n })  texts.set("({s}", n)  texts.set(s, n)
    }
    on at(time: DateTime, day: Date) { times.set((time, Size.Large, day), { n: 1 }) }
}"""


def rows_read(plan):
    own = (plan["Actual Rows"] + plan.get("Rows Removed by Filter", 0)) * plan["Actual Loops"]
    return max([own, *map(rows_read, plan.get("Plans", ()))])


def test_a_lookup_by_key_reads_one_row(start, sql, analyst):
    assert start(("fill",), spec=compiled(KEYED)) == []
    sql("analyze soma.rows")
    sql(f"grant usage on schema soma_views to {analyst.role}")
    sql(f"grant select on all tables in schema soma_views to {analyst.role}")
    for lookup in (
        "shop_ids where key = '77'",
        "shop_pairs where key_1 = 77",
        "shop_pairs where key_1 = 77 and key_2 = 'a'",
        "shop_names where key_1 = 'a' and key_2 = 77",
        "(select (select n from shop_ids where key = k) from (values ('77')) v(k)) s",
    ):
        assert analyst(f"select n from {lookup}") == [(77,)]
        [([explained],)] = analyst(f"explain (analyze, format json) select n from {lookup}")
        assert rows_read(explained["Plan"]) == 1, lookup


def test_a_tuple_key_has_a_column_per_component(start, sql):
    keys = [(0, ""), (-(2**63), "a b!a!@\n"), (2**63 - 1, "é'\\"), (-15, "\0" * 500), (2**63, "x")]
    keys += [(1, "\0abcdefg"), (2, "a1x 'b")]
    time = "2028-02-29T09:30:00.12345600Z"
    calls = [("put", *key) for key in keys]
    start(*calls, ("at", time, "2028-02-29"), spec=compiled(KEYED))
    shown = {(n if n < 2**63 else None, s.replace("\0", "\ufffd")) for n, s in keys}
    assert set(sql("select key_1, key_2 from shop_pairs")) == shown
    assert set(sql("select key_2, key_1 from shop_names")) == shown
    assert {key for (key,) in sql("select key from shop_texts")} > {s for _, s in shown}
    typed = f"select key_1 = '{time}', key_2, key_3 - date '2028-02-28' from shop_times"
    assert sql(typed) == [(True, "xl", 1)]


def test_a_new_field_keeps_the_views_on_a_tuple_key(start, sql):
    start(("put", 1, "a"), spec=compiled(KEYED))
    sql("create view public.report as select key_2 from shop_pairs")
    assert start(spec=compiled(KEYED.replace("Row { n", "Row { note: String?, n"))) == []
    assert sql("select note, report.key_2 from shop_pairs, public.report") == [(None, "a")]


def test_a_large_table_is_left_for_the_operator_to_index(start, sql, monkeypatch):
    monkeypatch.setattr(views, "_INDEXED_AT_START", -1)
    (warning,) = start(("store", "a", 1))
    indexes = "select count(*) from pg_indexes where indexname like 'rows_view_%'"
    assert (start(), sql(indexes)) == ([], [(0,)])
    for statement in warning.partition("run: ")[2].split(";")[:-1]:
        sql(statement)
    assert sql(indexes) == [(3,)]


def test_an_index_whose_concurrent_creation_has_failed_is_reported(start, sql, database_url):
    start()
    sql("drop index soma.rows_view_key; set lock_timeout = '50ms'")
    definition = views.INDEXES["rows_view_key"]
    with psycopg.connect(database_url) as writer:
        writer.execute("lock soma.rows in row exclusive mode")
        with pytest.raises(psycopg.errors.LockNotAvailable):
            sql(f"create index concurrently rows_view_key on soma.rows {definition}")
    sql("reset lock_timeout")
    (warning,) = start()
    sql(warning.partition("run: ")[2])
    assert start() == []


def test_backslashes_do_not_depend_on_the_settings_of_a_session(start, sql, database_url):
    sql(f"alter database {database_name(database_url)} set standard_conforming_strings = off")
    start(("store", "a\0\\b", " [1]"))
    time = "('2028-01-01T00:00:00.123Z45600"
    with psycopg.connect(database_url) as session:
        row = session.execute("select key, value from soma_views.shop_anything").fetchone()
        part = session.execute("select soma_views._key_string(%s, 1)", (time,)).fetchone()
    assert (row, part) == (("a\ufffd\\b", [1]), ("2028-01-01T00:00:00.12345600Z",))


def test_the_records_of_a_log_have_distinct_index_entries(start, sql):
    start()
    entries = "select count(distinct _key(int8send(n))) from generate_series(32601, 33100) n"
    assert sql(entries) == [(500,)]


HASH = "$2b$12$" + "a" * 53
ACCOUNTS = """cell type Login { secret: String [was hint] }
cell type User {
    name: String, pw: String, token: String = "none", max_tokens: Int = 9, pin: Int?,
    token_price: Decimal?,
    token_day: Date?, pin_code: String? [not_secret], login: Login?, more: Map?
}
cell Shop {
    memory {
        users: Map<String, User>
        passwords: Map<String, String>
        anything: Map<String, Any>
    }
}"""


def test_secrets_are_null_at_any_depth(start, sql):
    user = {"name": "Ann", "pw": "x1", "token": "x2", "pin": 1234, "pin_code": "8001"}
    user |= {"token_price": Decimal(2), "token_day": "2028-01-31", "login": {"hint": "x3"}}
    user["more"] = {"a": [{"apiKey": "x4", "b": f"is {HASH}", "c": '{"otp": "x5"}', "d": "kept"}]}
    start(
        ("store", "u", user, ["users"]),
        ("store", "u", "x6", ["passwords"]),
        *(("store", str(at), x, ["anything"]) for at, x in enumerate([HASH, HASH.encode(), "ok"])),
        source=ACCOUNTS,
    )
    columns = "name, pw, token, max_tokens, pin, token_price, pin_code, login, more"
    more = {"a": [{"apiKey": None, "b": None, "c": None, "d": "kept"}]}
    expected = ("Ann", None, None, 9, None, 2, "8001", {"hint": None}, more)
    assert sql(f"select {columns} from shop_users") == [expected]
    assert sql("select token_day::text from shop_users") == [("2028-01-31",)]
    assert not re.search(r"x\d|1234|\$2b", str(sql("select json from shop_users")))
    assert sql("select key, value, json from shop_passwords") == [("u", None, None)]
    assert sql("select value from shop_anything order by key") == [(None,), (None,), ("ok",)]


def test_views_hide_the_names_that_operators_do_not_see(start, sql):
    names = [
        "password",
        "new_passwd",
        "secretary",
        "tokenizer",
        "reset_token",
        "apiKey",
        "api-key",
        "pass",
        "compass",
        "pin",
        "shipping",
        "userPin",
        "spin",
        "otp_sent",
        "hash",
        "hashes",
        "hashtag",
        "pw_hash",
        "file_hash",
        "link_hashed",
        "pw",
        "pwx",
        "totp",
        "private_key",
        "key",
        "recovery_codes",
        "code",
        "jwt",
        "credentials",
        "session_key",
        "Authorization",
        "authorizations",
        "set-cookie",
        "cookies",
        "cookie_policy",
        "cvv",
        "max_tokens",
        "name",
    ]
    rows = [{name: value} for name in names for value in ("text", 1234, True)]
    start(*(("store", f"{at:03}", row, ["anything"]) for at, row in enumerate(rows)))
    expected = [{k: None if x == MASK else x for k, x in mask(row).items()} for row in rows]
    assert [row for (row,) in sql("select value from shop_anything order by key")] == expected

"""Numbered migrations together with constraints, slot properties, tuple keys, jobs and backups."""

from functools import partial

import pytest

from somac.cli import run_command
from somart import App, SomaError
from somart.core.backends.sqlite.engine import StandaloneEngine
from somart.core.jobs.transactions import commit
from somart.core.migrations.runner import run_pending
from somart.core.schema.start import check_schema_blocking
from somart.core.storage.rows import TableEntry
from somart.core.txn.transaction import CURRENT, drive
from tests.backends.stores.engine_hosts import of_three, on_postgres, run
from tests.runtime.migrations.feature_shop import CENTS, TIMES, shop
from tests.runtime.migrations.migration_programs import errors_of, one_quick, spec_of, strong
from tests.runtime.migrations.migration_steps import call, finish, opened, step, stored
from tests.support.clusters import Cluster, build
from tests.support.waiting import wait_until

UNIQUE = "rows: Map<String, User> [persistent, unique(email)]"
LOWER = "migrate 1 { convert rows(u: User) { { ...u, email: lowercase(u.email) } } }"
USERS = {f"u{n}": {"email": f"E{n}", "age": n} for n in range(9)}
USERS["u8"]["email"] = "e1"
DUPLICATE = r"row .u[18]. of slot 'rows': the result violates unique\(email\), as does row .u[18]."
BOUNDED = CENTS + "\n invariant (rows.get(_key) ?? 0) < 1000"
AMOUNTS = {"a": 1, "b": 10, "c": 2}
TOO_MUCH = r"row .b. of slot 'rows': the result violates the invariant `.* < 1000`"


def fill(source, folder, rows):
    with opened(source, folder) as app:
        for key, row in rows.items():
            call(app, "put", key, row)


def test_a_duplicate_stops_the_migration_although_each_step_has_another_process(tmp_path):
    fill(shop(UNIQUE), tmp_path, USERS)
    with opened(shop(UNIQUE, LOWER), tmp_path) as app:
        step(app)
        for _ in range(2):
            with pytest.raises(SomaError, match=DUPLICATE):
                finish(app)
        assert stored(app, "rows") == USERS
        call(app, "put", "u1", {"email": "other", "age": 1})
        finish(app)
        assert stored(app, "rows")["u2"] == {"email": "e2", "age": 2}
        with pytest.raises(SomaError, match="unique"):
            call(app, "put", "new", {"email": "e2", "age": 0})


def test_a_row_that_violates_an_invariant_stops_the_migration_but_no_write(tmp_path):
    fill(shop(BOUNDED), tmp_path, AMOUNTS)
    with opened(shop(BOUNDED, TIMES), tmp_path) as app:
        with pytest.raises(SomaError, match=TOO_MUCH):
            finish(app)
        assert stored(app, "rows") == AMOUNTS
        call(app, "put", "a", 5)
        with pytest.raises(SomaError, match=TOO_MUCH):
            finish(app)
        call(app, "put", "b", 999)
        finish(app)
        assert stored(app, "rows") == {"a": 5, "b": 999, "c": 200}


def test_an_enforced_rule_sees_converted_rows_and_does_not_stop_the_migration(tmp_path):
    fill(shop(CENTS), tmp_path, AMOUNTS)
    rule = 'rule "even" [enforced] (rows.get(_id) ?? 0) % 2 == 0 && rows.get("a") == 100'
    with opened(shop(CENTS, f"{TIMES}\n{rule}"), tmp_path) as app:
        call(app, "put", "d", 200)
        with pytest.raises(SomaError, match='rule "even" violated'):
            call(app, "put", "d", 1)
        finish(app)
        assert [call(app, "one", key) for key in "abd"] == [100, 1000, 200]


def test_an_invariant_of_the_whole_slot_is_checked(tmp_path):
    slot = CENTS + "\n invariant (rows.values |> count(v => v > 99)) < 2"
    fill(shop(slot), tmp_path, AMOUNTS)
    with (
        opened(shop(slot, TIMES), tmp_path) as app,
        pytest.raises(SomaError, match=r"invariant `.*count"),
    ):
        finish(app)


@pytest.mark.slow
@pytest.mark.parametrize("backend", one_quick("postgres", "raft"))
def test_constraints_are_checked_on_shared_data(backend, tmp_path, request):
    slots = f"{UNIQUE}\n invariant (rows.get(_key) ?? {{}}).age != 3"

    def store_old_rows(app):
        app.migrations.unwrap(CURRENT.get())
        for key, row in USERS.items():
            CURRENT.get().write(app.Shop.rows.table, key, TableEntry(row))

    async def scenario(calls):
        first, last = calls.apps[0], calls.apps[-1]
        await commit(first, first.Shop, partial(store_old_rows, first))
        for key, error in (("u1", DUPLICATE), ("u3", "row .u3. .* invariant")):
            with pytest.raises(SomaError, match=error):
                await run_pending(last, lambda _: None)
            await calls("put", key, {"email": key, "age": 0})
        await run_pending(last, lambda _: None)
        assert await calls("one", "u2") == {"email": "e2", "age": 2}

    is_raft = backend == "raft"
    host = of_three(tmp_path) if is_raft else on_postgres(request.getfixturevalue("database_url"))
    run(host, spec_of(strong(shop(slots, LOWER))), scenario)


@pytest.mark.parametrize("steps", one_quick(0, 4))
def test_a_converted_row_expires_when_the_old_one_would_have(tmp_path, steps):
    slot, now = "rows: Map<String, Int> [persistent, ttl(1h), versioned]", [10**12]

    def at(minutes, more=""):
        now[0] = 10**12 + minutes * 60_000
        return App(spec_of(shop(slot, more)), StandaloneEngine(tmp_path, clock=lambda: now[0]))

    for minutes, key in ((0, "a"), (20, "b")):
        with at(minutes) as app:
            call(app, "put", key, 1)
    with at(50, TIMES) as app:
        for _ in range(steps):
            step(app, size=1)
        call(app, "put", "c", 5)
        finish(app)
    for minutes, rows in ((59, [100, 100, 5]), (61, [None, 100, 5]), (81, [None, None, 5])):
        with at(minutes, TIMES) as app:
            assert [call(app, "one", key) for key in "abc"] == rows


def test_tuple_keys_and_their_ranges_at_each_step(tmp_path):
    slot = "rows: Map<(Int, String), Int> [persistent]"
    with opened(shop(slot), tmp_path) as app:
        for key in ([1, "a"], [2, "a"], [2, "b"], [10, "a"]):
            call(app, "put", key, 1)
    more = """
        on of(n: Int) { names.keys |> filter(k => k[0] == n) |> map(k => [names[k], rows[k]]) }
        migrate 1 {
            convert rows(old: Int, key: List) into names { key[1] }
            convert rows(old: Int, key: List) { old + key[0] }
        }"""
    with opened(
        shop(f"{slot}\n names: Map<(Int, String), String> [persistent]", more), tmp_path
    ) as app:
        remains = True
        while remains:
            remains = step(app, size=3)
            assert call(app, "of", 2) == [["a", 3], ["b", 3]]


@pytest.mark.soak
def test_indexes_give_the_converted_rows_at_each_step(tmp_path):
    slot, rows = "rows: Map<String, User> [persistent]", 3000
    queries = """
        on find_all(email: String, age: Int) {
            [
                rows.values |> filter(u => u.email == email),
                rows.values |> filter(u => u.age == age),
                rows.values |> sort_by("age", "desc") |> take(1),
            ]
        }"""
    with opened(shop(slot, queries), tmp_path) as app, app.transaction():
        for n in range(rows):
            drive(app.Shop.put(f"u{n}", {"email": f"e{n}", "age": n}))
    migration = "migrate 1 { convert rows(u: User) { { ...u, age: 0 - u.age } } }"
    with opened(shop(slot, queries + migration), tmp_path) as app:
        remains = True
        while remains:
            remains = step(app, size=2000)
            wanted = [[{"email": f"e{n}", "age": -n}] for n in (5, 999, 0)]
            assert call(app, "find_all", "e5", -999) == wanted


def test_a_list_slot_can_be_dropped(tmp_path):
    log = CENTS + "\n notes: List<Int> [persistent]"
    (error,) = errors_of(shop(log, "migrate 1 { convert notes(old: Int) into rows { old } }"))
    assert "records of a List have no keys" in error.message
    with opened(shop(log, "on note() { notes.append(1) }"), tmp_path) as app:
        call(app, "note")
    with opened(shop(CENTS, "migrate 1 { drop notes }"), tmp_path) as app:
        assert len(stored(app, "notes#log")) == 1
        finish(app)
        assert stored(app, "notes#log") == {}


def test_a_second_migration_follows_the_first_without_a_start_in_between(tmp_path):
    first = "migrate 1 { convert rows(old: Int) { to_string(old) } }"
    second = "migrate 2 { convert rows(old: String) { [old] } }"

    def start(kind, *migrations):
        source = shop(CENTS.replace("Int", kind), " ".join(migrations))
        with opened(source, tmp_path) as app:
            check_schema_blocking(app, pytest.fail)
            finish(app)
            return call(app, "one", "a") or call(app, "put", "a", 1)

    start("Int")
    with pytest.raises(SomaError, match="still needs migration 1"):
        start("String", "migrate 1 {}")
    assert start("String", first) == "1"
    with pytest.raises(SomaError, match="is incompatible"):
        start("Bool", "migrate 1 {}")
    assert start("List<String>", first, second) == ["1"]
    assert start("List<String>", "migrate 2 {}") == ["1"]


def test_each_reads_and_writes_converted_rows(tmp_path):
    older = """
        on birthday() {
            each 2 u in rows.values { rows.set("u{to_int(u.age / 10)}", { ...u, age: u.age + 1 }) }
        }
        migrate 1 { convert rows(u: User) { { ...u, age: u.age * 10 } } }"""
    fill(shop(UNIQUE), tmp_path, USERS)
    with opened(shop(UNIQUE, older), tmp_path) as app:
        call(app, "birthday")
        finish(app)
        assert [row["age"] for row in stored(app, "rows").values()] == list(range(1, 90, 10))


@pytest.mark.soak
def test_a_job_a_backup_and_an_operators_fix_during_a_migration(tmp_path):
    jobs = """
        on soon() { later double("d") }
        on double(id: String) { rows.set(id, 2 * (rows.get(id) ?? 0)) }"""
    source, manifest = shop(CENTS, jobs + TIMES), '[package]\nname = "nodes"\n'
    with Cluster(build(source, tmp_path / "app", manifest), tmp_path) as cluster:
        node = cluster.add()
        fill(shop(CENTS), node.data, AMOUNTS | {"d": 3})
        with opened(shop(CENTS, jobs), node.data) as app:
            call(app, "soon")
        with opened(source, node.data) as app:
            while stored(app, "rows")["a"] == 1:
                step(app, size=1)
            with app.transaction() as transaction:  # a row that fails keeps the migration there
                app.migrations.unwrap(transaction)
                transaction.write(app.Shop.rows.table, "b", TableEntry("ten"))
        node.start()
        wait_until(lambda: 'cannot convert row "b"' in node.log, "the migration stops")
        node.wait_ready()
        wait_until(lambda: node.get("/one/d") in (600, {"result": 600}), "the waiting job has run")
        assert node.get("/__soma/state")["migrations"][0]["phase"] == "failed"
        assert run_command(["backup", node.bus, "-o", str(tmp_path / "backup")]) == 0
        assert run_command(["eval", f"localhost:{node.port}", "--write", 'rows.set("b", 7)']) == 0
        wait_until(lambda: "Shop: done" in node.log, "the migration continues")
    assert run_command(["restore", str(tmp_path / "backup"), "--data", str(tmp_path / "new")]) == 0
    with pytest.raises(SomaError, match="too old"):
        opened(shop(CENTS), tmp_path / "new")
    with opened(source, tmp_path / "new") as app:
        call(app, "put", "b", 7)
        finish(app)
        assert stored(app, "rows") == {"a": 100, "b": 7, "c": 200, "d": 600}

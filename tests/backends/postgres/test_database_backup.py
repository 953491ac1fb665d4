"""Backups move a program between embedded nodes and PostgreSQL, and pg_dump between databases."""

import json
import os
import pty
import subprocess
import tarfile
import time
from pathlib import Path

import psycopg
import pytest

from somart.core.backends.backup_file import file_chunks
from somart.core.model.calendar_schedule import LAST_DAY, Calendar
from somart.core.node.database_url import VARIABLE
from somart.postgres.store.administration.conversion import StoredRow, due_row, served_row
from somart.postgres.store.layout.meta import write_meta
from tests.support import forked
from tests.support.clusters import MANIFEST, Cluster, build
from tests.support.commands import SOMA, soma_exit_code
from tests.support.paths import TESTS
from tests.support.postgres import PASSWORD, USER, database_name
from tests.support.soak_cases import ci_keeps
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow

RELEASED = TESTS / "released" / "v0.1.0" / "data"
HOUR = 3_600_000
SOURCE = """
cell Shop {
    memory {
        items: Map<String, Any> [persistent]
        brief: Map<String, Int> [persistent, ttl(1d)]
        diary: List<String> [persistent]
        secrets: Map<String, String> [persistent, encrypted, versioned]
        secret_diary: List<String> [encrypted]
        ran: Map<String, Int> [persistent]
    }
    state order { initial: new  new -> paid -> sent  paid -> late }
    SCALE
    on fill() {
        for i in range(0, 300) { items.set("k{i}", { n: i % 7, big: shl(1, 80), f: 1.0 }) }
        items.set("__reserved", { n: 1 })
        brief.set("a", 1)
        secrets.set("a", "old")
        secrets.set("a", "new")
        transition("o\\t1", "paid")
        transition("o2", "paid")
        later remind("distant") [in 365d]
    }
    on change() {
        items.delete("k1")
        transition("o2", "sent")
    }
    on note(line: String) {
        diary.append(line)
        secret_diary.append(line)
        next_id()
    }
    on remind(what: String) { ran.set(what, 1) }
    on show() {
        {
            items: [items.len, items.get("k1"), items.get("k2"), items.get("__reserved")],
            query: items.values |> filter(item => item.n == 3) |> len(),
            others: [brief.get("a"), secrets.get("a"), get_status("o\\t1")],
            logs: [diary.list, secret_diary.list],
        }
    }
    on runs() { ran.keys |> map(name => [name, ran.get(name)]) }
    every 1h { ran.set("hourly", (ran.get("hourly") ?? 0) + 1) }
    every month on 15 at 02:00 { ran.set("monthly", (ran.get("monthly") ?? 0) + 1) }
    after 365d in paid { transition(_id, "late") }
}
"""
LOCAL = SOURCE.replace("ran: Map", "mine: Map<String, Int> [persistent, local]\nran: Map").replace(
    "on fill() {", 'on fill() {\nmine.set("a", 1)'
)
SCALES = {
    "standalone": "scale { replicas: 1 }",
    "strong": "scale { replicas: 2 }",
    "eventual": "scale { replicas: 2, consistency: eventual }",
}


@pytest.fixture(autouse=True)
def _no_database_in_the_environment(monkeypatch):
    monkeypatch.delenv(VARIABLE, raising=False)


def query(url, statement):
    with psycopg.connect(url) as connection:
        return connection.execute(statement).fetchall()


def post(node, path, body=None, **headers):
    response = node.request("POST", path, body, **headers)
    assert response.status == 200, response
    return response.body


def started(cluster, *options, **settings):
    node = cluster.add(options=[str(option) for option in options], **settings)
    node.start()
    node.wait_ready()
    return node


def jobs_of(node, capsys, *options):
    capsys.readouterr()
    assert soma_exit_code("calls", "list", f"127.0.0.1:{node.port}", "--json", *options) == 0
    return [(job["key"], job["due"]) for job in json.loads(capsys.readouterr().out)["calls"]]


def history_of(node, entity):
    found = node.get(f"/__soma/entity/{entity}")["found"]
    return [[step[name] for name in ("at", "state", "handler")] for step in found[0]["history"]]


def state_of(node):
    return node.get("/show"), history_of(node, "o2"), history_of(node, "o%091")


def rewrite(file, change):
    """Apply `change(table, row)` to each row of a backup."""
    header, *rows, _ = map(json.loads, file.read_bytes().splitlines())
    for row in rows:
        change(header["tables"][row[0]][0], row)
    file.write_bytes(b"".join(file_chunks(header, rows)))


def make_monthly_overdue(table, row):
    if table.endswith((".#due", ".#ticks")) and "every month" in row[1]:
        earlier = int(time.time() * 1000) - 70 * 24 * HOUR
        row[2] = str([earlier] if table.endswith(".#ticks") else earlier)


def has_both_timers(file):
    return all(name in file.read_bytes() for name in (b"every month", b"every 3600000ms"))


def monthly_runs(node):
    return dict(node.get("/runs")).get("monthly")


@pytest.mark.parametrize("kind", ci_keeps(SCALES, "strong"))
def test_a_program_moves_to_postgres_and_back(kind, tmp_path, database_url, capsys):
    package = build(SOURCE.replace("SCALE", SCALES[kind]), tmp_path / "program")
    file = tmp_path / "backup"
    with Cluster(package, tmp_path / "before") as cluster:
        first = started(cluster)
        key = first.data / "soma.key"
        post(first, "/fill")
        post(first, "/change")
        ids = [post(first, f"/note/{n}", Idempotency_Key=f"k{n}") for n in range(12)]
        state, jobs = state_of(first), jobs_of(first, capsys)
        wait_until(
            lambda: not soma_exit_code("backup", first.bus, "-o", file) and has_both_timers(file),
            "timers",
        )
        ids.append(post(first, "/note/lost"))
    rewrite(file, make_monthly_overdue)
    assert soma_exit_code("restore", file, "--database", database_url, "--key-file", key) == 0

    with Cluster(package, tmp_path / "on postgres") as cluster:
        node = started(cluster, "--key-file", key, environment={VARIABLE: database_url})
        assert state_of(node) == state
        assert jobs_of(node, capsys, "--database", database_url) == jobs
        assert post(node, "/note/0", Idempotency_Key="k0") == ids[0]
        wait_until(lambda: monthly_runs(node) == 1, "the missed run is made up for")
        assert query(database_url, "select expires_at > now() from soma_views.shop_brief") == [(1,)]
        ids.append(post(node, "/note/later", Idempotency_Key="later"))
        state = state_of(node)
        assert state[0]["logs"][1][-1] == "later"
        assert (
            soma_exit_code("backup", "--database", database_url, "--key-file", key, "-o", file) == 0
        )
        ids.append(post(node, "/note/lost"))
    rewrite(file, make_monthly_overdue)

    with Cluster(package, tmp_path / "after") as cluster:
        assert soma_exit_code("restore", file, "--data", cluster.folder / "n1" / "data") == 0
        nodes = start_cluster(cluster, key.read_bytes(), 2 if kind == "eventual" else 1)
        wait_until(lambda: state_of(nodes[-1]) == state, "the last node has everything")
        assert jobs_of(nodes[0], capsys) == jobs
        assert post(nodes[0], "/note/later", Idempotency_Key="later") == ids[-2]
        wait_until(lambda: monthly_runs(nodes[0]) == 2, "the missed run is made up for")
        ids.append(post(nodes[-1], "/note/last"))
        assert nodes[-1].get("/show")["logs"][0][-2:] == ["later", "last"]
    assert len({one["result"] for one in ids}) == len(ids)


def start_cluster(cluster, key, size):
    for number in range(size):
        data = cluster.folder / f"n{number + 1}" / "data"
        data.mkdir(parents=True, exist_ok=True)
        (data / "soma.key").write_bytes(key)
    return cluster.of(size) if size > 1 else [started(cluster)]


def test_backups_and_dumps_copy_a_database(tmp_path, database_url, postgres_server):
    package = build(SOURCE.replace("SCALE", SCALES["eventual"]), tmp_path / "program")
    key, file = tmp_path / "key", tmp_path / "backup"
    key.write_bytes(bytes(32))
    with (
        Cluster(package, tmp_path) as cluster,
        postgres_server.database() as restored,
        postgres_server.database() as dumped,
    ):
        node = started(cluster, "--key-file", key, environment={VARIABLE: database_url})
        used = [post(node, path) for path in ("/fill", "/change", "/note/a")][-1]
        state = state_of(node)
        assert (
            soma_exit_code("backup", "--database", database_url, "--key-file", key, "-o", file) == 0
        )
        assert soma_exit_code("restore", file, "--database", restored, "--key-file", key) == 0
        programs = postgres_server.programs
        dump = subprocess.check_output([programs / "pg_dump", database_url], timeout=60)
        psql = [programs / "psql", "--quiet", "--set=ON_ERROR_STOP=1", dumped]
        subprocess.run(psql, input=dump, check=True, timeout=60)
        for url in (restored, dumped):
            copy = started(cluster, "--key-file", key, environment={VARIABLE: url})
            assert state_of(copy) == state
            assert post(copy, "/note/b")["result"] > used["result"]
            assert query(url, "select value from soma_views.shop_diary_log order by position") == [
                ("a",),
                ("b",),
            ]
            assert "SQL view" not in copy.log


def test_a_backup_of_a_released_version_restores(tmp_path, database_url):
    with tarfile.open(RELEASED / "released.tar.xz") as archive:
        for name in ("three.backup", "three-stopped/n1/soma.key"):
            (tmp_path / Path(name).name).write_bytes(archive.extractfile(f"./{name}").read())
    program = RELEASED / "programs" / "three"
    assert soma_exit_code("restore", tmp_path / "three.backup", "--database", database_url) == 0
    command = ["build", program / "app.cell", "-o", tmp_path / "dist", "--package", "nodes"]
    assert soma_exit_code(*command, "--runtime", "shared") == 0
    environment = {VARIABLE: database_url, "RELEASED_SESSIONS": "x" * 32}
    with Cluster(tmp_path / "dist", tmp_path) as cluster:
        node = started(cluster, "--key-file", tmp_path / "soma.key", environment=environment)
        assert node.get("/tables") == expected("three-tables")
        for entity in ("pay1", "box1"):
            steps = expected(f"three-{entity}")[0]["history"]
            assert history_of(node, entity) == [[s["at"], s["state"], s["handler"]] for s in steps]
        overdue = expected("three-overdue")
        wait_until(
            lambda: node.get("/happened")["eventual"] == overdue["eventual"], "timers have run"
        )
        payments = overdue["strong"]["payments"]
        wait_until(
            lambda: node.get("/happened")["strong"]["payments"] == payments, "timeouts have run"
        )


def expected(name):
    return json.loads((RELEASED / "expected" / f"{name}.json").read_text("utf-8"))


@pytest.fixture(scope="module")
def embedded(tmp_path_factory):
    """A folder with the `backup` and `soma.key` of a standalone program that has no `scale` yet."""
    folder = tmp_path_factory.mktemp("embedded")
    with Cluster(build(LOCAL.replace("SCALE", ""), folder / "program"), folder) as cluster:
        node = started(cluster)
        for path in ("/fill", "/change", "/note/a"):
            post(node, path)
        (folder / "state").write_text(json.dumps(state_of(node)))
        assert soma_exit_code("backup", node.bus, "-o", folder / "backup") == 0
        (node.data / "soma.key").rename(folder / "soma.key")
    return folder


def test_a_move_to_postgres_keeps_local_slots_on_one_node(
    embedded, tmp_path, database_url, capsys, monkeypatch
):
    monkeypatch.setenv(VARIABLE, database_url)
    monkeypatch.setenv("SOMA_KEY_FILE", str(embedded / "soma.key"))
    assert soma_exit_code("restore", embedded / "backup", "--data", tmp_path / "n1" / "data") == 0
    assert query(database_url, "select to_regnamespace('soma')") == [(None,)]
    capsys.readouterr()
    assert soma_exit_code("restore", embedded / "backup") == 0
    said = capsys.readouterr()
    (warning,) = said.err.splitlines()
    assert "Shop.mine (1 rows)" in warning
    assert PASSWORD not in said.out
    assert not query(database_url, "select from soma.tables where name like 'Shop.mine%'")
    (tmp_path / "n1" / "data" / "local-only").touch()
    source = LOCAL.replace("SCALE", SCALES["strong"] + " on own() { mine.keys }")
    with Cluster(build(source, tmp_path / "program", MANIFEST), tmp_path) as cluster:
        node = started(cluster, "--database", database_url, "--key-file", embedded / "soma.key")
        assert list(state_of(node)) == json.loads((embedded / "state").read_text())
        assert node.get("/own") == ["a"]


def lengthen_a_key(table, row):
    if (table, row[1]) == ("Shop.items", "k7"):
        row[1] = "é" * 513


def test_a_failed_restore_changes_nothing(embedded, tmp_path, database_url, capsys):
    good, key, bad = embedded / "backup", embedded / "soma.key", tmp_path / "bad"

    def error_of(file, *options):
        assert soma_exit_code("restore", file, "--database", database_url, *options) == 1
        return capsys.readouterr().err

    assert "'Shop.secret_diary' must be encrypted again: name the key with --key-file" in error_of(
        good
    )
    bad.write_bytes(bytes(32))
    assert "wrong encryption key" in error_of(good, "--key-file", bad)
    bad.write_bytes(good.read_bytes()[:-200])
    assert "truncated" in error_of(bad, "--key-file", key)
    bad.write_bytes(good.read_bytes())
    rewrite(bad, lengthen_a_key)
    assert "éé…' of 'Shop.items' has 1026 bytes" in error_of(bad, "--key-file", key)
    assert query(database_url, "select to_regnamespace('soma')") == [(None,)]
    assert soma_exit_code("restore", good, "--database", database_url, "--key-file", key) == 0
    rows = query(database_url, "select * from soma.rows order by table_id, key")
    assert "is not empty" in error_of(good, "--key-file", key)
    assert query(database_url, "select * from soma.rows order by table_id, key") == rows


def test_a_restore_needs_no_temporary_tables_and_has_no_time_limit(
    embedded, postgres_server, database_url, monkeypatch
):
    def write_slowly(connection, *arguments):
        connection.execute("select pg_sleep(2.5)")
        write_meta(connection, *arguments)

    monkeypatch.setattr("somart.postgres.store.administration.restore.write_meta", write_slowly)
    name = database_name(database_url)
    postgres_server.execute(f"revoke temp on database {name} from public, {USER}")
    timeouts = "select name from pg_settings where name ~ '^(statement|transaction)_timeout'"
    for (setting,) in postgres_server.execute(timeouts):
        postgres_server.execute(f"alter database {name} set {setting} = '2s'")
    options = "--database", database_url, "--key-file", embedded / "soma.key"
    assert soma_exit_code("restore", embedded / "backup", *options) == 0
    assert query(database_url, "select from soma.rows limit 1")
    assert query(database_url, "select to_regclass('soma.staged')") == [(None,)]


def test_a_failed_backup_leaves_no_file_and_shows_no_password(tmp_path, database_url, capsys):
    file = tmp_path / "backup"
    assert soma_exit_code("backup", "--database", database_url, "-o", file) == 1
    assert soma_exit_code("backup", database_url + "_missing", "-o", file) == 1
    assert soma_exit_code("backup", "127.0.0.1:1", "--database", database_url, "-o", file) == 2
    assert soma_exit_code("backup", "-o", file) == 2
    assert soma_exit_code("restore", file, "--data", tmp_path, "--database", database_url) == 2
    said = capsys.readouterr().err
    assert "no Soma program has stored anything" in said
    assert "does not exist" in said
    assert PASSWORD not in said
    assert not list(tmp_path.iterdir())


def test_runs_records_and_tombstones_are_converted(tmp_path, database_url):
    def read(file):
        header, *rows, _ = map(json.loads, file.read_bytes().splitlines())
        return sorted([header["tables"][number][0], key, value] for number, key, value, *_ in rows)

    names = ("#answers", "#answers.near", "#news", "Shop.#due", "Shop.rows", "Shop.rows#log")
    header = {"program": "shop", "node": "n", "time": 9_000, "revision": 1, "proof": None}
    header |= {"ids": {}, "consistency": {"Shop": "eventual"}}
    header["tables"] = [[name, *[name.endswith("#log")] * 2, False] for name in names]
    rows = [
        [0, "key", "new", "string", 0, 2**50 + 1, ""],
        [1, "key", "old", "string", 0, 2**50, ""],
        [2, "build", "this node's", "string", 0, 0, ""],
        [3, "Shop: every 1000ms #1", "9500", "int", 0, 0, ""],
        [3, "run 7", "{}", "json", 0, 0, ""],
        [4, "deleted", None, "", -1, 0, "1 0 n"],
        [5, "0b", "second", "string", 0, 0, ""],
        [5, "0a", "first", "string", 0, 0, ""],
    ]
    (file := tmp_path / "backup").write_bytes(b"".join(file_chunks(header, rows)))
    assert soma_exit_code("restore", file, "--database", database_url) == 0
    runs = "select key from soma.rows join soma.tables on id = table_id where name = 'Shop.#runs'"
    assert query(database_url, runs) == [(b"run 7",)]
    assert soma_exit_code("backup", "--database", database_url, "-o", file) == 0
    assert read(file) == [
        ["#answers.near", "key", "new"],
        ["Shop.#due", "Shop: every 1000ms #1", "9500"],
        ["Shop.#due", "run 7", "{}"],
        ["Shop.#ticks", "served Shop: every 1000ms #1", "[8500]"],
        ["Shop.rows#log", 1, "first"],
        ["Shop.rows#log", 2, "second"],
    ]


def test_a_terminal_shows_the_progress_of_a_restore(embedded, database_url):
    ours, theirs = pty.openpty()
    options = ["--database", database_url, "--key-file", embedded / "soma.key"]
    command = [*SOMA, "restore", embedded / "backup", *options]
    with psycopg.connect(database_url) as blocker:
        blocker.execute("create schema soma")  # the restore waits for this transaction
        with forked.Popen(command, stdout=theirs, stderr=theirs) as restore:
            os.close(theirs)
            shown = b""
            while b"%)" not in shown:
                shown += os.read(ours, 100)
            blocker.rollback()
            assert restore.wait(60) == 0
    os.close(ours)
    assert b"restoring: 0 MiB (" in shown


@pytest.mark.parametrize(
    "schedule",
    [
        Calendar(("02:00",)),
        Calendar(("8:30", "17:00"), ("monday", "friday"), zone="Asia/Tokyo"),
        Calendar(("02:00",), day=15),
        Calendar(("02:00",), day=LAST_DAY),
    ],
)
def test_due_times_survive_both_conversions(schedule):
    now = 1_800_000_000_000
    assert Calendar.parse(str(schedule)) == schedule
    for title, due in ((schedule, schedule.after(now)), ("5000ms", now + 1_234)):
        row = StoredRow(f"Shop.Inner: every {title} #2", "int", b"%d" % due)
        assert due_row(served_row(row, now)) == row
        assert due_row(served_row(row, now + 99 * 24 * HOUR)) == row

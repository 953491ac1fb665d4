"""A node starts whenever it could keep running, and its probes say when a restart would help."""

import psycopg
import pytest

from somart.operator_commands.http_commands import takes_http_commands
from somart.postgres.store.administration.catalog import _SCHEMA_LOCK
from tests.backends.postgres.refusing_pooler import RefusingPooler, error, stay_silent
from tests.backends.postgres.sharded_nodes import sql
from tests.support.nodes import ServedNode
from tests.support.ports import free_port
from tests.support.postgres import USER, PostgresServer, database_name, url_of
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow

MANIFEST = '[package]\nname = "app"\nentry = "main.cell"\n'
PROGRAM = """
cell type Note { topic: String, text: String }

cell Notes {
    memory {
        notes: Map<Int, Note> [persistent]
        secrets: Map<String, String> [persistent, encrypted]
        recent: Map<String, Int> [persistent, capacity(3), evict(fifo)]
        counts: Map<String, Int> [persistent]
    }
    SCALE
    on put(id: Int, text: String) [POST "/put"] {
        notes.delete(id)
        notes.set(id, { topic: "tea", text })
        secrets.set("last", text)
        later count("jobs")
    }
    on count(name: String) { counts.set(name, (counts.get(name) ?? 0) + 1) }
    on counted(name: String) [POST "/counted"] { counts.get(name) ?? 0 }
    on texts(topic: String) [POST "/texts"] {
        notes.values |> filter(note => note.topic == topic) |> take(9) |> map(note => note.text)
    }
    on secret() [POST "/secret"] { secrets.get("last") }
    every 1s { counts.set("ticks", (counts.get("ticks") ?? 0) + 1) }
}
"""
SHARDED = "scale { replicas: 2  shard: notes }"
TEXT = "naïve \\ 'tea' ☕"
ODD_SETTINGS = {
    "DateStyle": "German",
    "TimeZone": "<+0545>-5:45",
    "IntervalStyle": "sql_standard",
    "bytea_output": "escape",
    "standard_conforming_strings": "off",
    "search_path": "",
    "client_encoding": "LATIN1",
    "extra_float_digits": "-15",
    "default_transaction_isolation": "serializable",
    "default_transaction_deferrable": "on",
    "synchronous_commit": "off",
    "array_nulls": "off",
    "quote_all_identifiers": "on",
}


@pytest.fixture
def serve(tmp_path):
    """Return a function that starts a node of `PROGRAM`."""
    (tmp_path / "soma.toml").write_text(MANIFEST)
    (key := tmp_path / "key").write_bytes(bytes(32))

    def start(url, *options, scale="", source=PROGRAM):
        (program := tmp_path / "main.cell").write_text(source.replace("SCALE", scale))
        return ServedNode(tmp_path, "a", url, "--key-file", str(key), *options, program=program)

    return start


def fill(serve, url, **options):
    with serve(url, **options) as node:
        node.wait_ready().call("put", id=1, text=TEXT)
        wait_until(lambda: node.call("counted", name="jobs") == 1, "the job has run")
        assert node.stop() == 0


def on_known_port(serve, url, *options):
    """Start a node whose port is needed before it has logged it."""
    port = free_port()
    node = serve(url, "-p", str(port), *options)
    node.port = port
    return node


def probes(node):
    return [node.request("GET", f"/__soma/{page}").status for page in ("health", "ready")]


@pytest.mark.parametrize(
    ("scope", "scale"), [("database", ""), (f"role {USER} in database", SHARDED)]
)
def test_a_node_starts_on_a_read_only_database(serve, postgres_server, database_url, scope, scale):
    setting = f"alter {scope} {database_name(database_url)} %s default_transaction_read_only"
    fill(serve, database_url, scale=scale)
    sql(database_url, "delete from soma.committers returning 1")
    postgres_server.execute(setting % "set" + " = on")
    with serve(database_url, scale=scale) as node:
        assert node.wait_ready().call("texts", topic="tea") == [TEXT]
        assert node.call("secret") == TEXT
        ticks = node.call("counted", name="ticks")
        response = node.request("POST", "/put", {"id": 2, "text": "lost"})
        assert (response.status, response.body["definite"]) == (503, True)
        assert "read-only" in node.log
        wait_until(lambda: node.get("/__soma/ready").get("degraded"), "it is degraded")

        postgres_server.execute(setting % "reset")
        node.wait_for_log("the leader is 'a'")
        node.call("put", id=3, text="green")
        wait_until(lambda: node.call("counted", name="jobs") == 2, "the job has run")
        wait_until(lambda: node.call("counted", name="ticks") > ticks, "the timer has run")
        assert node.call("texts", topic="tea") == [TEXT, "green"]
        assert "public_key" in sql(database_url, "select report from soma.nodes")[0][0]
        registered = "select from soma.committers where id < 0"
        wait_until(lambda: sql(database_url, registered), "it has added its committer")
        sql(database_url, "delete from soma.committers returning 1")  # as in an older backup
        node.wait_for_log("restored or replaced")


def test_a_deploy_on_a_read_only_database_says_why_it_cannot_start(
    serve, postgres_server, database_url
):
    setting = f"alter database {database_name(database_url)} %s default_transaction_read_only"
    fill(serve, database_url)
    postgres_server.execute(setting % "set" + " = on")
    with_slot = PROGRAM.replace("memory {", "memory { tags: Map<Int, Int> [persistent]")
    with serve(database_url, source=with_slot) as node:
        assert node.process.wait(60) == 1
        assert "is read-only, and this version has to add 'Notes.tags'" in node.log
    with_field = PROGRAM.replace("text: String }", "text: String, remark: String? }")
    with serve(database_url, source=with_field) as node:
        node.wait_for_log("waiting to compare the program with the stored schema: .*read-only")
        assert probes(node) == [200, 503]
        postgres_server.execute(setting % "reset")
        assert node.wait_ready().call("texts", topic="tea") == [TEXT]


def test_a_node_waits_for_the_promotion_of_a_standby(serve):
    with PostgresServer() as primary:
        url = primary.create_database()
        fill(serve, url)
        with (
            PostgresServer(primary) as standby,
            on_known_port(serve, url_of(database_name(url), standby.port)) as node,
        ):
            node.wait_for_log("waiting .* hot standby")
            assert probes(node) == [200, 503]
            standby.execute("select pg_promote()")
            assert node.wait_ready().call("texts", topic="tea") == [TEXT]


@pytest.mark.parametrize("refuse", [stay_silent, error("XX000", "full")], ids=["waking", "full"])
def test_a_waiting_node_answers_probes_and_needs_one_connection(
    serve, postgres_server, database_url, refuse
):
    metrics_port = free_port()
    with RefusingPooler(postgres_server.port, refuse, most=0) as pooler:
        url = url_of(database_name(database_url), pooler.port)
        with on_known_port(serve, url, "--metrics-port", str(metrics_port)) as node:
            node.wait_for_log("waiting for up to 60 s")
            assert probes(node) == [200, 503]
            assert node.request("POST", "/put", {"id": 1, "text": "t" * 9000}).status == 503
            http_port, node.port = node.port, metrics_port
            assert probes(node) == [200, 503]
            node.port = http_port
            pooler.most = 1
            node.wait_ready().call("put", id=1, text=TEXT)


@pytest.mark.parametrize(
    "lock", [f"select pg_advisory_xact_lock({_SCHEMA_LOCK})", "lock soma.tables"]
)
def test_a_start_logs_the_holder_of_a_lock(serve, postgres_server, database_url, lock):
    fill(serve, database_url)
    with psycopg.connect(database_url) as holder:
        holder.execute(lock)
        if "advisory" in lock:
            for name in ("lock_timeout", "statement_timeout"):
                postgres_server.execute(
                    f"alter database {database_name(database_url)} set {name} = '1s'"
                )
        with serve(database_url) as node:
            node.wait_for_log("waiting for a lock")
            assert node.stop() == 1
            assert "stopped while waiting for the database" in node.log
        with on_known_port(serve, database_url) as node:
            node.wait_for_log(f"waiting for a lock .* process .*{holder.info.backend_pid}")
            assert probes(node) == [200, 503]
            holder.rollback()
            assert node.wait_ready().call("texts", topic="tea") == [TEXT]


@pytest.mark.parametrize("scale", ["", SHARDED])
def test_a_node_works_with_any_session_settings(serve, postgres_server, database_url, scale):
    for name, value in ODD_SETTINGS.items():
        postgres_server.execute(
            f"alter database {database_name(database_url)} set {name} = '{value}'"
        )
    fill(serve, database_url, scale=scale)
    with serve(f"{database_url}?client_encoding=LATIN1", scale=scale) as node:
        assert node.wait_ready().call("texts", topic="tea") == [TEXT]
        assert node.call("secret") == TEXT
        assert "warning" not in node.log
    view = "select text from soma_views.notes_notes"
    assert sql(f"{database_url}?client_encoding=UTF8", view) == [(TEXT,)]


@pytest.mark.parametrize("scale", ["", SHARDED])
def test_liveness_fails_only_while_the_database_is_another_one(serve, scale):
    def rename(old, new):
        server.execute(f"alter database {old} allow_connections false")
        sessions = f"from pg_stat_activity where datname = '{old}'"
        server.execute(f"select pg_terminate_backend(pid, 5000) {sessions}")
        server.execute(f"alter database {old} rename to {new}")
        server.execute(f"alter database {new} allow_connections true")

    with PostgresServer() as server, serve(url := server.create_database(), scale=scale) as node:
        name = database_name(url)
        node.wait_ready()
        rename(name, "original")
        wait_until(lambda: probes(node) == [200, 503], "it is only unready")
        rename(database_name(server.create_database()), name)
        wait_until(lambda: probes(node) == [503, 503], "it needs a restart")
        assert takes_http_commands(node.address)
        rename(name, "other")
        rename("original", name)
        wait_until(lambda: probes(node) == [200, 200], "it has recovered")

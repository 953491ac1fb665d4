"""Timeouts, outages and libpq's settings, and what a node does while it cannot write or lead."""

import psycopg
import pytest
import trio

from somart.core.node.database_url import DatabaseUrl
from somart.postgres.store.administration.catalog import install_schema
from somart.postgres.store.administration.leadership import Leadership
from somart.postgres.store.connections.connection import DatabaseError, Pool, Statement, connect
from tests.support.nodes import ServedNode
from tests.support.postgres import PostgresServer
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow
SLEEPING = (
    "select from pg_stat_activity where wait_event = 'PgSleep' and datname = current_database()"
)


@pytest.mark.parametrize("is_silent", [False, True])
def test_a_timeout_cancels_its_statement_and_silence_ends_the_others(
    database_url, monkeypatch, is_silent
):
    if is_silent:
        monkeypatch.setattr(psycopg.Connection, "cancel_safe", lambda *_, **__: None)
    pool, failures = Pool(DatabaseUrl(database_url), 3), []

    async def sleep(seconds, patience):
        try:
            await pool.run(Statement(f"select from pg_sleep({seconds})"), seconds=patience)
        except DatabaseError:
            failures.append(seconds)

    async def scenario():
        async with trio.open_nursery() as nursery:
            nursery.start_soon(sleep, 4, 60)
            nursery.start_soon(sleep, 20, 0.5)
        assert failures == [20, 4][: 1 + is_silent]
        assert bool(await pool.execute(SLEEPING)) == is_silent
        pool.close()

    trio.run(scenario)


def test_the_environment_and_service_files_override_the_defaults(
    database_url, monkeypatch, tmp_path
):
    (tmp_path / "services").write_text("[shop]\napplication_name=till\n")
    monkeypatch.setenv("PGSERVICEFILE", str(tmp_path / "services"))
    monkeypatch.setenv("PGCONNECT_TIMEOUT", "17")
    with connect(DatabaseUrl(f"{database_url}?service=shop")) as connection:
        used = connection.info.get_parameters()
    assert (used["application_name"], used["connect_timeout"], used["keepalives_idle"]) == (
        "till",
        "17",
        "5",
    )


def test_a_node_that_cannot_serve_leaves_the_lease_to_a_younger_one(database_url):
    with connect(url := DatabaseUrl(database_url)) as connection:
        install_schema(connection, "shop")

    async def scenario():
        pool = Pool(url, 1)
        old, young = (Leadership(pool, name, "", print) for name in ("old", "young"))
        await old.beat("")
        await young.beat("")
        assert old.held
        old.is_capable = lambda: False
        with trio.fail_after(3):
            while not young.held:
                await old.beat("")
                await young.beat("")
        assert not old.held
        pool.close()

    trio.run(scenario)


@pytest.mark.parametrize(
    ("setting", "value", "cause"),
    [
        ("default_transaction_read_only", "on", "read-only"),
        ("synchronous_standby_names", "lost", "synchronous standby"),
    ],
)
def test_a_write_outage_only_degrades_a_node(tmp_path, setting, value, cause):
    (program := tmp_path / "app.cell").write_text("""cell A {
        memory { m: Map<String, Int> [persistent] }  scale { replicas: 1 }
        on read() { m.get("k") ?? 7 }
    }""")
    with (
        PostgresServer() as server,
        ServedNode(tmp_path, "a", server.create_database(), program=program) as node,
    ):
        node.wait_ready()
        server.configure(setting, value)
        wait_until(lambda: node.get("/__soma/ready").get("degraded"), "it is degraded")
        assert node.call("read") == 7
        assert cause in node.log

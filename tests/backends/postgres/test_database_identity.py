"""Databases that are published, copied, restored or replaced, alone and as shards."""

import subprocess
from random import Random

import pytest
import trio

from somac.cli import run_command
from somart import SomaError
from somart.core.base import limits
from somart.core.node.database_url import DatabaseUrl
from somart.postgres.sharded.backup import database_snapshot
from somart.postgres.store.connections.connection import connect
from tests.backends.postgres.sharded_nodes import (
    BANK,
    eventually,
    keys_of,
    node,
    resharding,
    run,
    sql,
)
from tests.support.nodes import ServedNode
from tests.support.postgres import PASSWORD, PROGRAMS, PostgresServer, database_name, url_of
from tests.support.waiting import until, wait_until

pytestmark = pytest.mark.slow

NOTES = """cell Bank {
    scale { replicas: 2 }
    memory { notes: Map<String, String> [persistent, capacity(3), evict(fifo)] }
    on put(key: String) { notes.set(key, key)  publish("put", key) }
    on listed() { notes.keys }
}"""
WITH_NEW_SLOT = NOTES.replace(
    "    on listed",
    'memory { tags: Map<String, Int> [persistent] }\non tag() { tags.set("t", 1)  tags.keys }\n'
    "on listed",
)
REVISION_1 = """
alter table soma.lease drop constraint lease_pkey;
alter table soma.feed drop constraint feed_pkey;
create index on soma.feed (xid);
drop table soma.entries, soma.indexes cascade;
drop type soma.range cascade;
drop function soma.has_trigger, soma.add_index, soma.write_entries, soma.note_writes, soma.on_write,
    soma.indexed, soma.query cascade;
drop function soma.instance, soma.require_instance;
delete from soma.meta where name in ('revision', 'instance', 'sequences')
"""
LAYOUT_OF_0_2 = """
alter table soma.rows add shape bytea, add places bytea[];
alter table soma.tables add layout int, add indexes jsonb;
alter table soma.tables add complete int not null default 0, add built_to bytea;
create index on soma.rows (shape) where shape is not null;
create index on soma.rows ((places[1]), key) where places[1] is not null;
update soma.tables set layout = 1, indexes = '[["g"]]', complete = 1;
drop function soma.on_older_node cascade;
insert into soma.nodes values (1, 'old', '', 0, 9e15, '{}');
"""


def dump(url, *options):
    return subprocess.check_output([PROGRAMS / "pg_dump", *options, url])


def load(url, script):
    subprocess.check_output(
        [PROGRAMS / "psql", "-Xq1", "-vON_ERROR_STOP=1", "-f-", url], input=script
    )


def put(url, keys):
    async def write():
        async with node(url, NOTES) as bank:
            for key in keys:
                await bank("put", key)

    run(write)


def copy_by_dump(source, old, target, new):
    load(new, dump(old, "--no-publications"))


def copy_by_replication(source, old, target, new):
    load(new, dump(old, "--schema-only", "--no-publications"))
    with pytest.raises(SomaError, match="tables but not their rows"):
        put(new, "")
    origin = url_of(database_name(old), source.port, user="postgres")
    subscribe = f"create subscription move connection '{origin}' publication everything"
    target.execute(subscribe, database_name(new))
    pending = "select from pg_subscription_rel where srsubstate not in ('s', 'r')"
    wait_until(lambda: not sql(new, pending), "the tables are copied")
    put(old, "c")
    load(old, b"update soma.lease set term = 7; delete from soma.feed where id = 1")
    wait_until(lambda: sql(new, "select term from soma.lease") == [(7,)], "changes are streamed")
    target.execute("drop subscription move", database_name(new))


@pytest.mark.parametrize("copy", [copy_by_dump, copy_by_replication])
def test_a_moved_database_keeps_its_eviction_order_and_replays_no_event(copy):
    async def test():
        async with node(new, WITH_NEW_SLOT) as bank:
            assert await bank("tag") == ["t"]
            await bank.app.events.catch_up()
            with bank.app.events.subscribe() as events:
                assert sql(new, "select from soma.feed where xid > pg_current_xact_id()")
                consume_transaction_ids(target, 3000)  # passes the ids in the copied feed
                for key in "de":
                    await bank("put", key)
                assert [(await events.receive()).payload for _ in "de"] == ["d", "e"]
            assert await bank("listed") == ["c", "d", "e"]

    with (
        PostgresServer(wal_level="logical") as source,
        PostgresServer(wal_retrieve_retry_interval="50ms") as target,
    ):
        old, new = source.create_database(), target.create_database()
        source.execute("create publication everything for all tables", database_name(old))
        consume_transaction_ids(source, 2000)
        put(old, "xyzabc")
        copy(source, old, target, new)
        run(test)


def consume_transaction_ids(server, count):
    loop = f"for n in 1..{count} loop perform pg_current_xact_id(); commit; end loop"
    server.execute(f"do $$ begin {loop}; end $$")


def test_the_previous_revision_is_upgraded_even_while_a_dump_holds_its_locks(database_url):
    keys = "select from pg_constraint where conname in ('feed_pkey', 'lease_pkey')"
    put(database_url, "a")
    load(database_url, REVISION_1.encode())
    with connect(DatabaseUrl(database_url)) as reader, reader.transaction():
        reader.execute("select from soma.feed")
        put(database_url, "b")
    assert not sql(database_url, keys)
    put(database_url, "c")
    assert len(sql(database_url, keys)) == 2
    assert keys_of(database_url, "notes") == set("abc")
    assert sql(database_url, "select value from soma.meta where name = 'format'") == [("1",)]


def test_the_layout_of_0_2_is_dropped_once_its_nodes_have_stopped(database_url):
    old_indexes = "select from pg_indexes where schemaname = 'soma' and indexdef ~ 'places|shape'"
    put(database_url, "a")
    load(database_url, (LAYOUT_OF_0_2 + REVISION_1).encode())
    with pytest.raises(SomaError, match=r"in use by Soma 0\.8 or older \(on 'old'\).*stop them"):
        put(database_url, "x")
    assert not sql(database_url, "select from soma.meta where name = 'revision'")
    load(database_url, b"update soma.nodes set expires = 0")
    with connect(DatabaseUrl(database_url)) as reader, reader.transaction():
        reader.execute("select from soma.rows")  # like a dump
        put(database_url, "b")
    assert len(sql(database_url, old_indexes)) == 2
    put(database_url, "c")
    assert not sql(database_url, old_indexes)
    assert keys_of(database_url, "notes") == set("abc")


@pytest.mark.parametrize("kind", ["dump", "empty", "physical backup"])
def test_a_node_rejects_a_database_that_is_restored_under_its_connections(database_url, kind):
    async def test():
        async with node(database_url, NOTES) as bank:
            await bank("put", "a")
            script = {
                "dump": dump(database_url, "--clean"),
                "empty": b"drop schema soma cascade",
                "physical backup": b"delete from soma.committers",  # from before the node's start
            }[kind]
            await trio.to_thread.run_sync(load, database_url, b"lock soma.meta;\n" + script)
            for call in (("listed",), ("put", "b")):
                with pytest.raises(SomaError, match="restored or replaced"):
                    await bank(*call)
            await until(lambda: "restored or replaced" in bank.store.health_problem())

    run(test)
    put(database_url, "c")
    assert keys_of(database_url, "notes") == set("c" if kind == "empty" else "ac")


def test_a_commit_that_is_never_applied_fails_and_is_reported(database_url, monkeypatch):
    monkeypatch.setattr(limits, "LOOP_FAILING_SECONDS", 0)

    async def test():
        async with node(database_url, WITH_NEW_SLOT) as bank:
            sql(database_url, "delete from soma.tables where name = 'Bank.tags' returning 1")
            for _ in range(limits.LOOP_FAILURES):
                with pytest.raises(SomaError, match="deleted manually: restart the node"):
                    await bank("tag")
            assert bank.store.node.loops.unready() == "the commit loop keeps failing"
            await bank("put", "a")
            assert not bank.store.node.loops.unready()

    run(test)


@pytest.mark.parametrize("stale", [0, 1])
def test_a_stale_shard_is_unused_until_it_is_accepted(shard_urls, stale):
    *urls, copy = shard_urls

    async def test():
        async with node(urls) as bank:
            await bank("open", 0, 30)
        load(copy, dump(urls[stale]))
        moved = [copy if url == urls[stale] else url for url in urls]
        async with node(moved) as bank:  # a current copy is fine
            assert await bank("total") == [3000, 30]
        async with node(urls) as bank:
            await bank("transfer", bank.keys_in("1") + bank.keys_in("2"))
        async with node(moved) as bank:
            with pytest.raises(SomaError, match=f"shard {stale + 1} has lost commits"):
                await bank("total")
            assert any("older than the other shards" in line for line in bank.log)
            with pytest.raises(SomaError, match="--accept-stale"):
                await resharding(moved).run()
            with pytest.raises(SomaError, match="--accept-stale"):
                database_snapshot(DatabaseUrl.of(moved), None).__enter__()
            await resharding(moved).run(accepted=[copy])
            assert await eventually(bank, "total") == [2999 if stale else 3001, 30]

    run(test)


def test_shards_are_identified_however_their_urls_are_spelled(shard_urls, postgres_server):
    prefix = f"postgresql://soma:{PASSWORD}@/?host=127.0.0.1&port={postgres_server.port}&dbname="
    urls = [prefix + database_name(url) for url in shard_urls]

    async def test():
        async with node(urls[:2]) as bank:
            await bank("open", 0, 30)
            added = await resharding(urls[:2], [shard_urls[1], urls[2], shard_urls[2]]).run()
            assert added.members == ("1", "2", "3")
            assert (await resharding(urls).run([shard_urls[1]])).members == ("1", "3")
            assert not keys_of(urls[1], "accounts")
            assert await bank("total") == [3000, 30]

    run(test)


def test_rows_move_only_once_every_node_reaches_a_schema_that_another_role_owns(
    shard_urls, postgres_server, tmp_path, monkeypatch, capsys
):
    first, name = shard_urls[0], database_name(shard_urls[1])
    second = url_of(name, postgres_server.port, user=name)
    schemas = (f"create schema {one} authorization {name};" for one in ("soma", "soma_views"))
    postgres_server.execute(
        f"create role {name} login password '{PASSWORD}';{''.join(schemas)}", name
    )
    (program := tmp_path / "app.cell").write_text(BANK)
    command = ["reshard", "--database", first, "--add", second]
    with ServedNode(tmp_path, "a", first, program=program) as a, monkeypatch.context() as patch:
        a.wait_ready().call("open", **{"from": 0, "to": 30})
        patch.setattr(limits, "SHARD_JOIN_SECONDS", 3)
        assert run_command(command) == 1
        assert "node 'a' cannot reach shard 2" in capsys.readouterr().err
        assert len(keys_of(first, "accounts")) == 30
        a.stop()
    with ServedNode(tmp_path, "b", f"{first} {second}", program=program) as b:
        b.wait_ready()
        assert run_command(command) == 0
        assert "shard 2" in capsys.readouterr().out
        assert b.call("total") == [3000, 30]
        assert sql(second, "select from soma_views.bank_accounts")


def test_a_view_replaces_characters_that_the_encoding_lacks(postgres_server):
    postgres_server.execute("create database latin owner soma encoding 'LATIN1' template template0")
    put(url := url_of("latin", postgres_server.port), ["é😀 x😀😀"])
    assert sql(url, "select key, value from soma_views.bank_notes") == [("é? x??",) * 2]


def test_a_row_that_is_too_large_for_an_index_is_stored_and_found(database_url):
    condition = " && ".join(f"r.{field} == v.{field}" for field in "abcdef")
    source = f"""cell Bank {{ scale {{ replicas: 1 }} memory {{ m: Map<String, Map> [persistent] }}
        on put(key: String, v: Map) {{ m.set(key, v) }}
        on like(v: Map) {{ m.values |> filter(r => {condition}) }} }}"""
    rng = Random(1)
    key, *values = (
        "".join(map(chr, rng.sample(range(0x10000, 0x100000), n))) for n in (250, *[99] * 6)
    )
    large, small = dict(zip("abcdef", values, strict=True)), dict.fromkeys("abcdef", "x")

    async def test():
        async with node(database_url, source) as bank:
            assert [len(one.columns) for one in bank.store.tables["Bank.m"].declared] == [6]
            await bank("put", key, large)
            await bank("put", "small", small)
            assert [await bank("like", one) for one in (large, small)] == [[large], [small]]

    run(test)


def test_an_unknown_parameter_is_named(database_url):
    with pytest.raises(SomaError, match="libpq has no parameter 'pgbouncer'"):
        put(f"{database_url}?sslmode=disable&pgbouncer=true", "")

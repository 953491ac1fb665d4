"""Renames, migrations and the operator's commands on three databases."""

import json

import pytest

from somac.cli import run_command
from somart.core.migrations.runner import run_pending
from tests.backends.cluster.people_program import ERASED, KEPT, people
from tests.backends.postgres.sharded_nodes import keys_of, node, prepared, run
from tests.support.nodes import ServedNode
from tests.support.postgres import database_name
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow

OLD = """
cell type User { zip: Int }
cell Bank {
    scale { replicas: 3, shard: accounts, users, likes, consistency: strong }
    memory {
        accounts: Map<String, Int> [persistent]
        users: Map<String, User> [persistent]
        likes: Map<(String, Int), Int> [persistent]
    }
    on join(data: Map) {
        accounts.set(data.id, 100)
        users.set(data.id, { zip: 4711 })
        likes.set((data.id, 1), 1)
    }
    on show(data: Map) {
        sleep(0)  // a handler that waits does not use the cache
        [accounts.get(data.id), users.get(data.id)]
    }
    on liked(data: Map) {
        let id = to_string(data.id)
        likes.keys |> filter(k => k[0] == id) |> len()
    }
}
"""
NEW = """
cell type OldUser { zip: Int }
cell type User { zip: String }
cell Bank {
    scale { replicas: 3, shard: balances, users, zips, consistency: strong }
    memory {
        balances: Map<String, Int> [persistent, was accounts]
        users: Map<String, User> [persistent]
        zips: Map<String, Int> [persistent]
    }
    migrate 1 {
        convert users(u: OldUser) into zips { u.zip }
        convert users(u: OldUser) { { zip: to_string(u.zip) } }
        drop likes
    }
    on show(data: Map) { [balances.get(data.id), users.get(data.id).zip, zips.get(data.id)] }
}
"""


def test_the_migration_fence_is_read_in_the_shard_of_the_transaction(shard_urls, statements):
    async def test():
        async with node(shard_urls, OLD) as bank:
            for name, url in zip("123", shard_urls, strict=True):
                for key in bank.keys_in(name, 2):
                    statements.clear()
                    await bank("join", {"id": key})
                    assert (await bank("show", {"id": key}))[0] == 100
                    assert await bank("liked", {"id": key}) == 1
                    assert set(+statements) == {url}
            assert bank.store.status()["cross_shard_commits"] == 0

    run(test)


def test_a_renamed_slot_stays_in_place_and_a_migration_covers_all_shards(shard_urls):
    ids = [str(number) for number in range(30)]

    async def test():
        async with node(shard_urls, OLD) as old:
            for one in ids:
                await old("join", {"id": one})
        placed = [keys_of(url, "accounts") for url in shard_urls]
        assert all(placed)
        async with node(shard_urls, NEW) as new:
            assert not new.log
            assert await new("show", {"id": "7"}) == [100, "4711", 4711]
            await run_pending(new.app, print)
            for one in ids:
                assert await new("show", {"id": one}) == [100, "4711", 4711]
        for table in ("accounts", "users", "zips"):
            assert [keys_of(url, table) for url in shard_urls] == placed
        assert not any(keys_of(url, "likes") for url in shard_urls)
        assert not prepared(shard_urls)

    run(test)


def test_export_and_purge_cover_all_shards(shard_urls, postgres_server, tmp_path, capsys):
    urls, program = " ".join(shard_urls), tmp_path / "people.cell"
    program.write_text(people("replicas: 3, shard: users, follows, consistency: strong"))
    erased, kept = ([f"{name} {number}" for number in range(8)] for name in (ERASED, KEPT))
    with ServedNode(tmp_path, "a", urls, program=program) as served:
        served.wait_ready()
        for name in erased + kept:
            served.call("join", id=name)
        for name in erased:
            wait_until(lambda name=name: served.call("greeted", id=name) == "done", "it has run")
            served.call("erase", id=name)
        assert run_command(["purge", served.address, "--database", shard_urls[0]]) == 1
        assert "the URL of shard 2 is missing" in capsys.readouterr().err
        assert run_command(["purge", served.address, "--database", urls]) == 0
    postgres_server.execute("checkpoint")
    files = "select pg_read_binary_file(pg_relation_filepath(oid)) from pg_class "
    files += "where relnamespace = 'soma'::regnamespace and relkind in ('r', 'i')"
    for url in shard_urls:
        content = b"".join(file for (file,) in postgres_server.execute(files, database_name(url)))
        assert KEPT.encode() in content
        assert ERASED.encode() not in content
    assert run_command(["export", "--database", urls, "-o", str(tmp_path / "all.jsonl")]) == 0
    rows = [json.loads(line) for line in (tmp_path / "all.jsonl").read_text().splitlines()]
    assert sorted(row["key"] for row in rows if row["table"] == "People.users") == kept
    assert sorted(row["id"] for row in rows if row["table"] == "People.account.history") == kept

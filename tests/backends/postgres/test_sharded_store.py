"""What the sharded store does beyond the laws of every store: placement, routing and resharding."""

import re

import psycopg
import pytest
import trio

from somac.cli import run_command
from somart import SomaError
from somart.core.base import limits
from somart.core.node.database_url import DatabaseUrl
from somart.postgres.store.batches.locks import table_lock
from tests.backends.postgres.sharded_nodes import (
    BANK,
    keys_of,
    node,
    prepared,
    resharding,
    run,
    sql,
    traffic,
)
from tests.support.nodes import ServedNode
from tests.support.postgres import database_name
from tests.support.waiting import until

pytestmark = pytest.mark.slow

UNSHARDED = re.sub(r"shard: .*users, ", "", BANK)


def only_error(test):
    with pytest.raises(SomaError) as found:
        run(test)
    return found.value.message


def start(urls, source=BANK):
    async def test():
        async with node(urls, source):
            pass

    return test


def test_a_single_shard_transaction_sends_no_statement_to_another_database(shard_urls, statements):
    async def test():
        async with node(shard_urls) as bank:
            await bank("open", 0, 100)
            await bank("set_fee", "open", 7)
            assert all(keys_of(url, "fees") == {"open"} for url in shard_urls)
            for name, url in zip("123", shard_urls, strict=True):
                for key in bank.keys_in(name, 3):
                    statements.clear()
                    assert await bank("activate", int(key)) == 100
                    assert await bank("balance", key) == 100
                    await bank("transfer", bank.keys_in(name, 2))
                    await bank("transfer", bank.keys_in(name, 2)[::-1])
                    assert set(+statements) == {url}
                for table in ("#machine.account", "#machine.account.#history"):
                    assert keys_of(url, table) == set(bank.keys_in(name, 3))
                assert len(keys_of(url, "lines")) == len(keys_of(url, "#outbox")) == 3
                await bank("charge", {"id": key})  # its shard shows only after the fees are read
                assert await bank("balance", key) == 93
            assert bank.store.status()["cross_shard_commits"] == 2
            await bank("note", "a")
            assert [keys_of(url, "notes") for url in shard_urls] == [{"a"}, set(), set()]

    run(test)


def test_contended_transfers_and_unique_values_across_shards(shard_urls):
    async def register(bank, name, outcomes):
        try:
            outcomes.append(await bank("register", name, "a@example.com"))
        except SomaError as error:
            outcomes.append(error.message)

    async def test():
        async with node(shard_urls) as a, node(shard_urls) as b:
            await a("open", 0, 8)
            async with traffic([a, b], 8) as done:
                await until(lambda: done["transfers"] > 60 and done["audits"] > 3)
            outcomes = []
            async with trio.open_nursery() as nursery:
                for number in range(12):
                    nursery.start_soon(register, (a, b)[number % 2], f"user {number}", outcomes)
            assert sum("email" in str(outcome) for outcome in outcomes) == 11
            assert sum(len(keys_of(url, "users")) for url in shard_urls) == 1
            decisions = "select from soma.rows r, soma.tables t where table_id = id and "
            decisions += "name = '#decisions' and value <> ''"
            await until(lambda: not any(sql(url, decisions) for url in shard_urls))
            assert not prepared(shard_urls)

    run(test)


def test_a_database_is_added_and_one_drained_under_load(shard_urls, database_url, monkeypatch):
    monkeypatch.setattr(limits, "SHARD_MOVE_ROWS", 40)
    accounts, four = 1200, [*shard_urls, database_url]

    async def interrupted():
        work = resharding(shard_urls, [database_url])
        async with trio.open_nursery() as nursery:
            nursery.start_soon(work.run)
            await until(lambda: work.progress.moved)
            nursery.cancel_scope.cancel()

    async def test():
        async with node(shard_urls) as a, node(shard_urls) as b:
            await a("open", 0, accounts)
            await a("set_fee", "open", 7)
            for number in range(20):
                await a("activate", number)
            before = [keys_of(url, "accounts") for url in shard_urls]
            async with traffic([a, b], accounts, busy=60):
                await interrupted()
                await resharding(shard_urls, [database_url]).run()
                after = [keys_of(url, "accounts") for url in four]
                assert all(new <= old for old, new in zip(before, after, strict=False))
                assert len(after[3]) == pytest.approx(accounts / 4, rel=0.15)
                assert keys_of(database_url, "fees") == {"open"}
                await resharding(four).run(["2"])
            assert not any(keys_of(four[1], table) for table in ("accounts", "lines", "#outbox"))
        async with node([four[0], *four[2:]]) as bank:
            assert [await bank("status", str(n)) for n in range(20)] == ["open"] * 20
            assert await bank("total") == [100 * accounts, accounts]
            assert not prepared(four)

    run(test)


def test_wrong_urls_are_errors(shard_urls, postgres_server, capsys):
    a, b, c = shard_urls
    assert "is given twice" in only_error(start([a, b, b]))
    run(start([a, b, c]))
    with postgres_server.database() as empty, postgres_server.database() as foreign:
        run(start([foreign]))
        for urls, message in [
            ([a, b], "the URL of shard 3 is missing: give the URLs of all shards in the order 1 "),
            ([a], "the URL of shard 2 is missing"),
            ([a, b, c, b], f"{database_name(b)} is given twice"),
            ([a, c, b], f"{database_name(c)} is shard 3"),
            ([b, a, c], f"{database_name(b)} is not shard 1"),
            ([a, b, empty], "the URL of shard 3 is missing"),
            ([a, b, foreign], "is not a shard of this service"),
            ([empty, b, c], "is not a shard of this service"),
        ]:
            assert message in only_error(start(urls))
        for option, value, message in [
            ("--add", foreign, "is not a shard of this service"),
            ("--add", f"{empty}_misspelled", "does not exist"),
            ("--drain", "1", "cannot be drained"),
            ("--drain", "7", "one of 1, 2, 3"),
        ]:
            assert run_command(["reshard", "--database", f"{a} {b},{c}", option, value]) == 1
            assert message in capsys.readouterr().err
        run(start([a, b, c, empty]))  # the failed start above has left it free
    assert "nothing to spread" in only_error(start(shard_urls, UNSHARDED))
    assert "this program has no `shard`" in only_error(start([a], UNSHARDED))


def test_one_database_grows_and_a_slot_with_rows_becomes_sharded(shard_urls, tmp_path, capsys):
    first, second, _ = shard_urls
    (key_file := tmp_path / "key").write_bytes(bytes(32))
    old = BANK.replace("String> [persistent]", "String> [persistent, encrypted]")
    new = old.replace("shard: accounts", "shard: notes, accounts")
    options = ["reshard", "--database", first, "--database", second]

    async def command(*words):
        assert await trio.to_thread.run_sync(run_command, words) == 0
        return capsys.readouterr().out

    async def test():
        async with node([first], old, key_file=key_file) as bank:
            await bank("open", 0, 40)
            for number in range(20):
                await bank("note", str(number))
            assert "shard 2 " in await command(*options[:3], "--add", second)
            assert await bank("total") == [4000, 40]
            assert keys_of(second, "accounts")
            assert not keys_of(second, "notes")
            async with node([first, second], new, key_file=key_file) as upgraded:
                assert "'Bank.notes' stays in the first database" in "".join(upgraded.log)
                await command(*options)
                assert keys_of(second, "notes")
                assert await bank("notes_kept") == await upgraded("notes_kept") == 20
                assert "nothing to move" in await command(*options)

    run(test)


def test_rows_do_not_move_while_a_node_without_shard_runs(shard_urls, tmp_path, capsys):
    first, second, _ = shard_urls
    (program := tmp_path / "app.cell").write_text(UNSHARDED)
    command = ["reshard", "--database", first, "--add", second]
    with ServedNode(tmp_path, "old", first, program=program) as old:
        old.wait_ready()
        run(start([first]))
        assert run_command(command) == 1
        assert "node 'old' runs a program without `shard`" in capsys.readouterr().err
        old.stop()
    assert run_command(command) == 0


def test_a_backup_under_load_is_consistent_and_restores_into_any_number_of_databases(
    shard_urls, postgres_server, tmp_path
):
    def options(urls):
        return [word for url in urls for word in ("--database", url)]

    async def test():
        async with node(shard_urls) as bank:
            await bank("open", 0, 30)
            await bank("set_fee", "open", 7)
            await bank("activate", 5)
            async with traffic([bank], 30) as done:
                for name in ("one", "two"):
                    await until(lambda seen=done["transfers"]: done["transfers"] > seen + 5)
                    words = ["backup", "-o", str(tmp_path / name), *options(shard_urls)]
                    assert await trio.to_thread.run_sync(run_command, words) == 0
        for name, count in (("one", 1), ("two", 2)):
            urls = [postgres_server.create_database() for _ in range(count)]
            assert run_command(["restore", str(tmp_path / name), *options(urls)]) == 0
            assert all(keys_of(url, "fees") and keys_of(url, "accounts") for url in urls)
            async with node(urls) as bank:
                assert await bank("total") == [3000, 30]
                assert await bank("status", "5") == "open"

    run(test)


def test_a_backup_finishes_the_commit_of_a_killed_node(shard_urls, tmp_path):
    run(start(shard_urls))
    with psycopg.connect(shard_urls[1], autocommit=True) as killed:
        killed.execute("begin")
        lock = "select pg_advisory_xact_lock_shared(%s | id) from soma.tables"
        killed.execute(lock, [table_lock(None)])
        killed.execute("prepare transaction 'soma:abandoned:3:0:2'")
    words = ["backup", "-o", str(tmp_path / "backup"), "--database", " ".join(shard_urls)]
    assert run_command(words) == 0
    assert not prepared(shard_urls)


def test_urls_are_separated_by_spaces_or_commas_and_keep_their_hosts():
    given = "postgresql://u:p@a:1,b:2/x?sslmode=require,postgres://c/y \n postgresql://d/z"
    url = DatabaseUrl.of(given)
    assert [one.address for one in url.all] == ["a:1,b:2/x", "c/y", "d/z"]
    assert url.at("e:3/w").secret == "postgresql://u:p@e:3/w?sslmode=require"

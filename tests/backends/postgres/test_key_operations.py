"""`has`, `delete`, `keys` and `each` fetch a row's value only if something depends on it."""

import pytest
import trio

from somart.core.context.call_context import Identity
from somart.core.txn import transaction
from somart.postgres.store.reads.fetcher import Fetcher
from tests.backends.postgres.sharded_nodes import node, run

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("stepwise")]

SIZE = 20_000
PROGRAM = """
cell type File { owner: String, content: String }
cell Bank {
    scale { replicas: 3, SHARD consistency: strong, tolerance: 1 }
    memory {
        plain: Map<String, String> [persistent, public]
        numbered: Map<Int, String> [persistent, public]
        timed: Map<String, String> [persistent, public, ttl(1h)]
        kept: Map<String, String> [persistent, public, versioned]
        indexed: Map<String, File> [persistent, public]
        by_key: Map<(String, Int), String> [persistent]
        by_row: Map<String, File> [persistent]
        log: Map<String, Int> [persistent, public]
    }
    policy "own keys" for (key, content) in by_key { key[0] == caller.user }
    policy "own rows" for file in by_row { file.owner == caller.user }
    on fill(content: String) [bypass_policies] {
        for n in range(0, 4) {
            let owner = if n < 3 { "ann" } else { "bob" }
            plain.set("f{n}", content)
            numbered.set(n, content)
            timed.set("f{n}", content)
            kept.set("f{n}", content)
            indexed.set("f{n}", { owner, content })
            by_key.set((owner, n), content)
            by_row.set("f{n}", { owner, content })
        }
    }
    on owned(owner: String) { indexed.values |> count(file => file.owner == owner) }
    on put(key: String, content: String) { plain.set(key, content) }
    on remove(key: String) { plain.delete(key) }
    on measure(key: String) {
        if plain.has(key) { log.set(key, len(plain["f" + slice(key, 1, 2 + log.len)] ?? "")) }
        log[key]
    }
    HANDLERS
}
"""
CASES = {  # with the result, and the number of values that are needed
    '[plain.has("f1"), plain.has("g"), numbered.has(2), timed.has("f1")]': (
        [True, False, True, True],
        0,
    ),
    '[plain.delete("f1"), plain.delete("f1"), timed.delete("f1"), plain.len]': (
        [True, False, True, 3],
        0,
    ),
    "for n in range(0, 3) { numbered.delete(n) }\n numbered.keys": ([3], 0),
    'each 2 key in plain.keys { if key != "f0" { plain.delete(key) } }\n plain.keys': (["f0"], 0),
    'each 2 key in timed.keys |> filter(k => k > "f1") { timed.delete(key) }\n timed.len': (2, 0),
    'plain.keys |> filter(k => timed.has(k) && k != "f0") |> len()': (3, 0),
    '[indexed.has("f1"), kept.has("f1")]': ([True, True], 0),
    'if indexed.has("f1") { indexed.set("f1", { owner: "cy", content: "" }) }\n owned("cy")': (
        1,
        1,
    ),
    '[by_key.has(("ann", 1)), by_key.has(("bob", 3))]': ([True, False], 0),
    '[by_key.delete(("ann", 1)), by_key.delete(("bob", 3))]': ([True, False], 0),
    "each 2 key in by_key.keys { by_key.delete(key) }\n by_key.keys": ([], 0),
    "by_key.keys |> filter(k => k[1] > 0) |> map(k => k[1])": ([1, 2], 0),
    '[plain.has("f1"), len(plain["f1"] ?? "")]': ([True, SIZE], 1),
    'kept.delete("f1")': (True, 1),
    '[indexed.delete("f1"), owned("ann")]': ([True, 2], 1),
    '[by_row.has("f1"), by_row.has("f3")]': ([True, False], 2),
    '[by_row.delete("f1"), by_row.delete("f3")]': ([True, False], 2),
}


def source(is_sharded):
    handlers = "\n".join(f"on h{n}() {{\n{body}\n}}" for n, body in enumerate(CASES))
    shard = "shard: plain, numbered, timed, indexed, by_key, by_row," if is_sharded else ""
    return PROGRAM.replace("SHARD", shard).replace("HANDLERS", handlers)


@pytest.fixture
def received(monkeypatch):
    """The bytes of the values in each response to a read."""
    sizes, send = [], Fetcher._call

    async def counted(self, *args):
        rows = await send(self, *args)
        sizes.append(sum(len(row[4] or b"") for row in rows if len(row) > 4))
        return rows

    monkeypatch.setattr(Fetcher, "_call", counted)
    return sizes


def forget_rows(files):
    cache = (getattr(files.store, "databases", None) or files.store.first).node.cache
    for row in list(cache.rows):
        cache.forget(row)


@pytest.mark.parametrize("databases", [1, 3])
def test_only_needed_values_are_fetched(shard_urls, databases, received):
    async def test():
        async with node(shard_urls[:databases], source(databases > 1)) as files:
            outcomes = {}
            for n, body in enumerate(CASES):
                await files("fill", "x" * SIZE)
                forget_rows(files)
                received.clear()
                result = await files.app.invoke("Bank", f"h{n}", [], caller=Identity("ann"))
                outcomes[body] = result, sum(received) // SIZE
            assert outcomes == CASES

    run(test)


def test_a_header_is_cached_and_gives_way_to_its_value(database_url):
    async def test():
        async with node([database_url], source(is_sharded=False)) as files:
            await files("fill", "x" * SIZE)
            forget_rows(files)
            trips, metrics = [], files.app.call_metrics.handlers
            for handler in ("h0", "h12", "h0", "h12"):
                await files(handler)
                trips.append(metrics["Bank", handler].round_trips)
            assert trips[:2] == trips[2:] == [1, 1]

    run(test)


@pytest.mark.parametrize(("change", "expected"), [(("remove",), None), (("put", "y" * 300), 300)])
def test_a_row_that_changes_between_has_and_get_makes_the_call_run_again(
    database_url, monkeypatch, change, expected
):
    program, wait = source(is_sharded=False), transaction._wait

    async def test():
        async with node([database_url], program) as files, node([database_url], program) as other:
            await other("fill", "x" * SIZE)
            changed = trio.Event()

            async def change_first(running, missing):
                has_header = any(key == "f1" for _, key in running.base.reads)
                if has_header and not changed.is_set():
                    changed.set()
                    async with trio.open_nursery() as nursery:
                        nursery.start_soon(other, change[0], "f1", *change[1:])
                await wait(running, missing)

            monkeypatch.setattr(transaction, "_wait", change_first)
            assert await files("measure", "f1") == expected
            assert changed.is_set()

    run(test)

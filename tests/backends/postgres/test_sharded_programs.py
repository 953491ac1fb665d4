"""Programs on three databases: the compiler's verdicts hold, and the paper's trades are spread."""

import re
from contextlib import ExitStack

import pytest

from somac.check.storage.shard_routing import ALL, NONE, ONE, routings
from somac.cli import run_command
from somac.load import load_text
from somart.core.txn.cell import Cell
from somart.postgres.sharded.reader import ShardedReader
from somart.postgres.sharded.statement_reader import ShardStatementReader
from tests.backends.postgres.sharded_nodes import node, run, sql
from tests.compiler.check.shard_programs import SHARDED
from tests.support.nodes import ServedNode
from tests.support.paths import ROOT
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow


def test_handlers_use_the_shards_that_the_compiler_predicts(shard_urls, monkeypatch):
    """Only a single shard is a guarantee, but each other verdict has a witness here too."""
    found = routings(load_text(SHARDED, "shop.cell").program)
    verdicts = {one.name: one.scope for one in found if one.cell == "Shop"}
    del verdicts["several_job"]  # it spans shards only as a job
    part, used, most = ShardedReader.part, set(), {}
    monkeypatch.setattr(ShardedReader, "part", lambda *args: used.add(args[1]) or part(*args))
    begin = ShardStatementReader.__init__
    monkeypatch.setattr(
        ShardStatementReader, "__init__", lambda *args: used.add(args[-1]) or begin(*args)
    )

    def draw(cell, next_id=Cell.next_id):  # any copy may serve the floor, as for a reference
        before = set(used)
        try:
            return next_id(cell)
        finally:
            used.intersection_update(before)

    monkeypatch.setattr(Cell, "next_id", lambda cell, _home="": draw(cell))

    async def test():
        async with node(shard_urls, SHARDED) as shop:
            for a, b in [(1, 2), (2, 5), (3, 4), (7, 3), (9, 6), (12, 8)]:
                for name in verdicts:
                    used.clear()
                    before = shop.store.status()["cross_shard_commits"]
                    await shop.app.invoke("Shop", name, [a, b])
                    spanned = shop.store.status()["cross_shard_commits"] > before
                    assert not (spanned and verdicts[name] == ONE), name
                    most[name] = max(most.get(name, 0), len(used))

    run(test)
    del most["one_reference_first"]  # before its first key, any copy may serve a read
    assert most.pop("one_drawn") <= 2  # the copy that serves `next_id` also serves the fence
    expected = {NONE: [0], ONE: [1], ALL: [3]}
    assert {
        name: count
        for name, count in most.items()
        if count not in expected.get(verdicts[name], [2, 3])
    } == {}


@pytest.mark.parametrize(
    ("nodes", "trades"), [(1, 300), pytest.param(3, 600, marks=pytest.mark.soak)]
)
def test_the_papers_trades_are_spread_evenly(shard_urls, nodes, trades, tmp_path, capsys):
    urls, program = " ".join(shard_urls), ROOT / "examples" / "pricing-paper" / "app.cell"
    query = """select count(*) from soma.rows join soma.tables t on t.id = table_id
        where t.name = 'PricingEngine.trades' and key like 'T%'"""
    with ExitStack() as stack:
        started = [ServedNode(tmp_path, f"n{n}", urls, program=program) for n in range(nodes)]
        first, *_ = map(stack.enter_context, started)
        for one in started:
            one.wait_ready()
        for number in range(trades):
            trade = {"id": f"T{number}", "symbol": "ACME", "quantity": 1, "price": 2.0}
            started[number % nodes].call("book_trade", data=trade)
        status = first.get("/__soma/cluster")
        assert status["commits"] >= trades / nodes > 50 * status["cross_shard_commits"]
        assert first.call("execute", id="T7")["status"] == "executed"
        assert len(first.call("blotter")) == first.call("revalue") == trades
        counts = [sql(url, query)[0][0] for url in shard_urls]
        assert counts == pytest.approx([trades / 3] * 3, rel=0.15)
        assert "\nsoma_cross_shard_commits_total " in first.get("/__soma/metrics")
        assert len(first.get("/__soma/state")["shards"]) == 3
        wait_until(lambda: all(x["rows"] for x in first.get("/__soma/state")["shards"]), "sizes")
        assert run_command(["cluster", "status", first.address, "--database", urls]) == 0
    printed = capsys.readouterr().out
    assert re.search(rf"^{nodes} nodes? on 3 databases", printed)
    assert (
        len(re.findall(r"^\d +postgresql://\S+ +3\d\.\d% +[\d,]+ \(\d+\.\d%\)", printed, re.M)) == 3
    )
    assert re.search(r"cross-shard commits: \d+ of [\d,]+ \([01]\.\d%\)", printed)

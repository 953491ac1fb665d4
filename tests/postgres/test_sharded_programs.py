"""Programs on three databases: the compiler's verdicts hold, and the paper's trades are spread."""

from __future__ import annotations

import re
from contextlib import ExitStack

import pytest
from etcd_apps import ROOT
from node_processes import NodeProcess
from postgres_server import PostgresServer, database_name, wait_until
from shard_programs import SHARDED

from somac.cli import run_command

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def server():
    with PostgresServer(max_prepared_transactions="100") as found:
        yield found


@pytest.fixture
def urls(server):
    with ExitStack() as stack:
        yield [stack.enter_context(server.database()) for _ in range(3)]


def test_the_papers_trades_are_spread_evenly(server, urls, tmp_path, capsys):
    program, trades = ROOT / "examples" / "pricing-paper" / "app.cell", 900
    query = """select count(*) from soma.rows join soma.tables t on t.id = table_id
        where t.name = 'PricingEngine.trades' and key like 'T%'"""
    with NodeProcess(tmp_path, "n1", " ".join(urls), program=program) as node:
        node.ready()
        for number in range(trades):
            trade = {"id": f"T{number}", "symbol": "ACME", "quantity": 1, "price": 2.0}
            node.call("book_trade", data=trade)
        status = node.get("/__soma/cluster")
        assert status["commits"] >= trades > 100 * status["cross_shard_commits"]
        assert node.call("execute", id="T7")["status"] == "executed"
        assert len(node.call("blotter")) == node.call("revalue") == trades
        for url in urls:
            ((count,),) = server.execute(query, database_name(url))
            assert count == pytest.approx(trades / 3, rel=0.15)
        assert run_command(["cluster", "status", node.address, "--database", " ".join(urls)]) == 0
    printed = capsys.readouterr().out
    assert "1 node on 3 databases" in printed
    assert len(re.findall(r"^\d +postgresql://\S+ +3\d\.\d% +\d+ \(\d+\.\d%\)", printed, re.M)) == 3
    assert re.search(r"cross-shard commits: \d of 9\d\d \(0\.\d%\)", printed)

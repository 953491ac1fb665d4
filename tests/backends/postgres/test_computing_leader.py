"""A leader that computes for long keeps its office and serves, on Raft and on PostgreSQL."""

import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import pytest

from tests.support.nodes import ServedNode
from tests.support.ports import free_port

PROGRAM = """
cell Desk {
    memory { totals: Map<String, Int> [persistent, consistent] }
    scale { replicas: 3, consistency: strong, tolerance: 1 }

    on add(key: String) { totals.set(key, (totals.get(key) ?? 0) + 1)  totals.get(key) }
    on crunch(key: String, ms: Int) {
        let before = totals.get(key) ?? 0
        let end = now_ms() + ms
        while now_ms() < end {}
        totals.set(key, before + 1000000)
    }
}
"""


@pytest.mark.soak
@pytest.mark.parametrize("backend", ["raft", "postgres"])
def test_a_computing_leader_keeps_its_lease(tmp_path, backend, request):
    url = request.getfixturevalue("database_url") if backend == "postgres" else ""
    (program := tmp_path / "desk.cell").write_text(PROGRAM)
    with ExitStack() as stack:
        nodes = {}
        for name in "abc":
            join = ["--join", nodes["a"].address] if nodes and not url else []
            node = ServedNode(tmp_path, name, url, *join, "-p", str(free_port()), program=program)
            nodes[name] = stack.enter_context(node).wait_ready()
        nodes["c"].call("add", key="warm")
        before = nodes["a"].leader()
        leader, added, slowest = nodes[before], 0, 0.0
        with ThreadPoolExecutor(8) as pool:
            runs = [pool.submit(leader.call, "crunch", key=f"k{i}", ms=8000) for i in range(8)]
            while not all(run.done() for run in runs):
                begun = time.monotonic()
                assert leader.get("/__soma/health") == {"status": "ok"}
                slowest = max(slowest, time.monotonic() - begun)
                assert {node.leader() for node in nodes.values()} == {before}
                if added < 20:
                    added = nodes["abc"[added % 3]].call("add", key="k0")
            for run in runs:
                run.result()
        print(f"slowest health check: {slowest:.3f} s")
        assert nodes["b"].call("add", key="k0") == 1_000_021
        assert leader.stop() == 0

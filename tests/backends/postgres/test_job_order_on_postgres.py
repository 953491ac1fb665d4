"""Jobs with one concurrency key start in commit order on real nodes, also after one is killed."""

from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import pytest

from somart.core.base import limits
from tests.support.nodes import ServedNode
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow

PROGRAM = """
cell Hooks {
    memory {
        sent: Map<Int, Bool> [persistent SECRET]
        commits: List<Int> [persistent]
        received: List<Int> [persistent]
    }
    scale { replicas: 2, consistency: strong, shard: sent }
    on change(n: Int) [POST "/change"] {
        sent.set(n, true)
        commits.append(2 * n)
        commits.append(2 * n + 1)
        later opened(2 * n) [by "receiver"]
        later closed(2 * n + 1) [by "receiver"]
    }
    on opened(n: Int) { received.append(n) }
    on closed(n: Int) { received.append(n) }
    on logs() [POST "/logs"] { return { commits: commits.list, received: received.list } }
}
"""
CHANGES = 24


@pytest.mark.parametrize(
    "setup", ["workers", "shards", pytest.param("encrypted", marks=pytest.mark.soak)]
)
def test_jobs_of_concurrent_requests_run_in_commit_order(tmp_path, request, setup, monkeypatch):
    program = tmp_path / "app.cell"
    program.write_text(PROGRAM.replace("SECRET", ", encrypted" if setup == "encrypted" else ""))
    (tmp_path / "soma.toml").write_text('[package]\nname = "hooks"\n')
    (tmp_path / "soma.key").write_bytes(b"k" * 32)
    monkeypatch.setenv("SOMA_KEY_FILE", str(tmp_path / "soma.key"))
    if setup == "shards":
        url = " ".join(request.getfixturevalue("shard_urls"))
    else:
        url = request.getfixturevalue("database_url")
    with ExitStack() as stack:

        def start(name, *options):
            node = ServedNode(tmp_path, name, url, *options, program=program)
            return stack.enter_context(node).wait_ready()

        nodes = [start("a"), start("b", *(["--workers", "2"] if setup == "workers" else []))]
        stack.callback(nodes[1].stop)
        with ThreadPoolExecutor(4) as clients:
            list(clients.map(lambda n: nodes[n % 2].call("change", n=n), range(CHANGES)))
        nodes[0].kill()
        wait_until(lambda: len(nodes[1].call("logs")["received"]) == 2 * CHANGES, "all jobs ran")
        logs = nodes[1].call("logs")
    assert logs["received"] == logs["commits"]


def test_a_backlog_that_is_too_long_for_an_encrypted_cell_is_reported(
    tmp_path, database_url, monkeypatch
):
    program = tmp_path / "app.cell"
    backlog = """on park(count: Int) [POST "/park"] {
        for n in range(0, count) { later opened(n) [in 1d] }
    }
    on logs()"""
    program.write_text(PROGRAM.replace("SECRET", ", encrypted").replace("on logs()", backlog))
    (tmp_path / "soma.toml").write_text('[package]\nname = "hooks"\n')
    (tmp_path / "soma.key").write_bytes(b"k" * 32)
    monkeypatch.setenv("SOMA_KEY_FILE", str(tmp_path / "soma.key"))
    with ServedNode(tmp_path, "a", database_url, program=program) as node:

        def warnings_after_change(n):
            node.call("change", n=n)
            wait_until(lambda: 2 * n + 1 in node.call("logs")["received"], "the jobs ran")
            return node.log.count("jobs of Hooks may start out of order")

        node.wait_ready()
        assert warnings_after_change(0) == 0
        node.call("park", count=limits.ORDER_SCAN_ROWS)
        assert [warnings_after_change(1), warnings_after_change(2)] == [1, 1]

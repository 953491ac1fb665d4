"""Jobs with one concurrency key start in commit order on nodes that share an etcd."""

from __future__ import annotations

import pytest
import trio

from somart.core.jobs.dispatcher import JobDispatcher
from tests.backends.etcd.etcd_apps import nodes, program, run

pytestmark = pytest.mark.slow

PROGRAM = """
cell Hooks {
    memory { commits: List<Int> [persistent]  received: List<Int> [persistent] }
    scale { replicas: 3, consistency: strong }
    on change(n: Int) { commits.append(n)  later deliver(n) [by "receiver"] }
    on deliver(n: Int) { received.append(n) }
    on logs() { [commits.list, received.list] }
}
"""
CHANGES = 18


def test_jobs_of_concurrent_calls_run_in_commit_order(member, tmp_path):
    (tmp_path / "hooks.cell").write_text(PROGRAM)

    async def test():
        async with nodes(program(tmp_path / "hooks.cell"), member.endpoints, 2) as started:
            apps = [node.app for node in started]
            async with trio.open_nursery() as nursery:
                for number, app in enumerate(apps):
                    app.node = f"n{number}"
                    nursery.start_soon(JobDispatcher(app, print).run)
                for number in range(CHANGES):
                    nursery.start_soon(apps[number % 2].invoke, "Hooks", "change", [number])
                commits, received = [], []
                while len(received) < CHANGES:
                    await trio.sleep(0.05)
                    commits, received = await apps[0].invoke("Hooks", "logs")
                nursery.cancel_scope.cancel()
        assert received == commits

    run(test)

"""A timer of a strong cell keeps its schedule when its block fails."""

from datetime import datetime

import pytest

from tests.support.nodes import ServedNode
from tests.support.waiting import wait_until

PROGRAM = """cell Clock {
    memory { ticks: Map<Int, Int> [persistent] }
    scale { replicas: 3, consistency: strong, tolerance: 1 }
    on repair() { ticks.set(0, 0) }
    on count() { ticks.len }
    every 100ms { ticks.set(1, 1 % ticks.len) }
}
"""


def times_of(node, part):
    return [datetime.fromisoformat(line.split()[0]) for line in node.lines if part in line]


@pytest.mark.slow
@pytest.mark.parametrize("backend", ["raft", "postgres"])
def test_a_failed_run_uses_up_its_due_time(backend, tmp_path, request):
    url = request.getfixturevalue("database_url") if backend == "postgres" else ""
    (tmp_path / "app.cell").write_text(PROGRAM)
    with ServedNode(tmp_path, "a", url, program=tmp_path / "app.cell") as node:
        node.wait_ready()
        wait_until(lambda: len(times_of(node, "tick error")) >= 20, "the timer fails")
        (started,) = times_of(node, "scheduler: every")
        assert (times_of(node, "tick error")[19] - started).total_seconds() > 1.5
        node.call("repair")
        wait_until(lambda: node.call("count") == 2, "the timer runs again")

"""A single node without requests seldom wakes up, and sends few statements to PostgreSQL.

The bounds are counts per elapsed second, which a busy machine can only lower. The work of the start
and the sweeps of every half minute exceed them, so the tests wait for a period that is within them.
"""

import re
import sys
import time
from collections import Counter
from contextlib import suppress
from pathlib import Path

import pytest

from tests.support.nodes import ServedNode
from tests.support.postgres import database_name
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.slow, pytest.mark.skipif(sys.platform != "linux", reason="reads /proc")]

PROGRAM = """cell Notes {
    SCALE
    memory { notes: Map<String, Int> [persistent, ttl(1h)] }
    on add(id: String) { later _store(id) }
    on _store(id: String) { notes.set(id, 1) }
    on has(id: String) { notes.has(id) }
}
"""
STRONG = "scale { replicas: 3, consistency: strong }"
PERIOD_SECONDS = 3


def serve(folder, scale, url=None):
    program = folder / "notes.cell"
    program.write_text(PROGRAM.replace("SCALE", scale))
    return ServedNode(folder, "a", url, program=program)


def run_job(node, key):
    node.call("add", id=key)
    # A dispatcher that nothing wakes looks again after a minute.
    wait_until(lambda: node.call("has", id=key), "the job has run", seconds=30)


def wake_ups(node):
    """Return how often each thread has waited so far. A sum would fall when a thread ends."""
    waits = Counter()
    for thread in Path(f"/proc/{node.process.pid}/task").iterdir():
        with suppress(OSError):  # it has just ended
            status = (thread / "status").read_text()
            waits[thread] = int(re.search(r"\nvoluntary_ctxt_switches:\s+(\d+)", status)[1])
    return waits


def wait_for_rate(count, most):
    """Wait for a period in which the Counter from `count` grows by at most `most` a second."""
    samples, rates = [], []

    def is_within_bound():
        samples.append((time.monotonic(), count()))
        if len(samples) < 2:
            return False
        (began, before), (ended, after) = samples[-2:]
        rates.append((after - before).total() / (ended - began))
        return 0 < rates[-1] <= most

    wait_until(is_within_bound, lambda: f"at most {most} a second: {rates}", pause=PERIOD_SECONDS)


@pytest.mark.parametrize(("scale", "most"), [("", 3), (STRONG, 9)], ids=["standalone", "raft"])
def test_an_idle_embedded_node_seldom_wakes_up(tmp_path, scale, most):
    with serve(tmp_path, scale) as node:
        run_job(node.wait_ready(), "before")
        wait_for_rate(lambda: wake_ups(node), most)
        run_job(node, "after")


def test_an_idle_node_on_postgres_only_polls_and_sends_heartbeats(
    tmp_path, postgres_server, database_url
):
    def statements():
        return Counter(re.findall(r"LOG:  (?:statement:|execute )", postgres_server.log()))

    name = database_name(database_url)
    postgres_server.execute(f"alter database {name} set log_statement = 'all'")
    with serve(tmp_path, STRONG, database_url) as node:
        run_job(node.wait_ready(), "before")
        wait_for_rate(lambda: wake_ups(node), 15)
        wait_for_rate(statements, 3.7)
        run_job(node, "after")

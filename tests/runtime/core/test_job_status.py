"""Unique jobs and `job_status`, on nodes that share a simulated database."""

import pytest
import trio

from somart import App, SomaError, StandaloneEngine
from somart.core.base import limits
from somart.core.jobs.job_admin import drop, drop_pending
from somart.core.jobs.running_job import RunningJob
from tests.runtime.core.job_cluster import program, run

__all__ = ["run"]

PROGRAM = """
cell A {
    memory { ends: Map<String, Int> [persistent] }
    scale { replicas: 3, consistency: strong }
    on submit(id: Any) { later work(id) [unique id, in 2s, tries 2, pause 4s] }
    on work(id: String) [outside] { http_request("POST", "", { json: id }) }
    on work_failed(id: String, error: Map) { require id != "dead" else "Unhandled" }
    on stop(id: String) { cancel work(id) }
    on restart(id: String) { stop(id) submit(id) }
    on count(size: Int) { later sum(size) [unique "sum"] }
    on sum(size: Int) { range(0, size) }
    on repeat() {
        ends.set("runs", (ends.get("runs") ?? 0) + 1)
        if ends.get("runs") < 3 { later repeat() [unique "repeat"] }
        ends.get("runs")
    }
    on plain() { later sum(1) }
    on status(key: String) { job_status(key) }
}
cell B {
    scale { replicas: 3, consistency: strong }
    on submit(id: String) { later work(id) [unique id] }
}
"""


async def status(cluster, key, node="b"):
    found = await cluster.nodes[node].call("status", key)
    return found and (found["state"], found["attempts"], found["result"], found["error"])


async def reaches(cluster, key, state):
    with trio.fail_after(600):
        while (found := await status(cluster, key))[0] != state:  # noqa: ASYNC110 - virtual time
            await trio.sleep(0.05)
    return found[1:]


def test_concurrent_submissions_through_all_nodes_and_cells_enqueue_one_job(run):
    async def body(cluster):
        await cluster.nodes["a"].call("submit", "first")
        await cluster.nodes["b"].app.invoke("B", "submit", ["first"])
        async with trio.open_nursery() as nursery:
            for node in [*cluster.nodes.values()] * 3:
                nursery.start_soon(node.call, "submit", "k")
        await reaches(cluster, "k", "running")
        await cluster.nodes["c"].call("submit", "k")
        await cluster.drained()
        assert sorted(request.id for request in cluster.requests) == ["first", "k"]

        await cluster.nodes["b"].app.invoke("B", "submit", ["k"])
        await reaches(cluster, "k", "running")
        assert len(cluster.rows("A.#job_status")) == len(cluster.rows("B.#job_status")) == 1

    run(body, PROGRAM)


def test_the_status_follows_the_attempts_and_then_expires(run):
    async def body(cluster):
        responses = [{"error": "busy"}, {"receipt": 7}]
        cluster.respond = lambda id: responses.pop(0)
        assert await status(cluster, "k") is None
        await cluster.nodes["a"].call("submit", "k")
        assert await status(cluster, "k") == ("waiting", 0, None, None)
        assert await reaches(cluster, "k", "running") == (1, None, None)
        assert await reaches(cluster, "k", "waiting") == (1, None, "busy")
        assert await reaches(cluster, "k", "done") == (2, {"receipt": 7}, None)
        await trio.sleep(30)
        assert await status(cluster, "k") is None

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(limits, "JOB_STATUS_MS", 20_000)
        run(body, PROGRAM)


def test_failed_and_dead_lettered_jobs_free_their_key(run):
    async def body(cluster):
        cluster.respond, node = lambda id: {"error": "declined"}, cluster.nodes["a"]
        for key in ("k", "dead"):
            await node.call("submit", key)
        assert await reaches(cluster, "k", "failed") == (2, None, "declined")
        assert "Unhandled" in (await reaches(cluster, "dead", "dead-lettered"))[2]
        for key in ("k", "dead"):
            await node.call("submit", key)
        assert await drop(node.app, "") == 1
        for key in ("k", "dead"):
            assert await status(cluster, key) == ("waiting", 0, None, None)

    run(body, PROGRAM)


def test_a_cancelled_job_is_not_shown_as_running_while_it_is_removed(run, monkeypatch):
    async def body(cluster):
        remove, seen = RunningJob._remove, []

        async def observed(self, job):
            seen.append(await status(cluster, "k"))
            await remove(self, job)

        monkeypatch.setattr(RunningJob, "_remove", observed)
        await cluster.nodes["a"].call("submit", "k")
        await cluster.nodes["a"].call("stop", "k")
        await cluster.drained()
        assert seen == [("cancelled", 0, None, None)]

    run(body, PROGRAM)


def test_cancelled_and_dropped_jobs(run):
    async def body(cluster):
        cluster.seconds, node = 20, cluster.nodes["a"]
        for key in ("waiting", "running", "dropped", "restarted"):
            await node.call("submit", key)
        await node.call("stop", "waiting")
        await node.call("restart", "restarted")
        assert await drop_pending(node.app, (await node.call("status", "dropped"))["id"]) == 1
        await reaches(cluster, "running", "running")
        await node.call("stop", "running")
        await cluster.drained()
        assert await status(cluster, "waiting") == ("cancelled", 0, None, None)
        assert await status(cluster, "dropped") == ("cancelled", 0, None, None)
        assert await status(cluster, "running") == ("cancelled", 1, None, "cancelled")
        assert await status(cluster, "restarted") == ("done", 1, {"ok": True}, None)

    run(body, PROGRAM)


def test_a_transactional_job_has_a_result_and_may_enqueue_its_successor(run, monkeypatch):
    async def body(cluster):
        node = cluster.nodes["a"]
        await node.call("plain")
        await cluster.drained()
        assert not cluster.rows("A.#job_status")
        await node.call("count", 3)
        assert await reaches(cluster, "sum", "done") == (1, [0, 1, 2], None)
        await node.call("count", 100)
        assert "the result was not kept" in (await reaches(cluster, "sum", "done"))[2]
        await node.call("repeat")
        assert await reaches(cluster, "repeat", "done") == (1, 3, None)

    monkeypatch.setattr(limits, "JOB_RESULT_CHARS", 100)
    run(body, PROGRAM)


def test_a_pending_job_keeps_its_key_however_long_it_waits(tmp_path):
    now = 10**12
    for _ in range(2):
        with App(program(PROGRAM), StandaloneEngine(tmp_path, clock=lambda now=now: now)) as app:
            app.call("A", "submit", ["k"])
            assert app.engine.hints().count(app.outboxes[app.A]) == 1
            assert app.call("A", "status", ["k"])["state"] == "waiting"
        now += 10 * limits.JOB_STATUS_MS


@pytest.mark.parametrize("key", [None, ""])
def test_a_missing_key_is_an_error(key):
    with (
        App(program(PROGRAM.replace("work(id: String)", "work(id: Any)"))) as app,
        pytest.raises(SomaError, match="`unique` takes a key"),
    ):
        app.call("A", "submit", [key])


def test_a_handler_named_job_status_wins_and_no_table_is_declared():
    text = "cell A { on job_status(k: Int) { k } on f() { later job_status(1) job_status(2) } }"
    with App(program(text)) as app:
        assert (app.call("A", "f"), app.status_tables) == (2, {})

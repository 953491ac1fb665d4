"""Attempts are durable and leased, so that any node may run a job (design/jobs.md).

The nodes share a simulated database and run under virtual time.
"""

from collections import Counter
from functools import partial
from random import Random

import pytest
import trio
import trio.testing

import somart.core.std
from somart.core.base import limits
from somart.core.context.job_context import ATTEMPT
from somart.core.jobs import dispatcher
from somart.core.jobs.job_admin import list_jobs
from somart.core.jobs.job_selection import OutboxSelection
from somart.core.operations.status.node_overview import state_of
from somart.core.storage.hints import hinted
from tests.runtime.core.job_cluster import NODE, run, source

__all__ = ["run"]  # fixtures


CRASHED = "the node stopped while the job was running"


def once(ids, how="done"):
    return {id: [how] for id in ids}


# --- Every node runs jobs -------------------------------------------------------------------------


@pytest.mark.slow
@pytest.mark.parametrize("options", ["tries 1", "at_once 4", "by id", "rate 10 per 1s"])
def test_nodes_share_the_jobs_and_each_runs_once(run, options):
    async def body(cluster):
        ids = await cluster.submit(60)
        await cluster.drained()
        assert cluster.ends == once(ids)
        assert sorted(request.id for request in cluster.requests) == sorted(ids)
        assert max(Counter(request.node for request in cluster.requests).values()) <= 36

    run(body, source(options))


def test_of_eight_nodes_only_two_read_a_short_job(run, monkeypatch):
    job_of = OutboxSelection.job_of
    readers = set()

    def record(outbox, ref, entry):
        if entry is not None:
            readers.add((outbox, ref.key))
        return job_of(outbox, ref, entry)

    async def body(cluster):
        await trio.sleep(2)
        ids = await cluster.submit(20)
        await cluster.drained()
        assert cluster.ends == once(ids)
        assert len(readers) == 2 * len(ids)

    monkeypatch.setattr(OutboxSelection, "job_of", record)
    run(body, nodes="abcdefgh")


def test_the_last_of_eight_nodes_soon_runs_the_jobs_that_it_had_left_unread(run):
    async def body(cluster):
        await trio.sleep(2)
        for name in "bcdefgh":
            cluster.nodes[name].scope.cancel()
        ids = await cluster.submit(20)
        await cluster.until(lambda: cluster.ends == once(ids), 6)

    run(body, nodes="abcdefgh")


def test_a_node_that_runs_no_jobs_does_not_delay_them(run):
    async def body(cluster):
        app = cluster.nodes["a"].app
        app.runs_jobs = False
        for notify in app.operator_actions.on_change:
            notify()
        await trio.sleep(1)
        start, ids = trio.current_time(), await cluster.submit(20)
        await cluster.drained()
        assert cluster.ends == once(ids)
        assert {request.node for request in cluster.requests} == {"b", "c"}
        assert max(request.began for request in cluster.requests) - start < limits.STEAL_MS / 1000

    run(body)


def test_an_idle_cluster_writes_nothing(run):
    async def body(cluster):
        await cluster.submit(3)
        await cluster.drained()
        await trio.sleep(10)
        before = cluster.rows("#attempts")
        await trio.sleep(60)
        assert cluster.rows("#attempts") == before

    run(body)


# --- Limits ---------------------------------------------------------------------------------------


def test_a_concurrency_limit_holds_across_nodes(run):
    async def body(cluster):
        cluster.seconds = 2.3
        await cluster.submit(20)
        await cluster.drained()
        assert cluster.most == 3

    run(body, source("at_once 3"))


def test_a_rate_limit_holds_across_nodes_and_restarts(run):
    async def body(cluster):
        await cluster.submit(12)
        await trio.sleep(5)
        for node in cluster.nodes.values():
            node.dispatcher.stop()
        await trio.sleep(1)
        cluster.start("d", "e")
        await cluster.drained()
        times = [request.began for request in cluster.requests]
        assert all(29.9 < late - early < 32 for early, late in zip(times, times[4:], strict=False))

    run(body, source("rate 4 per 30s"))


def test_the_jobs_of_a_key_keep_their_order_across_nodes(run):
    async def body(cluster):
        cluster.seconds = 0.3
        ids = await cluster.submit(15, "ann")
        await cluster.drained()
        assert [request.id for request in cluster.requests] == ids
        assert len({request.node for request in cluster.requests}) == 3

    run(body, source("by key"))


def test_keys_take_turns_under_a_shared_limit(run):
    async def body(cluster):
        await cluster.submit(40, "big")
        await trio.sleep(2)
        await cluster.submit(1, "small")
        started = len(cluster.requests)
        await cluster.until(lambda: "small0" in cluster.ends)
        assert [request.id for request in cluster.requests].index("small0") <= started + 2

    run(body, source("at_once 1, fair key"))


def test_a_hung_handler_does_not_starve_others(run, monkeypatch):
    monkeypatch.setattr(limits, "CALLS_AT_ONCE", 12)

    async def body(cluster):
        cluster.seconds = 1000
        await cluster.submit(30)
        await trio.sleep(1)
        await cluster.nodes["a"].call("other", "urgent")
        await cluster.until(lambda: "urgent" in cluster.ends, 1)
        assert cluster.most == 8

    run(body, nodes="a")


def test_a_thread_that_outlives_its_attempt_keeps_the_slot(run):
    async def body(cluster):
        async def post(*_):
            ends.append(ATTEMPT.get().hold())
            await trio.sleep_forever()

        ends = []
        somart.core.std.http_request = post
        await cluster.submit(2)
        await trio.sleep(30)
        assert (len(ends), cluster.ends) == (1, {"0": ["no answer within 1 s"]})
        ends[0]()
        await cluster.until(lambda: len(cluster.ends) == 2)
        ends[1]()
        await cluster.drained()

    run(body, source("at_once 1, timeout 1s, tries 1"))


# --- Crashes --------------------------------------------------------------------------------------


@pytest.mark.parametrize(("options", "begun"), [("tries 2", 2), ("tries 20", 5)])
@pytest.mark.parametrize("neighbours", [0, 12])
def test_only_the_poison_job_fails(run, options, begun, neighbours):
    async def body(cluster):
        def respond(id):
            if id == "poison0":
                NODE.get().scope.cancel()
            return {}

        cluster.respond, crashes = respond, []
        cluster.nursery.start_soon(cluster.restart_after_crashes, crashes)
        await cluster.submit(1, "poison")
        ids = await cluster.submit(neighbours)
        await cluster.drained()
        await trio.sleep(1)
        assert cluster.ends == once(ids) | {"poison0": [CRASHED]}
        assert len(crashes) == begun

    run(body, source(options), nodes="a")


def test_a_poison_job_that_may_never_fail_becomes_a_dead_letter(run):
    async def body(cluster):
        cluster.respond, crashes = lambda _: NODE.get().scope.cancel(), []
        cluster.nursery.start_soon(cluster.restart_after_crashes, crashes)
        await cluster.submit(1)
        await cluster.until(lambda: cluster.log)
        (job,) = cluster.rows("A.#outbox").values()
        assert (job["stopped"], job["error"], len(crashes)) == (True, CRASHED, limits.JOB_CRASHES)

    run(body, source("tries forever"))


def test_single_attempt_jobs_survive_a_crash_caused_by_another_job(run):
    async def body(cluster):
        ids = await cluster.submit(30)
        await trio.sleep(0.5)
        cluster.nodes["b"].scope.cancel()
        await cluster.drained()
        assert cluster.ends == once(ids)

    run(body, source("tries 1"))


def test_a_partitioned_node_releases_its_slot_before_another_takes_it(run):
    async def body(cluster):
        cluster.seconds = 20
        ids = await cluster.submit(1)
        await cluster.until(lambda: cluster.requests)
        network = cluster.nodes[cluster.requests[0].node].network

        async def lost(*_args, **_options):
            await trio.sleep_forever()

        network.call = lost
        await cluster.drained()
        assert (cluster.ends, len(cluster.requests), cluster.most) == (once(ids), 2, 1)

    run(body, source("at_once 1"))


def test_a_node_that_cannot_read_its_own_claim_releases_its_slot_in_time(run, monkeypatch):
    claim_jobs = dispatcher.claim_jobs

    async def lost(*_args, **_options):
        await trio.sleep_forever()

    async def claim_and_lose_the_store(app, outboxes, requests):
        monkeypatch.setattr(dispatcher, "claim_jobs", claim_jobs)
        for outbox in outboxes.values():
            outbox.maintenance.ledger.update = lost
        verdicts = await claim_jobs(app, outboxes, requests)
        NODE.get().network.call = lost
        return verdicts

    async def body(cluster):
        cluster.seconds = 20
        ids = await cluster.submit(1)
        await cluster.drained()
        assert (cluster.ends, len(cluster.requests), cluster.most) == (once(ids), 2, 1)

    monkeypatch.setattr(dispatcher, "claim_jobs", claim_and_lose_the_store)
    run(body, source("at_once 1"))


def test_a_former_owner_cannot_report_its_result(run):
    async def body(cluster):
        cluster.seconds, results = 8, iter([{"error": "late", "retry": False}, {}])
        cluster.respond = lambda _: next(results)
        ids = await cluster.submit(1)
        await cluster.until(lambda: cluster.requests)
        network = cluster.nodes[cluster.requests[0].node].network
        call, back = network.call, trio.current_time() + 10

        async def delayed(*args, **options):
            await trio.sleep_until(back)
            return await call(*args, **options)

        network.call = delayed
        await cluster.drained()
        assert (cluster.ends, len(cluster.requests)) == (once(ids), 2)

    run(body)


def test_a_store_outage_does_not_reassign_jobs(run):
    async def body(cluster):
        cluster.seconds = 40
        ids = await cluster.submit(9)
        await trio.sleep(2)
        for failures in (1, 0):
            for node in cluster.nodes.values():
                node.network.failures = failures
            await trio.sleep(20)
        await cluster.drained()
        assert (cluster.ends, len(cluster.requests)) == (once(ids), 9)

    run(body, source("timeout 1min"))


def test_an_orderly_stop_does_not_count_an_attempt(run):
    async def body(cluster):
        cluster.seconds = 5
        ids = await cluster.submit(1)
        await cluster.until(lambda: cluster.requests)
        cluster.nodes[cluster.requests[0].node].dispatcher.stop()
        await cluster.until(lambda: len(cluster.requests) == 2, 2)
        await cluster.drained()
        assert cluster.ends == once(ids)

    run(body, source("tries 1"))


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(4))
def test_every_job_ends_once_under_random_faults(run, seed):
    async def body(cluster):
        rng = Random(seed)
        cluster.respond = lambda _: {"error": "busy"} if rng.random() < 0.3 else {}
        cluster.nursery.start_soon(cluster.restart_after_crashes, [])
        ids = await cluster.submit(40)
        for _ in range(8):
            await trio.sleep(rng.uniform(0, 4))
            node = cluster.nodes[rng.choice("abc")]
            node.network.failures = 0.05
            if rng.random() < 0.6:
                node.scope.cancel()
        await cluster.drained()
        assert cluster.ends == once(ids)
        assert cluster.most <= 4

    run(body, source("at_once 4, pause 1s..2s"), seed=seed)


# --- Cancellation ---------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("seconds", "crashes", "end"),
    [(1000, False, "cancelled"), (1, False, "done"), (1000, True, CRASHED)],
)
def test_cancel_stops_a_running_job_and_its_outcome_is_reported(run, seconds, crashes, end):
    async def body(cluster):
        cluster.seconds = seconds
        await cluster.submit(1)
        await cluster.until(lambda: cluster.requests)
        await trio.sleep(0.2)
        runner = cluster.requests[0].node
        if crashes:
            cluster.nodes[runner].scope.cancel()
        await cluster.nodes["a" if runner != "a" else "b"].call("stop", "0")
        await cluster.until(lambda: not cluster.open.total(), 1.5)
        await cluster.drained()
        assert (cluster.ends, len(cluster.requests)) == ({"0": [end]}, 1)

    run(body, source("timeout 1h"))


def test_a_failing_callback_of_a_cancelled_job_becomes_a_dead_letter(run):
    async def body(cluster):
        cluster.seconds = 1000
        await cluster.submit(1)
        await trio.sleep(1)
        await cluster.nodes["a"].call("stop", "0")
        await trio.sleep(60)
        (job,) = (await list_jobs(cluster.nodes["a"].app))["calls"]
        assert (job["state"], job["tried"], len(cluster.log)) == ("stopped", 3, 1)

    run(body, source("tries 3").replace("_end(id, error.error)", 'require false else "Broken"'))


# --- Failure and data -----------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("code", "error", "requests", "end"),
    [
        ("R", [], 1, "done"),
        ("R", "declined", 1, "done"),
        ("let r = R  r", "declined", 1, "done"),
        ("let r = R?  R", False, 2, "done"),
        ("let r = R?  R", "declined", 2, "declined"),
        ("{ error: R.error }", "declined", 2, "declined"),
        ("{ error: R.error }", "", 2, ""),
        ("{ error: R.error, total: 3 }", False, 1, "done"),
        ("{ error: R.error }?  R", False, 2, False),
    ],
)
def test_a_successful_response_is_passed_as_the_result(run, code, error, requests, end):
    async def body(cluster):
        def respond(_):
            ATTEMPT.get().response_bodies.append(found := {"error": error})
            return found

        cluster.respond = respond
        await cluster.submit(1)
        await cluster.drained()
        assert (cluster.ends, len(cluster.requests)) == ({"0": [end]}, requests)

    text = source("tries 2", code.replace("R", 'http_request("POST", "", { json: id })'))
    run(body, text.replace("how: String", "how: Any"), nodes="a")


@pytest.mark.parametrize(
    ("header", "retry_in", "seconds"),
    [(0, None, 2), (90_000, None, 90), (500, None, 2), (90_000, 100, 0.1), (0, "soon", 2)],
)
def test_a_server_or_the_handler_sets_the_backoff(run, header, retry_in, seconds):
    async def body(cluster):
        def respond(_):
            ATTEMPT.get().retry_after = header
            return {"error": "busy", "retry_in": retry_in}

        cluster.seconds, cluster.respond = 0, respond
        await cluster.submit(1)
        await cluster.drained()
        first, second = (request.began for request in cluster.requests)
        assert seconds / (2 if seconds == 2 else 1) <= second - first < seconds + 0.2

    run(body, source("tries 2, pause 2s..2s"))


# --- Deploys --------------------------------------------------------------------------------------

OLD = """
cell A {
    memory { ends: Map<String, List> [persistent] }
    on submit(ids: List, key: String) { later work(first(ids), 7) [in 5s] }
    on work(id: String, n: Int) [outside] { [id, n] }
    on work_done(id: String, n: Int, result: List) { ends.set(id, [n, result]) }
}
"""


def changed(params, result="[id, n]"):
    return OLD.replace("id: String, n: Int", params).replace("{ [id, n] }", f"{{ {result} }}")


@pytest.mark.parametrize(
    ("new", "end"),
    [
        (changed("id: String, n: Int, to: String = 'x'", "[id, n, to]"), [7, ["0", 7, "x"]]),
        (changed("id: String, to: String?, n: Int", "[id, n, to]"), [7, ["0", 7, None]]),
        (changed("n: Int, id: String"), [7, ["0", 7]]),
        (
            OLD.replace("n: Int", "m: Int").replace(" n]", " m]").replace("[n,", "[m,"),
            [7, ["0", 7]],
        ),
    ],
    ids=["default", "inserted", "reordered", "renamed"],
)
def test_a_waiting_job_binds_its_arguments_by_name(run, new, end):
    async def body(cluster):
        await cluster.submit(1)
        cluster.nodes["a"].dispatcher.stop()
        cluster.start("b", text=new.replace("'", '"'))
        await cluster.drained()
        assert cluster.ends == {"0": end}

    new = new.replace("later work(first(ids), 7) [in 5s] }", "later idle() }\n on idle() { 0 }")
    run(body, OLD, nodes="a")


@pytest.mark.parametrize(
    ("other", "missing"),
    [
        (OLD.replace("work_done", "unused"), "work_done"),
        (OLD.replace("work", "task"), "'work'"),
        (
            OLD.replace(", n: Int", "")
            .replace(", 7", "")
            .replace(" n)", " 0)")
            .replace("(n,", "(0,"),
            "`n`",
        ),
        (changed("id: String, n: Int, to: String").replace(", 7", ', 7, ""'), "`to`"),
    ],
    ids=["callback", "handler", "parameter", "required"],
)
def test_a_node_that_cannot_run_a_job_leaves_it_to_one_that_can(run, other, missing):
    async def body(cluster):
        cluster.start("b", text=other)
        await cluster.submit(1)
        cluster.nodes["a"].dispatcher.stop()
        await trio.sleep(80)
        app = cluster.nodes["b"].app
        state = await hinted(app.engine, partial(state_of, app, {}, None, None, ""))
        (alert,) = (one for one in state["attention"] if one["kind"] == "call")
        assert missing in alert["message"]
        (job,) = cluster.rows("A.#outbox").values()
        assert (job["tried"], job["stage"]) == (0, "call")
        (line,) = cluster.log
        assert missing in line
        cluster.start("c")
        await cluster.drained()
        assert cluster.ends == {"0": [7, ["0", 7]]}

    run(body, OLD, nodes="a")

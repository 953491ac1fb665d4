"""PostgreSQL shares cells without `scale`, and a node says what is per process."""

import pytest
import trio
from trio.testing import MockClock

from somac.cli import run_command
from somart import App, StandaloneEngine
from somart.core.backends.placement import database_tables_of
from somart.core.base import limits
from somart.core.base.loop_health import LoopHealth
from somart.core.errors import CONFLICT, SomaError
from somart.core.jobs.transactions import commit
from somart.core.node.lifespan import storage_of
from somart.postgres.database_checks import per_process_warnings
from tests.backends.postgres.sharded_nodes import compiled
from tests.support.nodes import ServedNode
from tests.support.postgres import database_name
from tests.support.programs import build_package
from tests.support.waiting import wait_until

SHOP = """
cell type Order { item: String }
cell Shop {
    memory {
        orders: Map<String, Order> [persistent, unique(item)]
        ticks: Map<String, Int> [persistent]
    }
    state order { initial: placed  placed -> shipped }
    on place(item: String) {
        let id = to_string(Front.number())
        orders.set(id, { item })
        later _ship(id)
        id
    }
    on _ship(id: String) { transition(id, "shipped") }
    on states() { orders.keys |> map(id => get_status(id)) }
    on tick() { ticks.set("n", ticked() + 1) }
    on ticked() { ticks.get("n") ?? 0 }
}
cell Front {
    memory { recent: Map<String, Int> [ephemeral] }
    on number() { recent.set("at", idiv(now_ms(), 1000))  next_id() }
}
cell Billing { after 10ms { Shop.tick() } }
cell Cache {
    memory { pages: Map<String, Int> [ephemeral, local] }
    every 1h { pages.set("at", idiv(now_ms(), 1000)) }
}
"""


def project(folder, source):
    (folder / "soma.toml").write_text('[package]\nname = "shop"\n')
    (folder / "app.cell").write_text(source)
    return folder / "app.cell"


def warnings():
    spec = compiled(SHOP.replace("cell Shop {", "cell Shop { scale { replicas: 1 }"))
    lines = per_process_warnings(spec, database_tables_of(spec))
    return {line.split()[2][:-1]: line.partition("its own ")[2].partition(";")[0] for line in lines}


@pytest.mark.slow
def test_the_warning_names_timers_ids_and_slots():
    cache = "timer `every 3600000ms`, next_id() counter"
    assert warnings() == {"Front": "slot 'recent'", "Cache": cache}


@pytest.mark.slow
def test_a_program_without_scale_is_one_service(tmp_path, shard_urls, monkeypatch):
    program, (url, restored, _) = project(tmp_path, SHOP), shard_urls
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("PYTHONPATH", str(tmp_path / "dist"))
    build_package("app.cell", "dist", "--package", "shop")
    with (
        ServedNode(tmp_path, "a", url, program=program) as a,
        ServedNode(tmp_path, "b", url, "--workers", "2", command=["-m", "shop"]) as b,
    ):
        nodes = [a.wait_ready(), b.wait_ready(), b]
        assert len({one.call("place", item=str(n)) for n, one in enumerate(nodes)}) == 3
        assert b.request("POST", "/place", {"item": "0"})[0] == 409
        wait_until(lambda: a.call("states") == ["shipped"] * 3, "the jobs have run")
        assert wait_until(lambda: b.call("ticked"), "the timer has run") == 1
        b.stop()
    assert run_command(["backup", "--database", url, "-o", "backup"]) == 0
    assert run_command(["restore", "backup", "--database", restored]) == 0
    with ServedNode(tmp_path, "c", restored, command=["-m", "shop"]) as c:
        c.wait_ready().call("place", item="new")
        wait_until(lambda: c.call("states") == ["shipped"] * 4, "no order is lost")


@pytest.mark.slow
def test_readiness_reports_failing_timers_and_loops(tmp_path, database_url, postgres_server):
    source = """cell A {
        memory { m: Map<String, Int> [persistent] }
        on read() { m.get("k") ?? 0 }
        every 100ms { m.set("k", 1 % read()) }
    }"""
    program, name = tmp_path / "app.cell", database_name(database_url)
    program.write_text(source.replace("cell A {", "cell A { scale { replicas: 1 }"))
    with ServedNode(tmp_path, "a", database_url, program=program) as a:
        failing = wait_until(
            lambda: a.wait_ready().get("/__soma/ready").get("failing"), "it is listed"
        )
        assert failing == ["timer A.every 100ms"]
        postgres_server.execute("revoke update on soma.lease from soma", name)
        reason = wait_until(lambda: a.request("GET", "/__soma/ready")[1].get("reason"), "unready")
        assert reason == "the heartbeat that timers depend on keeps failing"
        alerts = [one for one in a.get("/__soma/state")["attention"] if one["kind"] == "loop"]
        assert "permission denied" in alerts[0]["message"]
        postgres_server.execute("grant update on soma.lease to soma", name)
        a.wait_ready()


def test_a_loop_is_reported_only_while_it_keeps_failing():
    now = 0.0
    loops = LoopHealth(lambda: now)
    for _ in range(10):
        loops.failed("the loop", "a burst")
    assert not loops.unready()
    now += limits.LOOP_FAILING_SECONDS
    loops.failed("the loop", "a secret")
    assert loops.unready() == "the loop keeps failing"
    loops.is_partial_outage = lambda: True
    assert (loops.unready(), len(loops.failing())) == ("", 1)
    now += limits.LOOP_QUIET_SECONDS + 1
    assert not loops.failing()


def test_the_ids_of_local_rows_stay_on_their_disk():
    source = """cell Log {
        memory { lines: Map<String, Int> [persistent, local]  seen: Map<String, Int> [ephemeral] }
        on add() { lines.set(next_id(), 1) }
    }"""
    assert "Log.#next_id" not in database_tables_of(compiled(source))
    assert "Log.#next_id" in database_tables_of(compiled(source.replace(", local", "")))


def test_a_job_whose_commit_is_always_rejected_fails():
    app, runs = App(compiled("cell A { on f() { 1 } }"), StandaloneEngine(None)), []

    def rejected():
        runs.append(1)
        raise SomaError("the data kept changing", CONFLICT)

    with pytest.raises(SomaError, match="kept changing"):
        trio.run(commit, app, app.top_level[0], rejected, rejected, clock=MockClock(0, 0))
    assert len(runs) == limits.JOB_COMMIT_ATTEMPTS + 1


@pytest.mark.slow
def test_rows_that_are_no_longer_local_are_not_hidden(database_url, tmp_path):
    source = """cell Notes {
        memory { notes: Map<String, Int> [persistent, local] }
        on put() [POST "/put", public] { notes.set("a", 1) }
    }"""
    with ServedNode(tmp_path, "a", database_url, program=project(tmp_path, source)) as node:
        assert node.wait_ready().request("POST", "/put")[0] == 200
        assert "own rows" not in node.log
    shared = project(tmp_path, source.replace(", local", ""))
    with ServedNode(tmp_path, "a", database_url, program=shared) as node:
        assert node.process.wait(60) == 1
        assert "own rows (Notes.notes: 1) are not in the database" in node.log


COUPONS = """cell Coupons {
    memory { drawn: Map<Int, Int> [local]  OTHER }
    state coupon { initial: fresh  fresh -> used }
    on draw() [POST "/draw", public] { drawn.set(next_id(), 1)  drawn.len }
    on redeem() [POST "/redeem", public] { transition(1, "used") }
}"""
SHARED_SLOT = "names: Map<Int, Int>"


def coupons(folder, url, source):
    return ServedNode(folder, "a", url, program=project(folder, source))


@pytest.mark.slow
def test_the_states_of_a_local_cell_without_slots_are_durable(database_url, tmp_path):
    source = """cell Coupons [local] {
        state coupon { initial: fresh  fresh -> used }
        on redeem() [POST "/redeem", public] { transition(1, "used") }
    }"""
    for is_first in (True, False):
        with coupons(tmp_path, database_url, source) as node:
            assert (node.wait_ready().request("POST", "/redeem").status == 200) == is_first
    with pytest.raises(SomaError, match="would be lost at a restart"):
        storage_of(compiled(source), None, database_url)


@pytest.mark.slow
def test_ids_that_move_to_the_database_do_not_repeat(database_url, tmp_path):
    for count, other in enumerate(("", SHARED_SLOT), 1):
        with coupons(tmp_path, database_url, COUPONS.replace("OTHER", other)) as node:
            assert node.wait_ready().call("draw") == count


@pytest.mark.slow
def test_states_do_not_leave_the_database_unasked(database_url, tmp_path):
    with coupons(tmp_path, database_url, COUPONS.replace("OTHER", SHARED_SLOT)) as node:
        node.wait_ready().call("redeem")
    with coupons(
        tmp_path, database_url, COUPONS.replace("OTHER", f"{SHARED_SLOT} [local]")
    ) as node:
        assert node.process.wait(60) == 1
        assert "the database has rows of Coupons.#machine.coupon" in node.log

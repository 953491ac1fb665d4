"""Runs on a node: a signal from an operator, a parked run, and the limits of a handler."""

import json
import re
from types import SimpleNamespace

import pytest
import trio

from somac.cli import run_command
from somart.core.executor.operator_actions import QUEUE
from tests.runtime.workflows.workflow_programs import CELL
from tests.runtime.workflows.workflow_trial import RESPONSE_SECONDS, Provider, call, run_on_backend
from tests.support.postgres import needs_postgres
from tests.support.waiting import wait_until
from tests.system.model.laws.deployment import Deployment, expect_success
from tests.system.model.laws.service_program import Call

pytestmark = pytest.mark.slow

SHOP = """use lib::provider
cell Shop {
    memory { shares: Map<String, Int> [persistent]  totals: Map<String, List<Int>> [persistent] }
    policy "only the system" for share in shares { false }
    policy "anybody" [public] for total in totals { true }
    workflow sale(id: String) [bypass_policies, public] {
        undo { totals.set(id, []) }
        step waiting: until shares.has(id)
        step paying: let seen = Provider.pay(id) [tries 1]
        totals.set(id, [seen, idiv(100, shares[id] ?? 0)])
    }
    on sell() [POST "/sale", user] { sale("s") }
    on show() [GET "/sale", user] { { state: get_status("s"), total: totals["s"] } }
}"""
PROVIDER = "use app\ncell Provider { on pay(id: String) -> Int [outside] { shares[id] ?? -1 } }"


@pytest.mark.parametrize(
    "databases", [0, pytest.param(1, marks=[needs_postgres, pytest.mark.soak])]
)
def test_an_error_parks_a_run_and_a_retry_keeps_the_result(databases, capsys):
    program = SimpleNamespace(files=lambda: {"app.cell": SHOP, "lib/provider.cell": PROVIDER})
    with Deployment(program) as node:

        def shown():
            return json.loads(node.send(Call("GET", "/sale", user="ann"))[2])

        def is_parked():
            run_command(["calls", "list", *node.endpoint])
            return "zero" in capsys.readouterr().out

        assert [d.message for d in node.check() if d.code[0] != "A"] == []
        node.databases, node.is_built = databases, bool(databases)
        node.launch()
        assert [node.send(Call("POST", "/sale", "{}", "ann"))[0] for _ in "12"] == [200, 409]
        expect_success("eval", *node.endpoint, "--write", 'shares.set("s", 0)')
        wait_until(is_parked, "the run is parked")
        assert shown() == {"state": "paying", "total": None}
        expect_success("eval", *node.endpoint, "--write", 'shares.set("s", 4)')
        expect_success("calls", "retry", *node.endpoint, "--all")
        wait_until(lambda: shown()["state"] == "done", "the run ends")
        assert shown()["total"] == [0, 25]


@pytest.mark.soak
@pytest.mark.parametrize("databases", [0, pytest.param(1, marks=needs_postgres)])
def test_a_drafted_migration_moves_a_run_in_strong_memory(databases, capsys):
    shop = SHOP.replace("    workflow", "scale { replicas: 1, consistency: strong }\nworkflow")
    early = "step held: sleep 1h  step sharing: sleep 1ms  shares.set(id, 5)"
    shop = shop.replace("step waiting", f"{early} step waiting")
    files = {"app.cell": shop, "lib/provider.cell": PROVIDER}
    with Deployment(SimpleNamespace(files=files.copy)) as node:
        node.check()
        node.databases = databases
        node.launch()
        node.send(Call("POST", "/sale", "{}", "ann"))
        shop = shop.replace("step held: sleep 1h", "")
        files["app.cell"] = shop
        node.check()
        assert (
            run_command(
                [
                    "migrate",
                    "--draft",
                    node.data_source[0].removeprefix("--database="),
                    str(node._unit.path),
                ]
            )
            == 1
        )
        draft = re.search("(?m)^migrate N(.*)", capsys.readouterr().out)[1]
        assert "held -> sharing" in draft
        node.stop()
        files["app.cell"] = f"{shop[:-1]} migrate 1 {draft} }}"
        node.check()
        node.replace_storage = lambda: None
        node.launch()
        wait_until(lambda: "[5, 20]" in node.send(Call("GET", "/sale", user="ann"))[2], "it ends")


def test_steps_share_the_limit_and_the_pause_of_their_handler():
    body = """if id == 1 { step a: act(id, "a", 0) [at_once 1] }
        else { step b: act(id, "b", 0) [at_once 1] }"""
    starts = []
    provider = Provider(0, lambda *_: starts.append(trio.current_time()) or 1, lost_share=0)

    async def script(cluster):
        async def pause(is_paused):
            async def switch(app):
                cell = app.cells["Shop"]
                await app.operator_actions.pause(cell, QUEUE, "Shop.act", "ann", on=not is_paused)

            await cluster.run_on(0, switch, lambda _: None)

        await pause(True)
        for run in (1, 2):
            await call(cluster, 0, "begin", run)
        await trio.sleep(10)
        assert starts == []
        await pause(False)
        await trio.sleep(10)

    run_on_backend("sqlite", lambda *_: CELL.format(scale="", body=body), 0, provider, script)
    assert starts[1] - starts[0] >= RESPONSE_SECONDS - 0.001

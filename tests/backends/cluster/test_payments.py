"""Jobs on real nodes that are killed: every order is charged exactly once."""

from collections import Counter
from pathlib import Path

import pytest

from tests.compiler.cli.provider import provider
from tests.support.clusters import Cluster, ClusterNode, build
from tests.support.soak_cases import ci_keeps
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow

SHOP = """
cell Shop {
    memory { told: Map<String, Int> [persistent] }
    state order { initial: new  new -> paying -> paid  paying -> refused }
    scale { replicas: 3, consistency: CONSISTENCY, tolerance: 1 }
    on pay(id: String) {
        transition(id, "paying")
        later charge(id) [tries forever, pause 100ms..500ms]
    }
    on charge(id: String) [outside] {
        http_request("POST", "URL", { json: { id, key: call_key() } })
    }
    on charge_done(id: String, answer: Map) {
        told.set(id, (told.get(id) ?? 0) + 1)
        if get_status(id) == "paying" {
            if answer.body.refused { transition(id, "refused") } else { transition(id, "paid") }
        }
    }
    on order(id: String) { { is: get_status(id), told: told.get(id) } }
}
"""


@pytest.mark.parametrize("consistency", ci_keeps(["strong", "eventual"], "strong"))
def test_each_order_is_paid_after_its_node_dies(consistency: str, tmp_path: Path) -> None:
    with provider() as bank:
        source = SHOP.replace("CONSISTENCY", consistency).replace("URL", bank.url)
        package = build(source, tmp_path / "program")
        with Cluster(package, tmp_path) as cluster:
            nodes = cluster.of(3)
            if consistency == "strong":
                cluster.all_vote()
            bank.faulty = True
            bank.open.clear()  # all that are asked wait, until one of the nodes is dead
            orders = [*(f"o{number}" for number in range(20)), "broke1", "broke2"]
            for number, order in enumerate(orders):
                assert nodes[number % 3].request("POST", f"/pay/{order}").status == 200
            bank.wait_asked(len(orders))
            for node in nodes:
                wait_until(lambda node=node: _is(node, orders[-1]) == "paying", "it has spread")
            victim = next(n for n in nodes if n.name == nodes[0].status()["leader"])
            victim.kill()
            bank.open.set()
            left = [node for node in nodes if node is not victim]
            for node in left:
                for order in orders:
                    wanted = "refused" if order.startswith("broke") else "paid"
                    wait_until(
                        lambda node=node, order=order, wanted=wanted: _is(node, order) == wanted,
                        f"{order} is {wanted}",
                    )
            assert Counter(bank.charged.values()) == Counter(orders[:20])
            if consistency == "strong":
                assert {left[0].get(f"/order/{order}")["told"] for order in orders} == {1}


def _is(node: ClusterNode, order: str) -> str:
    answer = node.request("GET", f"/order/{order}")
    return answer.body["is"] if answer.status == 200 else ""

"""Jobs of strong cells on etcd: another node runs them when the first one dies."""

from __future__ import annotations

import threading
from collections import Counter
from pathlib import Path

import pytest

from tests.backends.etcd.etcd_members import Members, needs_etcd
from tests.backends.etcd.etcd_processes import MANIFEST, EtcdNode
from tests.compiler.cli.provider import provider

pytestmark = [pytest.mark.slow, needs_etcd]

SHOP = """
cell Shop {
    memory { told: Map<String, Int> [persistent] }
    state order { initial: new  new -> paying -> paid }
    scale { replicas: 3, consistency: strong, tolerance: 1 }
    on pay(id: String) {
        transition(id, "paying")
        later charge(id) [tries forever, pause 100ms..500ms]
    }
    on charge(id: String) [outside] { http_post("URL", map("id", id, "key", call_key())) }
    on charge_done(id: String, answer: Map) {
        told.set(id, (told.get(id) ?? 0) + 1)
        transition(id, "paid")
    }
    on told_of(id: String) { told.get(id) ?? 0 }
}
"""


def test_another_node_pays_when_the_first_one_dies(tmp_path: Path, three: Members) -> None:
    orders = [f"o{number}" for number in range(24)]
    found: list[EtcdNode] = []
    with provider() as bank:
        (tmp_path / "app.cell").write_text(SHOP.replace("URL", bank.url), encoding="utf-8")
        (tmp_path / "soma.toml").write_text(
            MANIFEST.replace("pricing", "shop").replace("processes", "calls"), encoding="utf-8"
        )
        try:
            found += [EtcdNode(tmp_path, name, three.endpoints) for name in ("n1", "n2")]
            first, second = found
            bank.open.clear()
            for order in orders:
                assert second.call("pay", id=order)[0] == 200
            bank.wait_asked(len(orders))
            first.kill()
            bank.open.set()
            for _ in range(1_500):
                told = [second.call("told_of", id=order)[1]["result"] for order in orders]
                if all(told):
                    break
                threading.Event().wait(0.02)
            assert told == [1] * len(orders)
            assert Counter(bank.charged.values()) == Counter(orders)
            assert len(orders) < len(bank.asked) < 2 * len(orders), "its own share is repeated"
        finally:
            for node in found:
                node.kill()

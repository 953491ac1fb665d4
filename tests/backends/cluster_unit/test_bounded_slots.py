"""Slot limits in a cluster: each node enforces them on its local view."""

from typing import Any

import pytest

from somart import Cell, ProgramSpec, SlotDecl, handler
from somart.core.errors import SomaError
from somart.core.model.program_spec import Prop, ScaleSpec
from somart.core.values import Value
from tests.backends.cluster_unit.core_network import cluster

THREE = Prop("capacity", 3)


class Shop(Cell):
    """Two slots with a capacity of three: one evicts, and the other rejects."""

    soma_name = "Shop"
    soma_scale = ScaleSpec(replicas=3, consistency="eventual")
    recent: Any = SlotDecl(
        "recent",
        "Map<String, Int>",
        (Prop("persistent"), THREE, Prop("evict", "fifo")),
        shared=True,
    )
    seats: Any = SlotDecl("seats", "Map<String, Int>", (Prop("persistent"), THREE), shared=True)

    @handler("show", "key", "value")
    async def show(self, key: Value, value: Value) -> Value:
        return await self.recent.set(key, value)

    @handler("book", "key", "value")
    async def book(self, key: Value, value: Value) -> Value:
        return await self.seats.set(key, value)


SPEC = ProgramSpec("shop", (Shop,))


def test_evictions_are_replicated() -> None:
    net = cluster(3, spec=SPEC)
    one, two, _ = net.living
    for number, key in enumerate("abc"):
        one.call("show", key, number)
    net.until(lambda: all(len(host.held("recent")) == 3 for host in net.living))
    two.call("show", "d", 3)
    left = {"b": 1, "c": 2, "d": 3}
    assert two.held("recent") == left
    net.until(lambda: all(host.held("recent") == left for host in net.living))


def test_concurrent_inserts_on_two_nodes_are_both_kept() -> None:
    """Each write was valid when it was acknowledged, and acknowledgements are never revoked."""
    net = cluster(3, spec=SPEC)
    one, two, _ = net.living
    net.cut(["n1"], ["n2", "n3"])
    for number in range(3):
        one.call("book", f"a{number}", number)
        two.call("book", f"b{number}", number)
    net.heal()
    net.until(lambda: all(len(host.held("seats")) == 6 for host in net.living))
    for host in net.living:
        with pytest.raises(SomaError, match="capacity"):
            host.call("book", "late", 1)

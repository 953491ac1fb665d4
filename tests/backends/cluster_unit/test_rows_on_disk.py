"""A node whose replicated slots do not fit in memory behaves like any other."""

from pathlib import Path
from random import Random
from typing import Any

import pytest

from somart.core.backends.tables.durable_table import StoredTable
from somart.core.base import limits
from tests.backends.cluster_unit.cluster_cells import EngineNode, ManualClock

NO_CACHE = 1
KEYS = ("a", "b", "c", "d")


class World:
    """Two nodes that tell each other everything now and then, and a clock; one has a disk."""

    def __init__(self, folder: Path, cache: int) -> None:
        self.folder, self.cache, self.clock = folder, cache, ManualClock()
        self.there = EngineNode("there", clock=self.clock)
        self.here = EngineNode("here", folder, self.clock, cache)

    def step(self, rng: Random) -> Any:
        node = rng.choice((self.here, self.here, self.there))
        key, number = rng.choice(KEYS), rng.randrange(100)
        match rng.randrange(11):
            case 0 | 1:
                return node.call("put", "notes", key, f"text {number}")
            case 2:
                return node.call("put", "brief", key, number)
            case 3:
                return node.call("cut", rng.choice(("notes", "stock")), key)
            case 4 | 5:
                return node.call("add", "stock", key, number)
            case 6:
                return node.call("say", f"line {number}")
            case 7:
                self.clock.now += rng.choice((1, 3_000, 90_000_000))
                self.here.engine.sweep()
                return self.here.replica.collect(self.here.replica.now())
            case 8:
                self.here.notify(self.there)
                self.there.notify(self.here)
                return self.here.same_as(self.there)
            case 9:
                return self.here.replica.forget("Shop.stock", [key])
            case _:
                self.here.close()
                self.here = EngineNode("here", self.folder, self.clock, self.cache)
                return None

    def seen(self) -> list[Any]:
        node = self.here
        slots = [node.call("everything", slot) for slot in ("notes", "stock", "brief")]
        replica = node.replica
        return [*slots, node.call("trail_", 0), [dict(replica.digests(t)) for t in replica.tables]]


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(6))
def test_replicas_on_disk_match_those_in_memory(seed: int, tmp_path: Path) -> None:
    worlds = [World(tmp_path / str(cache), cache) for cache in (NO_CACHE, limits.CACHE_BYTES)]
    rngs = [Random(seed), Random(seed)]
    for number in range(60):
        small, large = (world.step(rng) for world, rng in zip(worlds, rngs, strict=True))
        assert small == large, number
        if not number % 10:
            assert worlds[0].seen() == worlds[1].seen(), number
    assert worlds[0].seen() == worlds[1].seen()
    table = worlds[0].here.engine.shared.replicated("Shop.notes")
    assert table is not None
    assert isinstance(table[0], StoredTable)
    assert not table[0].resident
    for world in worlds:
        world.here.close()

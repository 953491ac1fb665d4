"""State counts of a disk-backed state machine match the in-memory ones, in bounded memory."""

from collections import Counter
from random import Random
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from somart import App, SomaError, StandaloneEngine
from somart.core.base import limits
from somart.core.operations.status.node_overview import state_of
from somart.core.txn.machines.entity_state_machine import Machine
from somart.sim.disk import SimulatedDisk
from tests.runtime.core.gauge_program import Clock
from tests.support.programs import compile_text

SPEC = compile_text("""
cell Lamps {
    memory { lamps: Map<String, Map> [persistent] }
    state lamp { initial: dark  dark -> lit  lit -> dark  lit -> broken }
    on buy(id: String) { lamps.set(id, { id: id }) }
    on turn(id: String, to: String) { transition(id, to) }
}
""")


class SimulatedDiskApp:
    """The program on a simulated disk, with so many bytes for its tables."""

    def __init__(self, cache: int) -> None:
        self.disk, self.clock, self.cache = SimulatedDisk(Random(1)), Clock(), cache
        self.start()

    def start(self) -> None:
        engine = StandaloneEngine(
            "unused",
            clock=self.clock,
            database_factory=lambda _folder, _key: self.disk.open(),
            cache=self.cache,
        )
        self.app = App(SPEC, engine)
        self.machine: Machine = self.app.cells["Lamps"].soma_bound[0]
        self.machine.table.ready()

    def turn(self, lamp: str, to: str) -> None:
        self.clock.now += 1_000
        self.app.call("Lamps", "turn", [lamp, to])

    def catch_up(self) -> None:
        while self.app.engine.index_some():
            pass


DEEDS = st.tuples(
    st.sampled_from(["lit", "lit", "lit", "dark", "broken", "count", "restart", "lose"]),
    st.sampled_from("abcdefg"),
)


@pytest.mark.slow
@settings(max_examples=80, deadline=None)
@given(st.lists(DEEDS, min_size=8, max_size=40), st.sampled_from([0, 2_000]))
def test_state_counts_match_the_rows(actions: list[tuple[str, str]], cache: int) -> None:
    """This holds whatever changes during the count."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(limits, "ROWS_PER_PAGE", 2)
        node, there = SimulatedDiskApp(cache), dict[str, tuple[str, int]]()
        for action, lamp in actions:
            if action == "count":
                node.app.engine.index_some()
            elif action == "restart":
                node.start()
            else:
                node.disk.full = action == "lose"
                try:
                    node.turn(lamp, "lit" if action == "lose" else action)
                except SomaError:
                    continue
                finally:
                    node.disk.full = False
                there[lamp] = action, node.clock.now
        node.catch_up()
    state_counts = node.machine.entities.counts
    assert state_counts.counted
    assert +Counter(state_counts.counts) == Counter(state for state, _ in there.values())
    lit = {lamp: since for lamp, (state, since) in there.items() if state == "lit"}
    assert state_counts.late("lit", node.clock.now + 1).number == len(lit)


def test_only_the_oldest_waiting_entities_are_in_memory_and_the_rest_load(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(limits, "LATE_COUNTED", 4)
    node, lamps = SimulatedDiskApp(0), [f"lamp {number * 7 % 30}" for number in range(30)]
    node.catch_up()
    for lamp in lamps:
        node.turn(lamp, "lit")
    state_counts = node.machine.entities.counts
    for lamp in lamps:
        node.clock.now += limits.RECOUNT_MS
        state_counts.oldest("lit")
        node.catch_up()
        oldest = state_counts.oldest("lit")
        assert oldest is not None
        assert oldest[0] == lamp
        assert len(state_counts._waiting["lit"]) <= 8
        node.turn(lamp, "broken")
    assert state_counts.counts == {"dark": 0, "lit": 0, "broken": 30}


def test_incomplete_counts_are_flagged() -> None:
    node = SimulatedDiskApp(0)
    node.turn("a", "lit")
    node.start()

    def lit() -> Any:
        (life,) = state_of(node.app, {}, None)["lifecycles"]
        return next((s["count"], "at_least" in s) for s in life["states"] if s["name"] == "lit")

    assert lit() == (0, True)
    node.catch_up()
    assert lit() == (1, False)


def test_an_entity_that_transitions_before_a_flush_is_counted_once() -> None:
    node = SimulatedDiskApp(limits.CACHE_BYTES)
    node.turn("a", "lit")
    node.app.call("Lamps", "buy", ["a"])
    assert node.machine.entities.counts.counts == {"dark": 0, "lit": 1, "broken": 0}

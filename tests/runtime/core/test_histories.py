"""Entity histories, and the number of entities in each state."""

from collections import Counter
from collections.abc import Callable
from contextlib import closing
from dataclasses import replace
from pathlib import Path

import apsw
import pytest
import trio
from hypothesis import given, settings
from hypothesis import strategies as st

from somart import App, SomaError, StandaloneEngine
from somart.core.executor.operator_actions import TIMER, manual_transition
from somart.core.jobs.timers import decide_timer, schedule_of
from somart.core.operations.status.entity_view import describe_entity
from somart.core.operations.status.node_overview import state_of
from somart.core.storage.entities import HistoryRecord
from tests.support.programs import compile_text

SOURCE = """
cell Lamps {
    memory { lamps: Map<String, Map<String, String>> [persistent] }
    state lamp { initial: dark  dark -> lit  lit -> dark  lit -> broken }
    on buy(id: String) { lamps.set(id, { id: id })  id }
    on turn(id: String, to: String) { transition(id, to)  get_status(id) }
    on turn_all(first: Int, count: Int, to: String) {
        for id in range(first, first + count) { transition(id, to) }
    }
    on crack(id: String) {
        transition(id, "broken")
        1 / 0
    }
    on flash(id: String) {
        transition(id, "lit")
        try { crack(id) }
        transition(id, "dark")
        transition(id, "lit")
    }
    on sell(id: String) { lamps.delete(id) }
    every 1s { 1 / 0 }
}
"""
SPEC = compile_text(SOURCE)


class Clock:
    now = 1_000

    def __call__(self) -> int:
        return self.now


@pytest.fixture
def opened(tmp_path: Path) -> Callable[..., App]:
    clock = Clock()

    def start(**history: int) -> App:
        spec = replace(SPEC, manifest=replace(SPEC.manifest, history=history))
        clock.now += 1_000
        return App(spec, StandaloneEngine(tmp_path / "data", clock=clock))

    return start


def history(app: App, entity: str) -> list[HistoryRecord]:
    return app.Lamps.soma_bound[0].entities.past.of(entity, app.engine.clock())


def test_each_transition_is_kept_with_its_handler_and_survives_a_restart(
    opened: Callable[..., App],
) -> None:
    with opened() as app:
        trio.run(app.invoke, "Lamps", "turn", ["a", "lit"], "ann")
    with opened() as app:
        app.call("Lamps", "turn", ["a", "dark"])
        with pytest.raises(SomaError):
            app.call("Lamps", "turn", ["a", "broken"])  # rolled-back transitions are not recorded
        assert history(app, "a") == [
            HistoryRecord(2_000, "lit", "turn", "ann", ""),
            HistoryRecord(3_000, "dark", "turn", "Python", ""),
        ]


def test_history_has_all_transitions_of_a_call_except_rolled_back_ones(
    opened: Callable[..., App],
) -> None:
    with opened() as app:
        app.call("Lamps", "flash", ["a"])
        told = history(app, "a")
        assert [step.state for step in told] == ["lit", "dark", "lit"]
    with opened() as app:
        assert history(app, "a") == told


def test_histories_are_bounded_by_length_and_age(opened: Callable[..., App]) -> None:
    with opened(keep=3, days=1) as app:
        for _ in range(5):
            app.call("Lamps", "turn", ["a", "lit"])
            app.call("Lamps", "turn", ["a", "dark"])
        assert [step.state for step in history(app, "a")] == ["dark", "lit", "dark"]
        app.engine.clock.now += 2 * 86_400_000  # type: ignore[attr-defined]
        assert history(app, "a") == []
    with opened(keep=0) as app:
        app.call("Lamps", "turn", ["b", "lit"])
        assert history(app, "b") == []


@pytest.mark.slow
@settings(deadline=None, max_examples=60)
@given(st.lists(st.tuples(st.sampled_from("abc"), st.sampled_from(["buy", "sell", "lit", "dark"]))))
def test_state_counts_match_the_entities(actions: list[tuple[str, str]]) -> None:
    there: dict[str, str] = {}
    with App(SPEC) as app:
        for entity, action in actions:
            try:
                if action in ("buy", "sell"):
                    app.call("Lamps", action, [entity])
                else:
                    there[entity] = app.call("Lamps", "turn", [entity, action])
            except SomaError:
                continue
            if action == "buy":
                there.setdefault(entity, "dark")
            elif action == "sell" and app.Lamps.soma_bound[0].table.entry(entity) is None:
                there.pop(entity, None)  # who has moved is still in a state
        counted = app.Lamps.soma_bound[0].entities.counts.counts
        assert {state: n for state, n in counted.items() if n} == Counter(there.values())


def test_manual_transitions_must_be_declared(opened: Callable[..., App]) -> None:
    with opened() as app:
        trio.run(manual_transition, app, app.Lamps, "lamp", "a", "lit", "ann")
        with pytest.raises(SomaError, match="invalid transition: lit → lit"):
            trio.run(manual_transition, app, app.Lamps, "lamp", "a", "lit", "ann")
        [found] = trio.run(describe_entity, app, "a")
        assert found["may_go"] == ["dark", "broken"]
        assert found["history"][0]["by"] == "ann"


def test_manually_unstuck_entities_do_not_affect_the_typical_duration(
    opened: Callable[..., App],
) -> None:
    with opened() as app:
        clock: Clock = app.engine.clock  # type: ignore[assignment]
        for lamp in "abcdefgh":
            app.call("Lamps", "turn", [lamp, "lit"])
        clock.now += 3_000
        for lamp in "abcdef":
            app.call("Lamps", "turn", [lamp, "dark"])
        clock.now += 3_600_000
        trio.run(manual_transition, app, app.Lamps, "lamp", "g", "dark", "ann")
        assert _stuck(app) == ["h"]
    with opened() as app:  # which looks up how long others have stayed
        assert _stuck(app) == ["h"]


def test_a_few_slow_entities_are_outliers_and_many_set_the_baseline() -> None:
    clock = Clock()
    with App(SPEC, StandaloneEngine(clock=clock)) as app:
        for lamp in "abcdefghijkl":
            app.call("Lamps", "turn", [lamp, "lit"])
        clock.now += 3_000
        for lamp in "abcdef":
            app.call("Lamps", "turn", [lamp, "broken"])
        clock.now += 3_600_000
        for lamp in "ghij":
            app.call("Lamps", "turn", [lamp, "broken"])
        assert _stuck(app) == ["k", "l"]
        app.call("Lamps", "turn", ["k", "broken"])
        assert _stuck(app) == []


def test_after_a_restart_past_transitions_set_the_typical_duration(
    opened: Callable[..., App],
) -> None:
    """Neither the oldest entities nor the youngest have anything to tell."""
    with opened(days=1) as app:
        clock: Clock = app.engine.clock  # type: ignore[assignment]
        for first, count, wait in ((0, 300, 3 * 86_400_000), (300, 10, 0)):
            app.call("Lamps", "turn_all", [first, count, "lit"])
            clock.now += 3_000
            app.call("Lamps", "turn_all", [first, count, "broken"])
            clock.now += wait
        app.call("Lamps", "turn_all", [1_000, 300, "lit"])
        clock.now += 3_600_000
    with opened(days=1) as app:
        [stuck] = state_of(app, {}, None)["attention"]
        assert (stuck["state"], stuck["count"], stuck["usual"]) == ("lit", 300, 3_000)


def test_a_leader_change_is_reported_readably() -> None:
    with App(SPEC) as app:
        app.node_events.notify("node 'n2' (3 nodes, leader: no)")
        app.node_events.notify("node 'n2' (1 nodes, leader: yes)")
        told = {one["what"] for one in state_of(app, {}, None)["changes"]}
    assert told == {"3 nodes are up; n2 does not lead", "1 node is up; n2 leads"}


def test_the_overview_survives_a_damaged_table(opened: Callable[..., App], tmp_path: Path) -> None:
    with opened() as app:
        app.call("Lamps", "turn", ["a", "lit"])
    with closing(apsw.Connection(str(tmp_path / "data" / "soma.db"))) as file:
        file.execute("UPDATE Lamps__machine_lamp SET type = 'json', value = '{'")
    with opened() as app:
        with pytest.raises(SomaError, match="damaged"):
            app.call("Lamps", "turn", ["a", "dark"])
        state = state_of(app, {}, app.engine.health_problem())
        assert "damaged data: Lamps" in state["verdict"]["text"]
        assert state["lifecycles"] == []
        assert [one["handler"] for one in state["calls"]] == ["turn"]


def _stuck(app: App) -> list[str]:
    found = [one for one in state_of(app, {}, None)["attention"] if one["kind"] == "stuck"]
    return [late["id"] for one in found for late in one["entities"]]


def test_a_paused_timer_stays_so_after_a_restart(opened: Callable[..., App]) -> None:
    with opened() as app:
        [timer] = schedule_of(app).timers
        assert decide_timer(app, None, timer).run
        trio.run(app.operator_actions.pause, app.Lamps, TIMER, timer.info.title, "ann", False)
    with opened() as app:
        [timer] = schedule_of(app).timers
        assert not decide_timer(app, None, timer).run
        state = state_of(app, {}, None)
        assert "paused by ann" in state["changes"][0]["what"]
        [paused] = state["attention"]  # though it has not run since the start
        assert (paused["kind"], paused["what"], paused["by"]) == ("paused", "every 1000ms", "ann")
        trio.run(app.operator_actions.pause, app.Lamps, TIMER, timer.info.title, "ann", True)
        assert decide_timer(app, None, timer).run

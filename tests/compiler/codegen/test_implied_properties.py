"""Implied properties take effect at run time, and timers keep their order."""

from pathlib import Path

import pytest

from somart import App, ProgramSpec, SomaError, StandaloneEngine
from somart.core.jobs.timers import schedule_of
from tests.support.programs import compile_file

SOURCE = """
cell Store {
    memory {
        trail: Map<String, Int> [retain(1years), immutable]
        years: Map<String, Int> [retain(7years)]
        copies: Map<String, Int> [replicated(3)]
        here: Map<String, Int> [persistent, local]
        notes: Map<String, Int> [local]
        plain: Map<String, Int>
        cache: Map<String, Int> [ephemeral]
    }
    scale { replicas: 3 shard: copies }
    on put(k: String) { trail.set(k, 1) trail.get(k) }
    on get(k: String) { trail.get(k) }
    on note(k: String) { notes.set(k, 1) notes.backend }
    on backends() {
        [trail.backend, years.backend, copies.backend, here.backend, plain.backend, cache.backend]
    }
    after 5s { print("a") }
    every 1s { print("b") }
    after 2s { print("c") }
}
"""


@pytest.fixture
def spec(tmp_path: Path) -> ProgramSpec:
    path = tmp_path / "app.cell"
    path.write_text(SOURCE, encoding="utf-8")
    return compile_file(path)


def test_implied_properties_are_enforced(spec: ProgramSpec, tmp_path: Path) -> None:
    with App(spec, StandaloneEngine(tmp_path / "data")) as app:
        assert app.call("Store", "put", ["a"]) == 1
        with pytest.raises(SomaError, match="slot 'trail' is immutable"):
            app.call("Store", "put", ["a"])
    with App(spec, StandaloneEngine(tmp_path / "data")) as app:
        assert app.call("Store", "get", ["a"]) == 1, "persistence is implied"


def test_backends_follow_implied_properties(spec: ProgramSpec, tmp_path: Path) -> None:
    with App(spec, StandaloneEngine(tmp_path / "data")) as app:
        assert app.call("Store", "backends") == [*["sqlite"] * 5, "memory"]


def test_a_slot_that_is_local_is_not_shared(spec: ProgramSpec) -> None:
    slots = spec.cells[-1].soma_slots
    assert {name for name, slot in slots.items() if slot.shared} == {
        "trail",
        "years",
        "copies",
        "plain",
    }
    with App(spec, StandaloneEngine(None)) as app:
        assert app.call("Store", "note", ["x"]) == "memory"


def test_timers_are_in_source_order(spec: ProgramSpec) -> None:
    with App(spec, StandaloneEngine(None)) as app:
        timers = [(t.info.kind, t.info.milliseconds) for t in schedule_of(app).timers]
    assert timers == [("after", 5000), ("every", 1000), ("after", 2000)]

"""Compiled handlers that add to an Int: the same on one node, and summed over several."""

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from somart import App, ProgramSpec, SomaError, StandaloneEngine
from somart.cluster.engine import ClusterEngine
from somart.core.model.slot_properties import PLAIN
from tests.backends.cluster_unit.cluster_cells import ManualClock
from tests.support.engine_shells import Bystander
from tests.support.paths import TESTS
from tests.support.programs import compile_file

SOURCE = TESTS / "compiler" / "codegen" / "golden" / "tally.cell"
CALLS: tuple[tuple[str, tuple[Any, ...]], ...] = (
    ("hit", ("a",)),
    ("hit", ("a",)),
    ("count", ("a", 3)),
    ("count", ("b", 2)),
    ("take", ("a", 5)),
    ("take", ("a", 500)),
    ("strict", ("new",)),
    ("strict", ("a",)),
    ("overwritten", ("c",)),
    ("looped", ("c",)),
    ("elsewhere", ("c",)),
    ("other_key", ("d", "a")),
    ("moving", ("e",)),
    ("effects", ("f",)),
    ("take", ("a", 1.5)),
    ("count", ("b", "text")),
    ("hit", ("a",)),
)


def compiled(text: str, folder: Path) -> ProgramSpec:
    path = folder / "tally.cell"
    path.write_text(text, "utf-8")
    return compile_file(path)


@pytest.fixture
def spec(tmp_path: Path) -> ProgramSpec:
    return compiled(SOURCE.read_text("utf-8"), tmp_path)


def outcomes(app: App) -> Iterator[Any]:
    for name, args in CALLS:
        try:
            yield app.call("Tally", name, args)
        except SomaError as error:
            # An increment checks the type of its amount, and a write that of the sum.
            yield f"error: {error}".partition(", got ")[0]
        table = app.engine.table("Tally.counts", PLAIN)
        yield {key: entry.value for key, entry in table.items()}


def on_node(spec: ProgramSpec) -> App:
    engine = ClusterEngine(spec, "a", clock=ManualClock(), host=Bystander())
    app = App(spec, engine)
    engine.shared.ids.init_as_founder()
    return app


def test_increments_match_read_modify_write(spec: ProgramSpec, tmp_path: Path) -> None:
    plain = compiled(SOURCE.read_text("utf-8").replace("eventual", "strong"), tmp_path)
    expected = list(outcomes(App(plain, StandaloneEngine())))
    assert list(outcomes(App(spec, StandaloneEngine()))) == expected
    assert list(outcomes(on_node(spec))) == expected


def two_nodes(spec: ProgramSpec) -> tuple[list[ClusterEngine], list[App]]:
    clock = ManualClock()
    engines = [ClusterEngine(spec, name, clock=clock, host=Bystander()) for name in "ab"]
    return engines, [App(spec, engine) for engine in engines]


def met(engines: list[ClusterEngine], *keys: str) -> list[dict[str, Any]]:
    """Return what both nodes hold after exchanging their writes."""
    for engine, other in ((engines[0], engines[1]), (engines[1], engines[0])):
        other.shared.replica.merge(engine.shared.replica.writes_of("Tally.counts", list(keys)))
    return [
        {key: entry.value for key, entry in engine.local._tables["Tally.counts"].items()}
        for engine in engines
    ]


def test_increments_of_two_nodes_are_summed(spec: ProgramSpec) -> None:
    engines, apps = two_nodes(spec)
    for _ in range(3):
        for app in apps:
            app.call("Tally", "hit", ["page"])
    apps[0].call("Tally", "count", ["other", 5])
    apps[1].call("Tally", "count", ["other", 7])
    both = {"page": 6, "other": 34}  # the 10 of `?? 10` counts once
    assert met(engines, "page", "other") == [both, both]


def test_beyond_63_bits_an_increment_is_a_plain_write(spec: ProgramSpec) -> None:
    engines, apps = two_nodes(spec)
    apps[1].call("Tally", "count", ["page", 5])
    apps[0].call("Tally", "count", ["page", 2**61])
    assert met(engines, "page") == [{"page": 10 + 2 * 5 + 2**62}] * 2

    apps[0].call("Tally", "count", ["page", 5])  # their clocks say the same: b is the later one
    written = apps[1].call("Tally", "count", ["page", 2**62])
    assert met(engines, "page") == [{"page": written}] * 2, "the 10 of the other one are lost"

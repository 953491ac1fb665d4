"""The response to a write remains true if the process is killed at any later moment."""

import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest
import trio

from somart import (
    App,
    Cell,
    MachineDecl,
    ProgramSpec,
    Prop,
    SlotDecl,
    SomaError,
    StandaloneEngine,
    TransitionSpec,
    handler,
)
from somart.core.values import Value
from tests.backends.stores.failing_disks import FailingDisk, broken, failing_disk, full, healthy


class Book(Cell):
    """A durable slot and a state machine."""

    soma_name = "Book"
    kept = SlotDecl("kept", "Map<String, Int>", (Prop("persistent"),))
    loan = MachineDecl(
        "loan", "here", (TransitionSpec("here", "lent"), TransitionSpec("lent", "here"))
    )

    @handler("move", "k", "to")
    def move(self, k: Value, to: Value) -> Value:
        return self.transition(k, to)

    @handler("put", "k", "v")
    def put(self, k: Value, v: Value) -> Value:
        self.kept.set(k, v)
        return v

    @handler("drop", "k")
    def drop(self, k: Value) -> Value:
        return self.kept.delete(k)

    @handler("all")
    def all(self) -> Value:
        return self.kept.as_map()


SPEC = ProgramSpec("book", (Book,))


@pytest.fixture
def disk() -> Iterator[FailingDisk]:
    with failing_disk() as found:
        yield found


def refused(app: App, key: str, value: int) -> SomaError:
    with pytest.raises(SomaError) as error:
        app.call("Book", "put", [key, value])
    return error.value


def after_a_kill(folder: Path, copy: Path) -> Value:
    """Return what a node would find if it started on the current files."""
    shutil.rmtree(copy, ignore_errors=True)
    shutil.copytree(folder, copy)
    with App(SPEC, StandaloneEngine(copy)) as app:
        return app.call("Book", "all")


def test_a_definitely_rejected_write_never_reappears(tmp_path: Path, disk: FailingDisk) -> None:
    folder, copy = tmp_path / "data", tmp_path / "copy"
    with App(SPEC, StandaloneEngine(folder)) as app:
        app.call("Book", "put", ["x", 1])
        faults = [broken()]
        disk.fault = lambda what, *_: faults.pop() if what == "sync" and faults else None
        error = refused(app, "x", 2)
        assert not faults
        assert (str(error).startswith("storage error: cannot write"), error.definite) == (
            True,
            None,
        )
        assert app.call("Book", "all") == {"x": 1}
        assert after_a_kill(folder, copy) == {"x": 1}
        assert app.engine.health_problem() == ""
        app.call("Book", "put", ["y", 3])
        assert after_a_kill(folder, copy) == {"x": 1, "y": 3}


def test_an_unknown_outcome_is_reported_as_such(tmp_path: Path, disk: FailingDisk) -> None:
    folder, copy, lines = tmp_path / "data", tmp_path / "copy", list[str]()
    with App(SPEC, StandaloneEngine(folder)) as app:
        app.engine.notify = lines.append
        app.call("Book", "put", ["x", 1])
        disk.fault = lambda what, file, _: (
            broken() if what == "sync" and file.parent == folder else None
        )
        error = refused(app, "x", 2)
        assert (error.definite, str(error).endswith("the write may have happened")) == (False, True)
        assert after_a_kill(folder, copy) in ({"x": 1}, {"x": 2})
        assert app.engine.health_problem() == "a disk write has failed"
        assert len(lines) == 1
        assert "restore a backup" in lines[0]
        for key in "yz":  # these were never tried
            assert refused(app, key, 3).definite is None
            assert after_a_kill(folder, copy).keys() == {"x"}
        assert len(lines) == 1
        disk.fault = healthy
        app.engine.sweep()
        assert app.engine.health_problem() == ""
        assert after_a_kill(folder, copy) == app.call("Book", "all") == {"x": 1}


def test_writes_queued_behind_a_failed_one_are_not_on_disk(
    tmp_path: Path, disk: FailingDisk, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("somart.core.base.limits.BATCH_TRANSACTIONS", 1)
    found: dict[str, bool | None] = {}

    async def put(app: App, key: str) -> None:
        try:
            await app.invoke("Book", "put", [key, 1])
        except SomaError as error:
            found[key] = error.definite

    async def main(app: App) -> None:
        async with trio.open_nursery() as nursery:
            for key in "abc":
                nursery.start_soon(put, app, key)

    with App(SPEC, StandaloneEngine(tmp_path)) as app:
        app.call("Book", "put", ["x", 1])
        disk.fault = lambda what, *_: broken() if what == "sync" else None
        trio.run(main, app)
        disk.fault = healthy
        assert app.call("Book", "all") == {"x": 1}
    assert sorted(map(str, found.values())) == ["False", "None", "None"]


# --- full disks ----------------------------------------------------------------------------------


def test_a_node_on_a_full_disk_serves_reads_and_recovers(tmp_path: Path, disk: FailingDisk) -> None:
    lines: list[str] = []
    with App(SPEC, StandaloneEngine(tmp_path)) as app:
        app.call("Book", "put", ["x", 1])
    disk.fault = lambda what, *_: full() if what == "write" else None
    engine = StandaloneEngine(tmp_path)
    engine.notify = lines.append
    with App(SPEC, engine) as app:
        assert app.call("Book", "all") == {"x": 1}
        assert refused(app, "x", 2).definite is None
        assert engine.health_problem() == ""
        assert len(lines) == 1
        assert "writes are rejected until space is freed" in lines[0]
        disk.fault = healthy
        assert app.call("Book", "put", ["x", 3]) == 3
    with App(SPEC, StandaloneEngine(tmp_path)) as app:
        assert app.call("Book", "all") == {"x": 3}


def test_table_creation_is_deferred_while_the_disk_is_full(
    tmp_path: Path, disk: FailingDisk
) -> None:
    class More(Cell):
        """A newer build, with another slot."""

        soma_name = "Book"
        kept = SlotDecl("kept", "Map<String, Int>", (Prop("persistent"),))
        also = SlotDecl("also", "Map<String, Int>", (Prop("persistent"),))

        @handler("all")
        def all(self) -> Value:
            return self.kept.as_map()

        @handler("put_also", "k", "v")
        def put_also(self, k: Value, v: Value) -> Value:
            self.also.set(k, v)
            return self.also.len()

    spec = ProgramSpec("book", (More,))
    with App(SPEC, StandaloneEngine(tmp_path)) as app:
        app.call("Book", "put", ["x", 1])
    disk.fault = lambda what, *_: full() if what == "write" else None
    with App(spec, StandaloneEngine(tmp_path)) as app:
        with pytest.raises(SomaError, match="disk is full"):
            app.call("Book", "put_also", ["a", 1])
        disk.fault = healthy
        assert app.call("Book", "put_also", ["b", 1]) == 1
    with App(spec, StandaloneEngine(tmp_path)) as app:
        assert app.call("Book", "put_also", ["c", 1]) == 2
        assert app.call("Book", "all") == {"x": 1}


@pytest.mark.slow
def test_a_deletion_reuses_wal_space_on_a_full_disk(tmp_path: Path, disk: FailingDisk) -> None:
    """Files that must not grow any more, while what they have may be written again."""
    for value in ("x", "y"):  # the first time the database grows, the second time only the log
        app = App(SPEC, StandaloneEngine(tmp_path))
        for number in range(50):
            app.call("Book", "put", [str(number), value * 3_000])
        if value == "x":
            app.close()
    with app:
        ends = {file.name: file.stat().st_size for file in tmp_path.iterdir()}
        disk.fault = lambda what, file, end: (
            full() if what == "write" and end > ends[file.name] else None
        )
        outcomes = []
        for number in range(50):
            try:
                outcomes.append(app.call("Book", "drop", [str(number)]))
            except SomaError:
                outcomes.append(False)
        assert sum(outcomes) > 40


def test_a_rejected_transition_is_not_recorded_in_the_history(
    disk: FailingDisk, tmp_path: Path
) -> None:
    with App(SPEC, StandaloneEngine(tmp_path / "data")) as app:

        def states() -> list[str]:
            return [step.state for step in app.Book.loan.entities.past.of("a", app.engine.clock())]

        app.call("Book", "move", ["a", "lent"])
        disk.fault = lambda *_: full()
        with pytest.raises(SomaError):
            app.call("Book", "move", ["a", "here"])
        assert states() == ["lent"]
        disk.fault = healthy
        app.call("Book", "move", ["a", "here"])
        assert states() == ["lent", "here"]

"""Data directories: owner-only permissions, early loading and partial corruption."""

import os
import stat
from collections.abc import Iterator
from pathlib import Path

import apsw
import pytest
import trio

from somart import App, Cell, ProgramSpec, Prop, SlotDecl, SomaError, StandaloneEngine, handler
from somart.core.backends.sqlite.database import Database
from somart.core.values import Value

ROWS = 3_000


class Shelf(Cell):
    """Two durable slots, and one with secrets."""

    soma_name = "Shelf"
    large = SlotDecl("large", "Map<String, Any>", (Prop("persistent"),))
    small = SlotDecl("small", "Map<String, Int>", (Prop("persistent"),))
    sealed = SlotDecl("sealed", "Map<String, Int>", (Prop("persistent"), Prop("encrypted")))

    @handler("fill")
    def fill(self) -> Value:
        for number in range(ROWS):
            self.large.set(f"k{number}", {"number": number, "text": "x" * 50})
        self.small.set("a", 1)
        self.sealed.set("a", 1)

    @handler("look", "key")
    def look(self, key: Value) -> Value:
        return self.large.get(key)

    @handler("change", "key")
    def change_configuration(self, key: Value) -> Value:
        self.large.set(key, 1)

    @handler("count", "key")
    def count(self, key: Value) -> Value:
        self.small.set(key, 1)
        return self.small.len()


SPEC = ProgramSpec("shelf", (Shelf,))


@pytest.fixture
def folder(tmp_path: Path) -> Path:
    """A data directory with rows in it."""
    with App(SPEC, StandaloneEngine(tmp_path / "data")) as app:
        app.call("Shelf", "fill")
    return tmp_path / "data"


@pytest.fixture
def open_to_all() -> Iterator[None]:
    """Files get all the rights that their maker asks for."""
    before = os.umask(0)
    yield
    os.umask(before)


def mode(path: Path) -> int:
    return stat.S_IMODE(path.stat().st_mode)


@pytest.mark.usefixtures("open_to_all")
def test_only_the_owner_can_read_what_is_stored(tmp_path: Path) -> None:
    folder = tmp_path / "some" / "data"
    with App(SPEC, StandaloneEngine(folder)) as app:
        app.call("Shelf", "fill")
        modes = {file.name: mode(file) for file in folder.iterdir()}
        assert modes == {"soma.db": 0o600, "soma.db-wal": 0o600, "soma.key": 0o600}
    assert mode(folder) == 0o700
    (tmp_path / "there").mkdir(0o750)
    App(SPEC, StandaloneEngine(tmp_path / "there")).close()
    assert mode(tmp_path / "there") == 0o750


def test_a_world_readable_key_gets_restricted_permissions(folder: Path) -> None:
    (folder / "soma.key").chmod(0o644)
    App(SPEC, StandaloneEngine(folder)).close()
    assert mode(folder / "soma.key") == 0o600


# --- loading -------------------------------------------------------------------------------------


def test_loading_does_not_block_other_tasks(folder: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("somart.core.base.limits.ROWS_PER_TURN", 100)
    turns = 0

    async def others() -> None:
        nonlocal turns
        while True:
            turns += 1
            await trio.lowlevel.checkpoint()

    async def main(app: App) -> None:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(others)
            await app.engine.load()
            nursery.cancel_scope.cancel()

    with App(SPEC, StandaloneEngine(folder)) as app:
        trio.run(main, app)
        assert turns >= ROWS // 100 - 2
        monkeypatch.delattr(Database, "load")  # nothing more is read
        assert app.call("Shelf", "look", ["k7"]) == {"number": 7, "text": "x" * 50}
        assert app.call("Shelf", "count", ["b"]) == 2


def test_a_handler_sees_all_rows_of_a_table_that_is_still_loading(folder: Path) -> None:
    with App(SPEC, StandaloneEngine(folder)) as app:
        table = app.engine.table("Shelf.large", app.top_level[0].large.rules)
        assert table.load_some(10)
        assert table.visible() == 10
        assert app.call("Shelf", "look", [f"k{ROWS - 1}"])["number"] == ROWS - 1
        assert not table.load_some(10)
        assert table.visible() == ROWS


# --- damage --------------------------------------------------------------------------------------


def loaded(folder: Path, lines: list[str]) -> App:
    engine = StandaloneEngine(folder)
    engine.notify = lines.append
    app = App(SPEC, engine)
    trio.run(engine.load)
    return app


def overwrite(folder: Path, wanted: bytes, other: bytes = b"nothing") -> None:
    """Writes garbage over the last page that has one text and not the other."""
    content = (folder / "soma.db").read_bytes()
    pages = [content[at : at + 4096] for at in range(0, len(content), 4096)]
    last = max(n for n, page in enumerate(pages) if wanted in page and other not in page)
    pages[last] = b"\xff" * 4096
    (folder / "soma.db").write_bytes(b"".join(pages))


def overwrite_rows(folder: Path) -> None:
    """The disk has lost a page of a table."""
    overwrite(folder, b'"number":1500')


def cut_a_row(folder: Path) -> None:
    """Leaves half of a value."""
    connection = apsw.Connection(str(folder / "soma.db"))
    connection.execute("""UPDATE "Shelf_large" SET value = '{"secret' WHERE key = 'k1500'""")
    connection.close()


@pytest.mark.parametrize("damage", [overwrite_rows, cut_a_row])
def test_a_damaged_table_is_reported_and_others_continue(folder: Path, damage: object) -> None:
    assert callable(damage)
    damage(folder)
    lines: list[str] = []
    with loaded(folder, lines) as app:
        assert isinstance(app.engine, StandaloneEngine)
        assert app.engine.health_problem() == "damaged data: Shelf.large"
        assert len(lines) == 1
        assert lines[0].startswith(
            f"error: storage: 'Shelf.large' in '{folder / 'soma.db'}' is damaged ("
        )
        assert "restore a backup" in lines[0]
        for call in ("look", "change", "look"):
            with pytest.raises(SomaError) as error:
                app.call("Shelf", call, ["k1"])
            assert str(error.value) == (
                "storage error: the stored data of 'Shelf.large' are damaged"
            )
        assert app.call("Shelf", "count", ["b"]) == 2
    with loaded(folder, []) as app:
        assert app.call("Shelf", "count", ["c"]) == 3


def test_corruption_fails_only_writes_to_the_damaged_table(folder: Path) -> None:
    """Keys are found by an index, which is not needed to load the rows."""
    overwrite(folder, b"k1500", other=b'"number"')
    lines: list[str] = []
    with loaded(folder, lines) as app:
        assert isinstance(app.engine, StandaloneEngine)
        assert app.engine.health_problem() == ""
        for _ in range(2):
            with pytest.raises(SomaError):
                app.call("Shelf", "change", ["k1500"])
        assert app.engine.health_problem() == "damaged data: Shelf.large"
        assert len(lines) == 1
        assert app.call("Shelf", "look", ["k1500"]) == {"number": 1500, "text": "x" * 50}
        assert app.call("Shelf", "count", ["b"]) == 2


# --- keys ----------------------------------------------------------------------------------------


def test_an_empty_key_file_is_initialized_if_nothing_is_encrypted(tmp_path: Path) -> None:
    tmp_path.joinpath("soma.key").touch()
    with App(SPEC, StandaloneEngine(tmp_path)) as app:
        app.call("Shelf", "fill")
    assert len(tmp_path.joinpath("soma.key").read_bytes()) == 32


def test_an_empty_key_file_is_rejected_if_data_is_encrypted(folder: Path) -> None:
    folder.joinpath("soma.key").write_bytes(b"")
    with pytest.raises(SomaError, match=r"is empty: restore it from a backup"):
        App(SPEC, StandaloneEngine(folder))
    assert folder.joinpath("soma.key").read_bytes() == b""

"""The enforced properties of slots, each with its error message."""

import stat
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import apsw
import pytest
import trio
from trio.testing import MockClock

from somart import App, Cell, ProgramSpec, Prop, Slot, SlotDecl, SomaError, StandaloneEngine
from somart.core.base import limits
from somart.core.jobs.history_upkeep import upkeeps_of
from somart.core.model.slot_properties import PLAIN
from somart.core.txn.transaction import CURRENT
from tests.runtime.core.gauge_program import Clock
from tests.support.work import executed_lines

SECRET = "attack at dawn"


def program(*props: Prop) -> ProgramSpec:
    """A program with one cell `C` with one slot `s`."""
    parts = {"soma_name": "C", "s": SlotDecl("s", "Map<String, Int>", props)}
    return ProgramSpec("p", (type("C", (Cell,), parts),))


Open = Callable[..., App]


@pytest.fixture
def opened(tmp_path: Path, clock: Clock) -> Iterator[Open]:
    apps: list[App] = []

    def open_app(*props: Prop, key_file: Path | None = None) -> App:
        engine = StandaloneEngine(tmp_path / "data", key_file=key_file, clock=clock)
        apps.append(App(program(*props), engine))
        return apps[-1]

    yield open_app
    for app in apps:
        app.close()


def do(app: App, action: Callable[[Slot], Any]) -> Any:
    """One transaction on the slot."""
    with app.transaction():
        return action(app.top_level[0].s)  # type: ignore[attr-defined]


def refused(app: App, action: Callable[[Slot], Any]) -> str:
    with pytest.raises(SomaError) as error:
        do(app, action)
    return str(error.value)


BOTH = pytest.mark.parametrize(
    "base", [Prop("ephemeral"), Prop("persistent")], ids=lambda p: p.name
)


@BOTH
def test_slot_operations(opened: Open, base: Prop) -> None:
    app = opened(base)
    assert do(app, lambda s: (s.set(2, "two"), s.set("10", [1]), s.set(True, None))) == (
        None,
        None,
        None,
    )
    assert do(app, lambda s: s.keys()) == ["10", "2", "true"]
    assert do(app, lambda s: s.values()) == [[1], "two", None]
    assert do(app, lambda s: (s.get(2.0), s.get("2"), s.get("true"))) == (None, "two", None)
    assert do(app, lambda s: (s.has(True), s.has("x"), s.len())) == (True, False, 3)
    assert do(app, lambda s: (s.delete("10"), s.delete("10"), s.len())) == (True, False, 2)
    assert do(app, lambda s: s.list()) == ["two", None]
    do(app, lambda s: (s.append("a"), s.append(2)))
    assert do(app, lambda s: (s.list(), s.len(), s.keys())) == (["a", 2], 4, ["2", "true"])
    assert do(app, lambda s: s.as_map()) == {"2": "two", "true": None}
    do(app, lambda s: s.set("__x", 1))
    assert do(app, lambda s: (s.len(), s.keys(), s.get("__x"), s.has("__x"))) == (
        5,
        ["2", "__x", "true"],
        1,
        True,
    )
    assert do(app, lambda s: s.backend()) == {"ephemeral": "memory"}.get(base.name, "sqlite")


def test_persistent_data_survives_a_restart(opened: Open) -> None:
    app = opened(Prop("persistent"))
    do(app, lambda s: (s.set("b", {"z": 1, "a": 2**70}), s.set("a", 1.0), s.append("log")))
    do(app, lambda s: s.delete("a"))
    app.close()
    again = opened(Prop("persistent"))
    assert do(again, lambda s: (s.get("b"), s.keys(), s.list(), s.len())) == (
        {"z": 1, "a": 2**70},
        ["b"],
        ["log"],
        2,
    )
    assert list(do(again, lambda s: s.get("b"))) == ["z", "a"]
    do(again, lambda s: s.append("more"))
    assert do(again, lambda s: s.list()) == ["log", "more"]


@pytest.mark.parametrize("name", ["retain", "replicated"])
def test_properties_can_imply_persistence(opened: Open, name: str) -> None:
    app = opened(Prop("local"), Prop(name, 1))
    assert do(app, lambda s: s.backend()) == "sqlite"


def test_immutable(opened: Open) -> None:
    app = opened(Prop("immutable"))
    do(app, lambda s: s.set("k", 1))
    assert refused(app, lambda s: s.set("k", 2)) == (
        "require failed: slot 's' is immutable: set(\"k\") refused, the key exists"
    )
    assert do(app, lambda s: s.get("k")) == 1


@BOTH
def test_ttl(opened: Open, clock: Clock, base: Prop) -> None:
    app = opened(base, Prop("ttl", 1_000))
    do(app, lambda s: (s.set("a", 1), s.append("x")))
    clock.now += 600
    do(app, lambda s: s.set("b", 2))
    assert do(app, lambda s: (s.len(), s.get("a"), s.list())) == (3, 1, ["x"])
    clock.now += 400
    assert do(app, lambda s: (s.get("a"), s.has("a"), s.keys(), s.len())) == (None, False, ["b"], 1)
    do(app, lambda s: s.set("b", 3))  # restarts the entry's lifetime
    clock.now += 999
    assert do(app, lambda s: s.get("b")) == 3
    clock.now += 1
    assert do(app, lambda s: s.values()) == []


def test_overwriting_a_key_does_not_grow_the_expiry_heap(opened: Open, clock: Clock) -> None:
    app = opened(Prop("ttl", 1_000))
    for _ in range(500):
        clock.now += 1
        do(app, lambda s: s.set("hot", 1))
    table = app.engine.table("C.s", PLAIN)
    assert len(table._expiry) < 100
    clock.now += 1_000
    assert do(app, lambda s: s.len()) == 0


def test_expired_entries_are_deleted_from_the_database(
    opened: Open, clock: Clock, tmp_path: Path
) -> None:
    app = opened(Prop("persistent"), Prop("ttl", 1_000))
    do(app, lambda s: (s.set("a", 1), s.set("b", 1)))
    clock.now += 2_000
    app.engine.sweep()
    app.close()
    connection = apsw.Connection(str(tmp_path / "data" / "soma.db"))
    assert connection.execute("SELECT count(*) FROM C_s").fetchall() == [(0,)]
    connection.close()


def test_loading_empty_tables_takes_linear_time(tmp_path):
    def lines_to_load(count):
        names = (f"s{number}" for number in range(count))
        slots = {name: SlotDecl(name, "Map<Int, Int>", (Prop("persistent"),)) for name in names}
        spec = ProgramSpec("p", (type("C", (Cell,), {"soma_name": "C", **slots}),))
        with App(spec, StandaloneEngine(tmp_path / str(count))) as app:
            return executed_lines(lambda: trio.run(app.engine.load))

    assert lines_to_load(200) < 2.2 * lines_to_load(100)


def test_an_idle_node_deletes_expired_entries_from_the_database(opened, clock):
    app = opened(Prop("persistent"), Prop("ttl", 1_000))
    do(app, lambda s: s.set("a", 1))
    clock.now += 2_000
    written = app.engine.commits.settled

    async def stay_idle():
        with trio.move_on_after(1.5 * limits.SWEEP_SECONDS):
            await app.engine.maintain()

    trio.run(stay_idle, clock=MockClock(autojump_threshold=0))
    assert written < app.engine.commits.settled == app.engine.commits.last


def test_a_restart_does_not_bring_expired_entries_back(opened: Open, clock: Clock) -> None:
    app = opened(Prop("persistent"), Prop("ttl", 1_000))
    do(app, lambda s: s.set("a", 1))
    app.close()
    clock.now += 2_000
    assert do(opened(Prop("persistent"), Prop("ttl", 1_000)), lambda s: (s.len(), s.get("a"))) == (
        0,
        None,
    )


def test_retain(opened: Open, clock: Clock) -> None:
    app = opened(Prop("retain", 5_000))
    do(app, lambda s: s.set("k", 1))
    clock.now += 2_000
    assert refused(app, lambda s: s.delete("k")) == (
        "require failed: slot 's' retains its entries: delete(\"k\") refused for 3000 ms more"
    )
    clock.now += 3_000
    assert do(app, lambda s: s.delete("k")) is True


@BOTH
def test_capacity_without_eviction_rejects(opened: Open, base: Prop) -> None:
    app = opened(base, Prop("capacity", 2))
    do(app, lambda s: (s.set("a", 1), s.append("x"), s.set("a", 2)))
    for action, what in (
        (lambda s: s.set("b", 1), 'set("b")'),
        (lambda s: s.append(1), "append()"),
    ):
        assert refused(app, action) == (
            f"require failed: capacity(2) of slot 's' reached: {what} refused"
        )
    assert do(app, lambda s: s.len()) == 2


@pytest.mark.parametrize(("policy", "gone"), [("fifo", "a"), ("lru", "b"), ("lfu", "c")])
def test_eviction(opened: Open, policy: str, gone: str) -> None:
    app = opened(Prop("capacity", 3), Prop("evict", policy))
    do(app, lambda s: (s.set("a", 1), s.set("b", 1), s.set("c", 1)))
    for key in ("b", "b", "c", "a", "a"):
        do(app, lambda s, key=key: s.get(key))
    do(app, lambda s: s.set("d", 1))
    assert do(app, lambda s: s.keys()) == sorted({"a", "b", "c", "d"} - {gone})


def test_random_eviction_keeps_the_capacity_within_one_handler_too(opened: Open) -> None:
    app = opened(Prop("capacity", 3), Prop("evict", "random"))
    do(app, lambda s: [s.set(number, number) for number in range(20)])
    assert do(app, lambda s: s.len()) == 3
    assert do(app, lambda s: s.has("19"))


def test_retained_entries_are_not_evicted(opened: Open, clock: Clock) -> None:
    app = opened(Prop("capacity", 1), Prop("evict", "fifo"), Prop("retain", 1_000))
    do(app, lambda s: s.set("a", 1))
    assert refused(app, lambda s: s.set("b", 1)).startswith("require failed: capacity(1)")
    clock.now += 1_000
    do(app, lambda s: s.set("b", 1))
    assert do(app, lambda s: s.keys()) == ["b"]


def test_size_limits(opened: Open) -> None:
    limits = (Prop("max_key_bytes", 4), Prop("max_value_bytes", 20), Prop("max_element_bytes", 3))
    app = opened(*limits)
    do(app, lambda s: (s.set("éé", [100, "abc"]), s.append("abc")))
    assert refused(app, lambda s: s.set("ééé", 1)) == (
        "require failed: max_key_bytes(4) of slot 's' exceeded: 6 bytes"
    )
    assert refused(app, lambda s: s.set("k", "x" * 21)) == (
        "require failed: max_value_bytes(20) of slot 's' exceeded: 21 bytes"
    )
    for action in (lambda s: s.set("k", ["abcd"]), lambda s: s.append("abcd")):
        assert refused(app, action) == (
            "require failed: max_element_bytes(3) of slot 's' exceeded: 4 bytes"
        )


def test_versioned_slots_keep_previous_values(opened: Open, tmp_path: Path) -> None:
    app = opened(Prop("persistent"), Prop("versioned"))
    do(app, lambda s: (s.set("k", 1), s.set("k", 2)))
    do(app, lambda s: s.delete("k"))
    app.close()
    connection = apsw.Connection(str(tmp_path / "data" / "soma.db"))
    rows = connection.execute('SELECT value FROM "C_s_changes" ORDER BY key').fetchall()
    connection.close()
    head = '"key":"k","replaced_at":1700000000000'
    assert [value for (value,) in rows] == [
        f'{{{head},"created":true,"value":null,"unconverted":true,"stored":"ebbc39aaf008"}}',
        f'{{{head},"value":1,"replaced":"ebbc39aaf008","stored":"04e42a6ee7a9"}}',
        f'{{{head},"value":2,"replaced":"04e42a6ee7a9","deleted":true}}',
    ]


def test_the_oldest_versions_are_deleted_first(
    opened: Open, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("somart.core.base.limits.VERSIONS_PER_ROW", 3)
    app = opened(Prop("versioned"))
    do(app, lambda s: [s.set("k", number) for number in range(10)])
    (upkeep,) = upkeeps_of(app)
    trio.run(upkeep.trim_grown_rows)
    kept = do(app, lambda s: CURRENT.get().scan(s.history.table))
    assert [entry.value.get("value", "gap") for _, entry in kept] == ["gap", 6, 7, 8]


# --- encryption ----------------------------------------------------------------------------------

ENCRYPTED = (Prop("persistent"), Prop("encrypted"))


def test_encrypted_slots_survive_and_leave_no_plain_text(opened: Open, tmp_path: Path) -> None:
    app = opened(*ENCRYPTED)
    do(app, lambda s: (s.set("k", {"plan": SECRET}), s.append(SECRET)))
    app.close()
    stored = b"".join(file.read_bytes() for file in (tmp_path / "data").iterdir())
    assert SECRET.encode() not in stored
    assert stat.S_IMODE((tmp_path / "data" / "soma.key").stat().st_mode) == 0o600
    assert do(opened(*ENCRYPTED), lambda s: (s.get("k"), s.list())) == ({"plan": SECRET}, [SECRET])


def test_a_wrong_key_is_rejected_at_startup(opened: Open, tmp_path: Path) -> None:
    opened(*ENCRYPTED).close()
    (tmp_path / "data" / "soma.key").write_bytes(b"x" * 32)
    with pytest.raises(SomaError, match=r"^wrong encryption key: '.*' does not decrypt this data$"):
        opened(*ENCRYPTED)


def test_a_lost_key_is_not_replaced(opened: Open, tmp_path: Path) -> None:
    opened(*ENCRYPTED).close()
    (tmp_path / "data" / "soma.key").unlink()
    with pytest.raises(SomaError, match=r"^cannot read the key file"):
        opened(*ENCRYPTED)


def test_an_explicit_key_file_is_never_created(opened: Open, tmp_path: Path) -> None:
    key_file = tmp_path / "my.key"
    with pytest.raises(SomaError, match=r"^cannot read the key file"):
        opened(*ENCRYPTED, key_file=key_file)
    key_file.write_bytes(b"short")
    with pytest.raises(SomaError, match="must hold exactly 32 bytes"):
        opened(*ENCRYPTED, key_file=key_file)
    key_file.write_bytes(b"k" * 32)
    do(opened(*ENCRYPTED, key_file=key_file), lambda s: s.set("k", 1))


def test_encrypted_records_are_authenticated(opened: Open, tmp_path: Path) -> None:
    app = opened(*ENCRYPTED)
    do(app, lambda s: (s.set("a", 1), s.set("b", 2)))
    app.close()
    connection = apsw.Connection(str(tmp_path / "data" / "soma.db"))
    connection.execute("UPDATE C_s SET value = (SELECT value FROM C_s WHERE key = 'a')")
    connection.close()
    assert refused(opened(*ENCRYPTED), lambda s: s.get("b")) == "cannot decrypt a record of C.s"


# --- names ---------------------------------------------------------------------------------------


def test_table_names_never_collide(tmp_path: Path) -> None:
    persistent = (Prop("persistent"),)
    cells = []
    for cell, slot in (("A_b", "c"), ("A", "b_c"), ("A", "B_c"), ("soma", "meta")):
        parts = {"soma_name": cell, "s": SlotDecl(slot, "Map", persistent)}
        cells.append(type(f"P{len(cells)}", (Cell,), parts))
    for _ in range(2):
        app = App(ProgramSpec("p", tuple(cells)), StandaloneEngine(tmp_path))
        with app, app.transaction():
            for number, cell in enumerate(app.top_level):
                assert cell.s.get("k") in (None, number)  # type: ignore[attr-defined]
                cell.s.set("k", number)  # type: ignore[attr-defined]


def test_table_names_are_escaped(tmp_path: Path) -> None:
    name = 'x"(key); DROP TABLE soma_meta; --'
    parts = {"soma_name": "C", "s": SlotDecl(name, "Map", (Prop("persistent"),))}
    spec = ProgramSpec("p", (type("C", (Cell,), parts),))
    for _ in range(2):
        with App(spec, StandaloneEngine(tmp_path)) as app, app.transaction():
            app.top_level[0].s.set('k"; DROP TABLE soma_meta; --', 1)  # type: ignore[attr-defined]


def test_an_unencodable_key_is_an_error(opened: Open) -> None:
    app = opened(Prop("persistent"))
    assert refused(app, lambda s: s.set("\ud800", 1)) == (
        "a key of a persistent slot must be valid Unicode text"
    )
    assert do(app, lambda s: s.keys()) == []
    do(app, lambda s: s.set("v", "\ud800"))

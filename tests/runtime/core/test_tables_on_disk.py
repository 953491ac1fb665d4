"""A disk-backed table with a tiny cache behaves like the same table in memory."""

import gc
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path
from random import Random
from typing import Any

import apsw
import pytest
import trio
from hypothesis import example, given, settings
from hypothesis import strategies as st

from somart import (
    App,
    Cell,
    MachineDecl,
    ProgramSpec,
    Prop,
    Slot,
    SlotDecl,
    SomaError,
    StandaloneEngine,
    TransitionSpec,
)
from somart.core.backends.sqlite.database import Database
from somart.core.backends.tables.disk_table import DiskTable
from somart.core.backends.tables.durable_table import StoredTable
from somart.core.backends.tables.row_cache import RowCache
from somart.core.base import limits
from somart.core.storage.interface import KeyRange
from somart.core.storage.rows import TableEntry
from somart.sim.disk import SimulatedDisk, SimulatedRows
from tests.runtime.core.gauge_program import Clock

PERSISTENT = Prop("persistent")
KINDS = {
    "plain": (PERSISTENT,),
    "ttl": (PERSISTENT, Prop("ttl", 1_000)),
    "kept": (PERSISTENT, Prop("retain", 500), Prop("versioned")),
    "few": (PERSISTENT, Prop("capacity", 4), Prop("immutable")),
    "cache": (PERSISTENT, Prop("capacity", 3), Prop("evict", "lru")),
}
KEYS = st.sampled_from(
    ["a", "b", "B", "ä", "\U0001f600", "\uffff", "10", "9", "", "_x", "__x", "`"]
)
VALUES = st.none() | st.integers(-3, 3) | st.text(max_size=3) | st.just({"long": "x" * 900})
STEPS: dict[str, st.SearchStrategy[tuple[Any, ...]]] = {
    "set": st.tuples(KEYS, VALUES),
    "delete": st.tuples(KEYS),
    "append": st.tuples(VALUES),
    "get": st.tuples(KEYS),
    "has": st.tuples(KEYS),
    "len": st.tuples(),
    "keys": st.tuples(),
    "values": st.tuples(),
    "list": st.tuples(),
}
OPERATION = st.sampled_from(sorted(STEPS)).flatmap(
    lambda name: st.tuples(st.sampled_from(sorted(KINDS)), st.just(name), STEPS[name])
)
COMMIT = st.tuples(st.sampled_from(["commit", "commit", "undo", "full"]), st.lists(OPERATION))
LIFE = st.lists(
    COMMIT | st.tuples(st.sampled_from(["later", "sweep", "restart", "crash"]), st.just([])),
    max_size=25,
)


def program() -> ProgramSpec:
    """A cell with a slot of each kind."""
    slots = {name: SlotDecl(name, "Map", props) for name, props in KINDS.items()}
    return ProgramSpec("p", (type("C", (Cell,), {"soma_name": "C", **slots}),))


class SimulatedDiskApp:
    """A program on a simulated disk, with so many bytes for its tables."""

    def __init__(self, cache: int) -> None:
        self.disk = SimulatedDisk(Random(1))
        self.clock = Clock()
        self.cache = cache
        self.start()

    def start(self) -> None:
        self.app = App(
            program(),
            StandaloneEngine(
                "unused",
                clock=self.clock,
                database_factory=lambda _folder, _key: self.disk.open(),
                cache=self.cache,
            ),
        )

    def slot(self, name: str) -> Slot:
        found: Slot = getattr(self.app.top_level[0], name)
        return found

    def live(self, what: str, operations: list[Any]) -> Iterator[Any]:
        """Return the observable result of a step."""
        if what == "later":
            self.clock.now += 400
        elif what == "sweep":
            self.app.engine.sweep()
        elif what in ("restart", "crash"):
            if what == "restart":
                self.app.close()
            self.start()
        else:
            yield self.commit(what, operations)

    def commit(self, what: str, operations: list[Any]) -> Any:
        seen: list[Any] = []
        self.disk.full = what == "full"
        try:
            with self.app.transaction() as transaction:
                for slot, name, args in operations:
                    mark = transaction.savepoint()
                    seen.append(outcome(partial(getattr(self.slot(slot), name), *args)))
                    if what == "undo":
                        transaction.rollback(mark)
        except SomaError as error:
            seen.append(str(error))
        self.disk.full = False
        return seen


def outcome(action: Callable[[], Any]) -> Any:
    """Return the result or the error."""
    try:
        return action()
    except SomaError as error:
        return str(error)


ENDED = [
    ("commit", [("ttl", "set", (key, 1)) for key in ("a", "b", "B", "9", "10")]),
    *[("later", [])] * 3,
    ("commit", [("ttl", "len", ()), ("ttl", "set", ("10", 2)), ("ttl", "keys", ())]),
    ("commit", [("ttl", "len", ()), ("ttl", "delete", ("b",)), ("ttl", "len", ())]),
    ("sweep", []),
    ("commit", [("ttl", "len", ()), ("ttl", "values", ())]),
]
"""More entries end at once than one look deletes."""

LARGE = {"long": "x" * 900}
EXPIRY = [("later", [])] * 3
EXPIRES_AFTER_MOVE = [
    ("commit", [("ttl", "set", ("a", 1))]),
    ("commit", [("ttl", "set", ("b", LARGE))]),
    ("commit", [("ttl", "delete", ("b",))]),
    *EXPIRY,
]
"""The last row to expire is still cached from before its table moved to disk."""
DELETION_FAILS = [
    ("commit", [("ttl", "set", ("a", 1))]),
    *EXPIRY,
    ("full", [("ttl", "len", ()), ("ttl", "set", ("b", 1))]),
    ("commit", [("ttl", "set", ("b", LARGE))]),
]
"""An expired row stays in the file because a write fails, and then its table moves to disk."""


@pytest.mark.slow
@settings(max_examples=150, deadline=None)
@example(ENDED, 1)
@example(EXPIRES_AFTER_MOVE, 4_000)
@example(DELETION_FAILS, 4_000)
@given(LIFE, st.sampled_from([1, 4_000, 30_000]))
def test_a_table_behaves_the_same_on_disk_as_in_memory(life: list[Any], cache: int) -> None:
    small, large = SimulatedDiskApp(cache), SimulatedDiskApp(limits.CACHE_BYTES)
    for what, operations in life:
        assert list(small.live(what, operations)) == list(large.live(what, operations))
    everything = [(kind, name, ()) for kind in KINDS for name in ("len", "keys", "values", "list")]
    assert small.commit("commit", everything) == large.commit("commit", everything)
    if cache == 1:
        for kind in KINDS:
            table = small.slot(kind).table
            assert not (table.resident and table.visible()) or kind == "cache"
    small.app.close()
    small.cache = limits.CACHE_BYTES
    small.start()
    assert small.commit("commit", everything) == large.commit("commit", everything)


class Written:
    """Rows on a simulated disk, of which the last writes may not be there yet."""

    def __init__(self, cache: int) -> None:
        self.stored: dict[Any, Any] = {}
        self.waiting: list[tuple[int, Any, Any]] = []
        self.table = DiskTable(SimulatedRows(self.stored), RowCache(cache), {})
        self.ticket = 0

    def write(self, key: Any, value: Any) -> None:
        self.ticket += 1
        self.table.write(key, None if value is None else TableEntry(value, revision=self.ticket))
        self.table.queued(key, self.ticket)
        row = None if value is None else (key, str(value), "int", 0, 0)
        self.waiting.append((self.ticket, key, row))

    def store(self, number: int) -> None:
        """The disk takes some of the commits."""
        done, self.waiting = self.waiting[:number], self.waiting[number:]
        for _, key, row in done:
            if row is None:
                self.stored.pop(key, None)
            else:
                self.stored[key] = row
        for ticket, key, row in done:
            self.table.stored(key, ticket, row)


ROW_KEYS = st.sampled_from(
    [f"{letter}{number}" for letter in "ab_" for number in range(6)] + ["__"]
)
CHANGES = st.lists(
    st.tuples(st.just("write"), ROW_KEYS, st.none() | st.integers(0, 9))
    | st.tuples(st.just("store"), st.integers(1, 9), st.none()),
    max_size=30,
)


@pytest.fixture(autouse=True)
def small_pages(monkeypatch: pytest.MonkeyPatch) -> None:
    """So that a few rows make several pages."""
    monkeypatch.setattr(limits, "ROWS_PER_PAGE", 3)
    monkeypatch.setattr(limits, "ENDED_AT_ONCE", 1)


@pytest.mark.slow
@settings(max_examples=200, deadline=None)
@given(
    CHANGES,
    CHANGES,
    st.none() | ROW_KEYS,
    st.integers(0, 8),
    st.booleans(),
    st.sampled_from([1, 9_000]),
)
def test_pages_and_snapshots_contain_committed_rows(
    changes: list[Any], later: list[Any], after: str | None, most: int, backwards: bool, cache: int
) -> None:
    written, model = Written(cache), dict[str, int]()

    def change(what: str, key: Any, value: Any) -> None:
        if what == "store":
            written.store(key)
            return
        written.write(key, value)
        model.pop(key, None)
        if value is not None:
            model[key] = value

    for one in changes:
        change(*one)
    table, shown = written.table, sorted((k for k in model if k[:2] != "__"), reverse=backwards)
    if after is not None:
        shown = [key for key in shown if (key < after if backwards else key > after)]
    assert table.keys(after, most, backwards) == shown[:most]
    assert table.keys(after, None, backwards) == shown
    found = table.items(after, most, backwards)
    assert [(key, entry.value) for key, entry in found] == [(k, model[k]) for k in shown[:most]]
    asked = [f"{letter}{number}" for number in range(6) for letter in "ba_"]
    found = table.entries(asked)
    assert [(key, e.value) for key, e in found] == [(k, model[k]) for k in asked if k in model]
    assert table.visible() == sum(key[:2] != "__" for key in model)

    before, copy, read = dict(model), table.moment(), {}
    revisions = {key: revision(table, key) for key in model}
    for one in later:
        change(*one)
        key, entry = next(copy, ("", None))
        if entry is not None:
            read[key] = entry.value
    assert read | {key: entry.value for key, entry in copy} == before
    for key in [f"{letter}{number}" for letter in "ab_" for number in range(6)]:
        held = table.entry(key)
        assert (None if held is None else held.value) == model.get(key)
        assert table.has(key) is (key in model)
    for key in {key for what, key, _ in later if what == "write"} & revisions.keys():
        assert revision(table, key) != revisions[key], "who has read it must notice"


@pytest.mark.parametrize(("size", "most"), [(10, 800), (4_000, 64), (300_000, 8)])
def test_a_full_scan_of_large_rows_uses_bounded_memory(size, most, monkeypatch) -> None:
    monkeypatch.setattr(limits, "ROWS_PER_PAGE", 1_000)
    stored = {f"k{n:04}": (f"k{n:04}", "x" * size, "string", 0, 0) for n in range(3 * most)}
    rows, asked = SimulatedRows(stored), []
    page = rows.page
    rows.page = lambda last, number, *more: asked.append(number) or page(last, number, *more)
    assert [key for key, _ in DiskTable(rows, RowCache(), {}).moment()] == sorted(stored)
    assert most * 0.8 <= max(asked) <= most


def revision(table: DiskTable, key: str) -> int:
    """Return the value of `Table.revision`."""
    entry = table.entry(key)
    return 0 if entry is None else entry.revision


def test_cached_rows_are_not_tracked_by_the_garbage_collector() -> None:
    """It would stop the node to go through all of them."""
    written = Written(9_000)
    written.write("a0", 1)
    written.store(1)
    assert not gc.is_tracked(written.table.entry("a0"))
    assert written.table.cached > 0


def test_a_table_that_moves_to_disk_keeps_its_rows_cached() -> None:
    """To let them go all at once would stop the node."""
    node = SimulatedDiskApp(100_000)
    table = node.slot("plain").table
    while table.resident:
        node.commit("commit", [("plain", "set", (str(table.total()), 1))])
    assert table._disk.cached > 70_000  # type: ignore[attr-defined]


def test_a_large_slot_gains_a_ttl(tmp_path: Path) -> None:
    clock = Clock()

    def open_slot(*props: Prop) -> tuple[App, Slot]:
        parts = {"soma_name": "C", "s": SlotDecl("s", "Map", (PERSISTENT, *props))}
        engine = StandaloneEngine(tmp_path / "data", clock=clock, cache=1)
        app = App(ProgramSpec("p", (type("C", (Cell,), parts),)), engine)
        return app, app.top_level[0].s  # type: ignore[attr-defined]

    app, slot = open_slot()
    with app.transaction():
        for number in range(5):
            slot.set(str(number), number)
    app.close()
    app, slot = open_slot(Prop("ttl", 1_000))
    with app.transaction():
        slot.set("4", "new")
        slot.delete("0")
    clock.now += 2_000
    with app.transaction():
        assert (slot.len(), slot.keys()) == (3, ["1", "2", "3"])
    app.close()
    with apsw.Connection(str(tmp_path / "data" / "soma.db")) as database:
        indexes = database.execute("SELECT name FROM sqlite_master WHERE type = 'index'").fetchall()
        assert ("soma_ends_C_s",) in indexes


def test_hot_rows_stay_cached() -> None:
    stored = {f"k{n}": (f"k{n}", "1", "int", 0, 0) for n in range(3_000)}
    rows, cache = SimulatedRows(stored), RowCache(160_000)
    table, used = DiskTable(rows, cache, {}), [f"k{n}" for n in range(30)]
    first = table.entries(used)
    for number in range(30, 3_000, 30):
        table.entries([f"k{n}" for n in range(number, number + 29)])
        assert table.entry(f"k{number + 29}") is not None
        assert all(table.entry(key) is entry for key, entry in first)
        assert table.cached <= cache.bound
    assert table.cached > cache.bound * 0.9


def with_a_full_cache() -> tuple[DiskTable, list[str]]:
    """A table, and the keys that are read from its disk from now on."""
    rows = SimulatedRows({f"k{n}": (f"k{n}", "1", "int", 0, 0) for n in range(3_000)})
    table, read, one = DiskTable(rows, RowCache(160_000), {}, revision=5), [], rows.read
    for number in range(1_000):
        table.entry(f"k{number}")
    rows.read = lambda key: read.append(key) or one(key)  # type: ignore[method-assign]
    return table, read


def test_a_full_cache_admits_frequently_queried_rows() -> None:
    table, read = with_a_full_cache()
    for number in range(1_000, 2_000, 10):  # twice as many as it holds
        table.entries([f"k{n}" for n in range(number, number + 10)])
    read.clear()
    assert len(table.entries([f"k{n}" for n in range(950, 1_000)])) == 50
    assert not read
    for _ in range(2 * limits.ADMITTED_EVERY):
        read.clear()
        table.entries(["k2000", "k2001"])
    assert not read


def test_uncached_rows_are_read_once_and_never_stale() -> None:
    table, read = with_a_full_cache()
    keys = ["k2000", "k2001"]
    assert [entry.revision for _, entry in table.entries(keys)] == [5, 5]
    assert table.entry("k2000").revision == 5
    assert read == keys
    table.write("k2001", None)
    table.queued("k2001", 1)
    table.stored("k2001", 1, None)
    del table._rows._stored["k2001"]
    assert table.entry("k2001") is None


def test_rewriting_a_page_of_rows_does_not_look_them_up_again(monkeypatch) -> None:
    rows = SimulatedRows({key: (key, "1", "int", 0, 0) for key in "abc"})
    table = DiskTable(rows, RowCache(0), {})
    table.items(None, 3, False)
    monkeypatch.setattr(rows, "has", None)
    assert not table.write("a", TableEntry(2))
    assert table.write("b", None)
    assert (table.has("b"), table.total()) == (False, 2)


@pytest.mark.parametrize(
    ("rows", "in_memory"),
    [
        ({"life": 40, "short": 40, "long": 5}, {"life", "short", "long"}),
        ({"life": 40, "short": 40, "long": 100}, {"short"}),
        ({"life": 15, "short": 4_000, "long": 5}, {"life", "long"}),
    ],
    ids=["all fit", "rows are too long", "rows are too many"],
)
def test_startup_reads_little_of_a_large_table(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, rows: dict[str, int], in_memory: set[str]
) -> None:
    """It reads at most the first rows of a slot that does not fit, and only a few states."""
    parts = {name: SlotDecl(name, "Map", (PERSISTENT,)) for name in ("short", "long")}
    parts["life"] = MachineDecl("life", "new", (TransitionSpec("new", "old"),))
    spec = ProgramSpec("p", (type("C", (Cell,), {"soma_name": "C", **parts}),))
    with App(spec, StandaloneEngine(tmp_path)) as app, app.transaction():
        for name, value in (("short", "x"), ("long", "x" * 10_000)):
            for key in range(rows[name]):
                getattr(app.C, name).set(key, value)
        for key in range(rows["life"]):
            app.C.transition(key, "old")
    monkeypatch.setattr(limits, "ROWS_PER_TURN", 10)
    monkeypatch.setattr(limits, "STATES_BESIDE_DISK", 20)
    read, reveal = [], Database._values

    def noted(database: Database, table: Any, keys: Any, *more: Any) -> Any:
        read.extend([table] * len(keys))
        return reveal(database, table, keys, *more)

    monkeypatch.setattr(Database, "_values", noted)
    with App(spec, StandaloneEngine(tmp_path, cache=1_000_000)) as app:
        trio.run(app.engine.load)
        tables = {name: getattr(app.C, name).table for name in rows}
        assert {name for name, table in tables.items() if table.resident} == in_memory
        assert all(read.count(tables[name]) == rows[name] for name in in_memory)
        assert all(read.count(tables[name]) <= 10 for name in rows.keys() - in_memory)
        assert {name: len(table.items()) for name, table in tables.items()} == rows


def test_loading_a_table_measures_no_other(tmp_path, monkeypatch):
    measured, size = [], StoredTable.size.fget
    counted = property(lambda table: measured.append(table) or size(table))

    def measurements(slots):
        parts = {f"s{at}": SlotDecl(f"s{at}", "Map", (PERSISTENT,)) for at in range(slots)}
        spec = ProgramSpec("p", (type("C", (Cell,), {"soma_name": "C", **parts}),))
        with App(spec, StandaloneEngine(tmp_path / str(slots))) as app, app.transaction():
            for name in parts:
                getattr(app.C, name).set("key", 1)
        measured.clear()
        with App(spec, StandaloneEngine(tmp_path / str(slots))) as app:
            trio.run(app.engine.load)
            return measured.count(app.C.s0.table)

    monkeypatch.setattr(StoredTable, "size", counted)
    assert measurements(2) == measurements(20) > 0


@pytest.mark.parametrize("name", ["plain", "ttl"])
def test_operations_on_keys_read_no_rows_from_disk(
    name: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    node = SimulatedDiskApp(cache=1)
    node.commit("commit", [(name, "set", (f"k{n}", LARGE)) for n in range(20)])
    list(node.live("restart", []))
    node.commit("commit", [(name, "len", ())])
    slot = node.slot(name)
    assert not slot.table.resident  # type: ignore[attr-defined]
    page = SimulatedRows.page
    for method in ("read", "some", "page"):
        monkeypatch.delattr(SimulatedRows, method)
    monkeypatch.setattr(SimulatedRows, "keys", lambda *args: [(k, None) for k, _ in page(*args)])
    steps = [("has", ("k1",)), ("has", ("x",)), ("delete", ("k1",)), ("delete", ("k1",))]
    assert node.commit("commit", [(name, *step) for step in steps]) == [True, False, True, False]
    with node.app.transaction() as transaction:
        assert transaction.keys(slot.table, KeyRange("k0", "k12")) == ["k10", "k11"]

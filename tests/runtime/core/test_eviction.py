"""Eviction against a simple model, and the cost of writing to a full slot."""

import sys
from collections import Counter
from contextlib import suppress
from pathlib import Path
from random import Random
from types import FrameType
from typing import Any

import pytest

from somart import App, Cell, ProgramSpec, Prop, SlotDecl, SomaError, StandaloneEngine
from somart.core.backends.sqlite.database import Database, storage_error
from tests.runtime.core.gauge_program import Clock

CAPACITY = 6
RETAIN = 40
POLICIES = ["lru", "lfu", "fifo"]


def program(*props: Prop) -> ProgramSpec:
    """A program with one cell `C` with one slot `s`."""
    parts = {"soma_name": "C", "s": SlotDecl("s", "Map<String, Int>", props)}
    return ProgramSpec("p", (type("C", (Cell,), parts),))


class Undone(Exception):
    """Ends a transaction that is to leave no trace."""


class Model:
    """A reference implementation that scans plain lists."""

    def __init__(self, policy: str, retain: int, clock: Clock) -> None:
        self.policy, self.retain, self.clock = policy, retain, clock
        self.line: list[str] = []  # the next to go under lru and fifo comes first
        self.uses: Counter[str] = Counter()
        self.written: dict[str, int] = {}
        self.stored: list[str] = []

    def begin(self) -> None:
        self.before = (list(self.line), Counter(self.uses), dict(self.written))
        self.present = set(self.line)
        self.added: list[str] = []
        self.touched: list[str] = []

    def undo(self) -> None:
        self.line, self.uses, self.written = self.before

    def use(self, key: str) -> None:
        if key in self.line:
            self.uses[key] += 1
            if self.policy == "lru":
                self.line.remove(key)
                self.line.append(key)

    def get(self, key: str) -> bool:
        if key in self.present:
            self.use(key)
        return key in self.present

    def victim(self) -> str | None:
        line = [key for key in self.line if key in self.present and key not in self.added]
        if self.policy == "lfu":
            line.sort(key=self.uses.__getitem__)
        for key in line:
            if self.clock.now >= self.written[key] + self.retain:
                return key
        added = [key for key in self.added if key in self.present]
        return added[0] if added and not self.retain else None

    def set(self, key: str) -> bool:
        if key in self.present:
            self.use(key)
        else:
            if len(self.present) >= CAPACITY:
                victim = self.victim()
                if victim is None:
                    return False
                self.delete(victim)
            self.added = [k for k in self.added if k != key] + [key]
        self.present.add(key)
        self.written[key] = self.clock.now
        self.touched += [key] if key not in self.touched else []
        return True

    def delete(self, key: str) -> None:
        if key in self.present:
            self.present.remove(key)
            self.touched += [key] if key not in self.touched else []

    def commit(self) -> None:
        for line in (self.line, self.stored):
            line[:] = [key for key in line if key in self.present]
        for key in self.touched:
            if key in self.present:
                if key not in self.line:
                    self.line.append(key)
                    self.stored.append(key)
                    self.uses[key] = 0
                elif self.policy == "lru":
                    self.line.remove(key)
                    self.line.append(key)

    def restart(self) -> None:
        self.line, self.uses = list(self.stored), Counter()


def a_transaction(rng: Random, app: App, model: Model, fails: bool) -> None:
    """Some random uses and writes, compared as they happen."""
    model.begin()
    try:
        with app.transaction():
            slot = app.top_level[0].s  # type: ignore[attr-defined]
            for _ in range(rng.randint(1, 8)):
                key = rng.choice("abcdefghijklmno")
                match rng.choice("gssd"):
                    case "g":
                        assert (slot.get(key) is not None) == model.get(key)
                    case "s":
                        try:
                            slot.set(key, 1)
                        except SomaError:
                            assert not model.set(key)
                        else:
                            assert model.set(key)
                    case "d" if not model.retain:
                        assert slot.delete(key) == (key in model.present)
                        model.delete(key)
                assert slot.keys() == sorted(model.present)
            if fails:
                raise Undone
    except SomaError as error:
        assert isinstance(error.__cause__, Undone) or "no room" in str(error)  # noqa: PT017
        model.undo()
    else:
        model.commit()


@pytest.mark.slow
@pytest.mark.parametrize("retain", [0, RETAIN])
@pytest.mark.parametrize("policy", POLICIES)
def test_eviction_matches_the_reference_model(
    policy: str, retain: int, tmp_path: Path, clock: Clock, monkeypatch: pytest.MonkeyPatch
) -> None:
    def refuse(*_: Any) -> None:
        raise storage_error("no room")

    props = [Prop("persistent"), Prop("capacity", CAPACITY), Prop("evict", policy)]
    spec = program(*props, *([Prop("retain", retain)] if retain else []))
    outcomes: Counter[str] = Counter()
    for seed in range(4):
        rng, folder = Random(seed), tmp_path / str(seed)
        model = Model(policy, retain, clock)
        app = App(spec, StandaloneEngine(folder, clock=clock))
        for _ in range(70):
            clock.now += rng.randint(0, RETAIN // 2)
            what = rng.choice(["kept"] * 6 + ["failed", "refused", "restarted"])
            outcomes[what] += 1
            with monkeypatch.context() as patch:
                if what == "refused":
                    patch.setattr(Database, "write", refuse)
                a_transaction(rng, app, model, what == "failed")
            if what == "restarted":
                app.close()
                app = App(spec, StandaloneEngine(folder, clock=clock))
                model.restart()
        app.close()
    assert min(outcomes.values()) > 10


@pytest.mark.slow
def test_random_eviction_is_fair_and_spares_retained_entries(clock: Clock) -> None:
    gone: Counter[str] = Counter()
    spec = program(Prop("capacity", 4), Prop("evict", "random"))
    engine = StandaloneEngine(clock=clock)
    app = App(spec, engine)
    slot = app.top_level[0].s  # type: ignore[attr-defined]
    slot.table.rng = Random(7)
    for _ in range(2_000):
        with app.transaction():
            for key in "abcdxy":
                slot.delete(key)
            for key in "abcd":
                slot.set(key, 1)
        with app.transaction():
            slot.set("x", 1)
            slot.set("y", 1)
            gone.update(key for key in "abcd" if not slot.has(key))
            assert slot.len() == 4
            assert slot.has("x")
            assert slot.has("y")
    assert sum(gone.values()) == 4_000
    assert all(900 < number < 1_100 for number in gone.values()), gone


@pytest.mark.parametrize("policy", [*POLICIES, "random"])
def test_one_transaction_may_insert_more_rows_than_the_capacity(policy: str) -> None:
    app = App(program(Prop("capacity", 10), Prop("evict", policy)))
    with app.transaction():
        for number in range(500):
            app.top_level[0].s.set(number, number)  # type: ignore[attr-defined]
            app.top_level[0].s.append(number)  # type: ignore[attr-defined]
    with app.transaction():
        slot = app.top_level[0].s  # type: ignore[attr-defined]
        assert slot.len() == 10
        assert slot.has("499") or slot.list()[-1] == 499


def test_a_rolled_back_eviction_can_be_repeated(clock: Clock) -> None:
    app = App(program(Prop("capacity", 3), Prop("evict", "fifo")))
    slot = app.top_level[0].s  # type: ignore[attr-defined]
    with app.transaction():
        for key in "abc":
            slot.set(key, 1)
    with app.transaction() as transaction:
        slot.set("d", 1)
        mark = transaction.savepoint()
        slot.set("e", 1)
        slot.set("f", 1)
        assert slot.keys() == ["d", "e", "f"]
        transaction.rollback(mark)
        assert slot.keys() == ["b", "c", "d"]
        for key in "ghij":
            slot.set(key, 1)
        assert slot.keys() == ["h", "i", "j"]


# --- costs ---------------------------------------------------------------------------------------


def instructions(app: App, keys: range) -> int:
    """How many instructions of Python it takes to set some keys, a handler each."""
    count = 0

    def trace(frame: FrameType, event: str, _argument: object) -> Any:
        nonlocal count
        frame.f_trace_opcodes = True
        frame.f_trace_lines = False
        count += event == "opcode"
        return trace

    before = sys.gettrace()
    for key in keys:
        sys.settrace(trace)
        try:
            with app.transaction(), suppress(SomaError):
                app.top_level[0].s.set(key, key)  # type: ignore[attr-defined]
        finally:
            sys.settrace(before)
    return count


@pytest.mark.parametrize("retain", [0, 5_000])
@pytest.mark.parametrize("policy", [*POLICIES, "random"])
def test_eviction_does_not_scan_the_table(policy: str, retain: int, clock: Clock) -> None:
    found = []
    for size in (50, 5_000):
        props = [Prop("ephemeral"), Prop("capacity", size), Prop("evict", policy)]
        app = App(
            program(*props, *([Prop("retain", retain)] if retain else [])),
            StandaloneEngine(clock=clock),
        )
        slot = app.top_level[0].s  # type: ignore[attr-defined]
        with app.transaction():
            for key in range(size):
                slot.set(key, key)
        refused = instructions(app, range(size, size + 20)) if retain else 0
        clock.now += retain
        with app.transaction():
            slot.set("first", 1)  # finds that the time of all others is over, once
        found.append((refused, instructions(app, range(size + 20, size + 40))))
        with app.transaction():
            assert slot.len() == size
            assert slot.has(size + 39)
    for small, large in zip(*found, strict=True):
        assert large <= 2 * small

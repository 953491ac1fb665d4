"""Constraints and queries on a disk-backed slot read a few rows, never the whole table."""

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from somart import App, SomaError, StandaloneEngine
from somart.core.backends.sqlite.database import Database
from somart.core.base import limits
from somart.standalone.backup import BackupSnapshot
from tests.runtime.core.gauge_program import Clock
from tests.support.programs import compile_text

ROWS = 400
FEW = 40
PROGRAM = """
cell Shop {{
    memory {{
        rows: Map<String, Map> [persistent{rules}]
        notes: List<Int> [persistent]
        {invariant}
    }}
    state life {{ initial: new  new -> old }}
    on fill(n: Int) {{
        for i in range(0, n) {{
            let id = "k{{1000 + i}}"
            rows.set(id, {{ id: id, customer: "c{{i % 40}}", due: i }})
            if i < n - 5 {{ transition(id, "old") }}
        }}
    }}
    on note(n: Int) {{ for i in range(0, n) {{ notes.append(i) }} }}
    on put(id: String) {{ rows.set(id, {{ id: id, customer: "c1", due: 0 }}) }}
    on drop(id: String) {{ rows.delete(id) }}
    on size() {{ rows.len }}
    on ids() {{ rows.keys |> filter(k => k > "k1100") |> take(2) }}
    on dues() {{ rows.values |> take(2) |> map(row => row.due) }}
    on news() {{ notes.list |> slice(-2) }}
    on found() {{ (rows.values |> find(r => r.customer == "c39")).id }}
    on counted() {{ rows.values |> count(r => r.customer == "c39") }}
    on some() {{ rows.values |> any(r => r.customer == "nobody") }}
    on grouped() {{ rows.values |> agg("customer", "customer:count") |> len() }}
    on waiting() {{ (rows.values |> find(r => get_status(r.id) == "new")).id }}
    on newest() {{
        rows.values |> filter(r => r.customer == "c0") |> sort_by("due", "desc") |> take(2)
            |> map(row => row.due)
    }}
}}
"""


class Shop:
    """A program restarted on existing rows, none of which fit in its cache."""

    def __init__(self, folder: Path, rules: str = "", invariant: str = "") -> None:
        self.spec = compile_text(PROGRAM.format(rules=rules, invariant=invariant))
        self.clock = Clock()
        with App(self.spec, StandaloneEngine(folder, clock=self.clock, cache=0)) as app:
            app.call("Shop", "fill", [ROWS])
            if not invariant:
                app.call("Shop", "note", [ROWS])
            while app.engine.index_some():
                pass
        self.engine = StandaloneEngine(folder, clock=self.clock, cache=0)
        self.app = App(self.spec, self.engine)

    def call(self, name: str, *args: Any) -> Any:
        return self.app.call("Shop", name, args)


@pytest.fixture
def read(monkeypatch: pytest.MonkeyPatch) -> list[Any]:
    """All that statements on the tables have given."""
    rows: list[Any] = []
    ask = Database.select

    def noted(database: Database, table: Any, *args: Any) -> list[Any]:
        found = ask(database, table, *args)
        rows.extend(found)
        return found

    monkeypatch.setattr(Database, "select", noted)
    return rows


@pytest.fixture(scope="module")
def shop(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Shop]:
    found = Shop(tmp_path_factory.mktemp("shop"))
    with found.app:
        yield found


ANSWERS = {
    "size": ROWS,
    "ids": ["k1101", "k1102"],
    "dues": [0, 1],
    "news": [ROWS - 2, ROWS - 1],
    "found": "k1039",
    "counted": 10,
    "some": False,
    "grouped": 40,
    "waiting": "k1395",
    "newest": [360, 320],
}


@pytest.mark.parametrize("name", ANSWERS)
def test_queries_read_only_the_rows_they_need(shop: Shop, read: list[Any], name: str) -> None:
    assert shop.call(name) == ANSWERS[name]
    assert len(read) < FEW


def test_a_backup_streams_its_rows(
    shop: Shop, read: list[Any], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(limits, "ROWS_PER_PAGE", 10)
    monkeypatch.setattr("somart.core.backends.backup_file.CHUNK_BYTES", 1)
    lines = 0
    for lines, _ in enumerate(BackupSnapshot(shop.spec, shop.engine).chunks()):
        assert len(read) < lines + 2 * FEW
    assert lines > 2 * ROWS


@pytest.mark.parametrize(
    ("rules", "invariant"),
    [
        (f", capacity({ROWS + 1})", ""),
        (f", capacity({ROWS + 1}), versioned, encrypted, ttl(1h)", ""),
        ("", f"invariant rows.len <= {ROWS + 1}"),
    ],
)
def test_slot_properties_hold_on_disk(
    tmp_path: Path, read: list[Any], rules: str, invariant: str
) -> None:
    shop = Shop(tmp_path, rules, invariant)
    read.clear()
    with shop.app:
        shop.call("put", "k1001")
        shop.call("put", "one more")
        with pytest.raises(SomaError, match=r"capacity|invariant"):
            shop.call("put", "too many")
        assert shop.call("drop", "k1002")
        shop.call("put", "in its place")
        assert shop.call("size") == ROWS + 1
    assert 0 < len(read) < 2 * FEW


@pytest.mark.slow
def test_entries_expire_without_being_read(
    tmp_path: Path, read: list[Any], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(limits, "ENDED_AT_ONCE", 2)
    shop = Shop(tmp_path, ", ttl(1h)")
    read.clear()
    with shop.app:
        shop.clock.now += 3_600_000
        shop.call("put", "late")
        assert shop.call("size") == 1
    assert 0 < len(read) < 2 * FEW

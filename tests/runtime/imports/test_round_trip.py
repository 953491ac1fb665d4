"""An export, imported into an empty service, gives the same values."""

import csv
import sqlite3
from contextlib import closing
from decimal import Decimal

import openpyxl
import pytest
from hypothesis import Phase, given, settings
from hypothesis import strategies as st

from somac.data.table_cells import identity
from somart.core.values import Variant
from tests.runtime.imports.import_service import Service

pytestmark = pytest.mark.slow

TRAPS = ["", " a ", "007", "'007", "1e5", "=1+1", "'=1", "null", "t", "a\r\nb", "\\N", "{}", "__x"]
TEXT = st.sampled_from(TRAPS) | st.text(max_size=6)
DECIMAL = st.builds("{}e-{}".format, st.integers(-(10**25), 10**25), st.integers(0, 9)).map(Decimal)
PLAN = st.sampled_from([Variant("Plan", "Free"), Variant("Plan", "Paid")])
SHAPE = st.tuples(TEXT, TEXT).map(lambda items: Variant("Shape", "Pair", items)) | DECIMAL.map(
    lambda r: Variant("Shape", "Round", None, {"r": r})
)
SCALARS = {
    "String": TEXT,
    "String?": st.none() | TEXT,
    "Int": st.integers(),
    "Float": st.floats(),
    "Decimal": DECIMAL,
    "Bool?": st.none() | st.booleans(),
    "Bytes": st.binary(max_size=5),
    "UUID": st.uuids().map(str),
    "Date": st.dates().map(str),
    "DateTime": st.just("2028-02-29T09:30:00.000Z"),
    "Plan": PLAN,
    "Shape": SHAPE,
}
ANY = st.recursive(
    st.one_of(*SCALARS.values()), lambda x: st.lists(x) | st.dictionaries(TEXT, x), max_leaves=4
)
ROW = st.fixed_dictionaries({f"f{n}": values for n, values in enumerate(SCALARS.values())})
VALUES = SCALARS | {
    "Row": ROW,
    "Row?": st.none() | ROW,
    "Odd": st.fixed_dictionaries({"key": TEXT, "json": st.integers()}, optional={"value": TEXT}),
    "List<Decimal>": st.lists(DECIMAL, max_size=2),
    "Map<String, Float>": st.dictionaries(TEXT, st.floats(), max_size=2),
    "Any": ANY,
}
KEYS = {"String": TEXT, "Int": st.integers(), "Plan": PLAN}
KEYS["(Int, String)"] = st.tuples(st.integers(-9, 9), TEXT).map(list)
SLOTS = [(key, value) for key, value in zip([*KEYS] * 9, VALUES, strict=False)]
SOURCE = f"""
cell type Plan {{ variants {{ Free, Paid = "pro" }} }}
cell type Shape {{ variants {{ Pair(String, String), Round {{ r: Decimal }} }} }}
cell type Row {{ {", ".join(f"f{n}: {kind}" for n, kind in enumerate(SCALARS))} }}
cell type Odd {{ key: String, json: Int, value: String? }}
cell type Note {{ text: String, total: Decimal }}
cell Shop {{
    memory {{
        {" ".join(f"s{n}: Map<{k}, {v}> [persistent]" for n, (k, v) in enumerate(SLOTS))}
        events: List<Any> [persistent]
        notes: Map<Int, Note> [persistent]
    }}
    state order {{ initial: open  open -> paid }}
    {" ".join(f"on put{n}(k: Any, v: Any) {{ s{n}.set(k, v) }}" for n in range(len(SLOTS)))}
    on log(v: Any) {{ events.append(v) }}
    on note(id: Int, text: String, total: Decimal) {{ notes.set(id, Note {{ text, total }}) }}
    on pay(id: String) {{ transition(id, "paid") }}
    on everything(id: String) {{
        [{", ".join(f"s{n}.keys, s{n}.values" for n in range(len(SLOTS)))},
            events.list, get_status(id)]
    }}
    on all_notes() {{ notes.values }}
}}"""
DATA = st.tuples(
    *(st.lists(st.tuples(KEYS[k], VALUES[v]), min_size=1, max_size=3) for k, v in SLOTS)
)


@settings(max_examples=5, phases=[Phase.generate])  # shrinking takes minutes
@given(data=DATA, events=st.lists(ANY, max_size=3), entity=TEXT)
def test_every_type_survives_every_format(tmp_path_factory, data, events, entity):
    folder = tmp_path_factory.mktemp("export")
    old = Service(SOURCE, folder / "data")
    with old.app:
        for number, rows in enumerate(data):
            for row in rows:
                old(f"put{number}", *row)
        for event in events:
            old("log", event)
        old("pay", entity)
        for form in ("csv", "jsonl", "sqlite", "xlsx"):
            new = Service(SOURCE)
            assert new.load(old.export(folder / f"out.{form}", form))[2] == 0, new.lines
            for pair in zip(old("everything", entity), new("everything", entity), strict=True):
                assert identity(pair[0]) == identity(pair[1]), form


@pytest.fixture
def notes(tmp_path):
    service = Service(SOURCE, tmp_path / "data")
    with service.app:
        for number, text in enumerate(["007", "1e5", "SEPT2", "1/2", "TRUE", "5%", " a", "7 up"]):
            service("note", number, text, Decimal("9.50") + 20 * number)
        yield service


def test_numbers_compare_as_numbers_in_sqlite(notes, tmp_path):
    with closing(sqlite3.connect(notes.export(tmp_path / "a.db", "sqlite"))) as database:
        query = "select max(total), sum(total > 100), sum(key = 2), min(text) from shop_notes"
        assert database.execute(query).fetchall() == [(149.5, 3, 1, " a")]


def test_an_edited_cell_of_a_workbook_is_imported(notes, tmp_path):
    book = openpyxl.load_workbook(file := notes.export(tmp_path / "out.xlsx", "xlsx"))
    sheet = book["shop_notes"]
    assert [cell.value for cell in sheet[2]][:3] == [0, "007", 9.5]
    sheet["C2"] = 10.25
    book.save(file)
    assert notes.load(file, existing="replace") == (1, 7, 0)
    assert [str(note["total"]) for note in notes("all_notes")[:2]] == ["10.25", "29.50"]


def test_text_is_marked_for_spreadsheets_and_an_edited_cell_is_imported(notes, tmp_path):
    file = notes.export(tmp_path / "out", "csv") / "shop_notes.csv"
    texts = [row["text"] for row in csv.DictReader(file.read_text().splitlines())]
    assert texts == ["'007", "'1e5", "'SEPT2", "'1/2", "'TRUE", "'5%", " a", "7 up"]
    file.write_text(file.read_text().replace("'007,9.50", "'008,9.50"))
    assert notes.load(file, existing="replace") == (1, 7, 0)
    assert notes("all_notes")[0]["text"] == "008"

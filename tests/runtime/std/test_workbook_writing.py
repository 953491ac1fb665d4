"""What Soma writes is read back equal, and LibreOffice and Soma understand each other's files."""

import io
import random
import re
import shutil
import subprocess
from datetime import date, datetime, timedelta
from decimal import Decimal
from pathlib import Path

import openpyxl
import pytest
import trio

from somart import SomaError, std
from somart.core.values import Variant
from somart.core.values.row_source import row_source
from tests.runtime.imports.import_service import Service
from tests.support.programs import build_package

PROGRAM = """
cell type Plan { variants { Free, Paid = "pro" } }
cell type Row {
    id: Int, full_name: String = "x", note: String?, count: Int, price: Decimal, ratio: Float,
    day: Date, seen: DateTime?, paid: Bool, plan: Plan, tags: List<String>
}
cell Shop {
    memory { rows: Map<Int, Row> [persistent] }
    on put(all: List<Row>) { for row in all { rows.set(row.id, row) } }
    on stored() { rows.values }
    on book(options: Map) { rows.values |> stream_xlsx("a/b.xlsx", options) }
    on listed(all: List<Map>) { stream_xlsx(all) }
    on text(options: Map) { rows.values |> stream_csv("rows.csv", options) }
    on read(file: Bytes) { from_csv(file, Row) }
}"""
TEXTS = ["", " a ", "007", "'007", "1e5", "=1+1", "'=1", '="a"', "@b", "-c", "+41 44", "null"]
TEXTS += [
    "a\r\nb",
    "\t",
    "_x0041_",
    "_x0041_x0042_",
    "\x01",
    "#N/A",
    "TRUE",
    "<r>a</r>",
    "http://a.example",
    "Zoë😀",
]
TEXTS += ["2027-01-08", "2027-02-30", "2027-01-08 24:00:00", "2027-01-08T09:30:00.000Z", "a,b;c"]
ROW = {
    **{"id": 1, "full_name": "=1+1", "note": "007", "count": 12345678901234567},
    **{"price": Decimal("1250.50"), "ratio": 1 / 3, "day": "2027-01-08"},
    **{"seen": "2027-01-08T09:30:00.000Z", "paid": True, "plan": Variant("Plan", "Paid")},
    "tags": ["a"],
}
needs_libreoffice = pytest.mark.skipif(not shutil.which("soffice"), reason="needs LibreOffice")


def downloaded(shop, handler, argument):
    async def body():
        response = await shop.app.invoke("Shop", handler, [argument])
        source = row_source(response["_body"])
        read, chunks = source.open(source.conversions), []
        while chunk := await read():
            chunks.append(chunk)
        return b"".join(chunks)

    return trio.run(body)


def shop_with(*rows):
    shop = Service(PROGRAM)
    shop("put", list(rows))
    return shop


def random_row(rng, key):
    def whole():
        return rng.randint(-(bound := 10 ** rng.randrange(20)), bound)

    day = date(1890, 1, 1) + timedelta(rng.randrange(rng.choice([5000, 60_000, 2_900_000])))
    clock = f"{rng.randrange(24):02}:{rng.randrange(60):02}:59.{rng.randrange(1000):03}"
    return {
        **{"id": key, "full_name": rng.choice(TEXTS), "note": rng.choice([None, *TEXTS])},
        **{"count": whole(), "price": Decimal(whole()).scaleb(-rng.choice([0, 2, 3, 20]))},
        "ratio": rng.choice([0.0, 1.25, 2.375, rng.random() * 10.0 ** rng.randint(-30, 30)]),
        **{"day": str(day), "seen": rng.choice([None, f"{day}T{clock}Z", f"{day}T{clock}45600Z"])},
        **{"paid": rng.random() < 0.5, "plan": Variant("Plan", rng.choice(["Free", "Paid"]))},
        "tags": rng.sample(TEXTS, rng.randrange(3)),
    }


@pytest.mark.parametrize(
    "seed", [*range(4), *(pytest.param(n, marks=pytest.mark.soak) for n in range(4, 100))]
)
@pytest.mark.parametrize(
    ("handler", "options"), [("book", {}), ("text", {}), ("text", {"excel": "de"})], ids=str
)
def test_a_download_is_read_and_imported_as_its_rows(tmp_path, seed, handler, options):
    rng = random.Random(seed)
    shop = shop_with(*(random_row(rng, key) for key in range(40)))
    data = downloaded(shop, handler, options)
    assert shop("read", data) == shop("stored")
    (path := tmp_path / "rows").write_bytes(data)
    copy = Service(PROGRAM)
    assert copy.load(path) == (40, 0, 0), copy.lines
    assert copy("stored") == shop("stored")


@pytest.mark.parametrize("other", ["@bob", " a ", "'007", '"b"'])
def test_a_dump_keeps_its_apostrophes(tmp_path, other):
    program = "cell Shop { memory { notes: Map<Int, String> } on stored() { notes.values } }"
    (path := tmp_path / "notes.csv").write_text(f"id,text\n1,'=1\n2,{other}\n")
    shop = Service(program)
    shop.load(path, trim=False if other == '"b"' else None)  # only the option tells that one
    assert shop("stored") == ["'=1", other.strip('"')]


def test_cells_have_their_types():
    sheet = openpyxl.load_workbook(io.BytesIO(downloaded(shop_with(ROW), "book", {}))).active
    assert (sheet.title, sheet.freeze_panes, sheet["B1"].value) == ("a_b", "A2", "full_name")
    assert [cell.value for cell in sheet[2]] == [
        *(1, "=1+1", "007", "12345678901234567", 1250.5, 1 / 3),
        *(datetime(2027, 1, 8), datetime(2027, 1, 8, 9, 30), True, "pro", '["a"]'),
    ]
    assert "".join(cell.data_type for cell in sheet[2]) == "nsssnnddbss"
    assert sheet["E2"].number_format == "0.00"


def test_a_zone_gives_local_times():
    shop, options = shop_with(ROW), {"timezone": "Asia/Tokyo", "header": [*"abcdefghijk"]}
    for handler in ("book", "text"):
        assert std.from_csv(downloaded(shop, handler, options))[0]["h"] == "2027-01-08 18:30:00"


def test_excel_gets_long_numbers_as_text():
    rows = [{"a": 10**15 + 1, "b": Decimal("0.1234567890123456")}, {"a": 5, "b": Decimal("1.5")}]
    lines = std.to_csv(rows, {"excel": "de"}).splitlines()
    assert lines[1:] == ['"=""1000000000000001""";"=""0,1234567890123456"""', "5;1,5"]


def test_a_workbook_without_rows_has_its_header():
    sheet = openpyxl.load_workbook(io.BytesIO(downloaded(shop_with(), "book", {}))).active
    assert (sheet.max_row, sheet["K1"].value) == (1, "tags")
    assert std.from_csv(downloaded(shop_with(), "listed", [])) == []


def test_text_is_never_cut_short(tmp_path, monkeypatch):
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path))
    with pytest.raises(SomaError, match="at most 32,767 characters, but row 2"):
        downloaded(shop_with(), "listed", [{"a": "x" * 32_768}])
    assert [*tmp_path.iterdir()] == []


@pytest.mark.slow
@pytest.mark.parametrize(
    ("body", "libraries"),
    [
        ("to_csv(rows.values)", []),
        ('from_csv(bytes("a"))', ["openpyxl"]),
        ("rows.values |> filter(r => r.n > 1) |> stream_xlsx()", ["XlsxWriter"]),
    ],
)
def test_only_a_program_that_needs_a_library_depends_on_it(tmp_path, body, libraries):
    source = "cell type Row { n: Int } cell Shop { memory { rows: Map<Int, Row> } on f() { %s } }"
    (tmp_path / "shop.cell").write_text(source % body)
    dist = build_package(tmp_path / "shop.cell", tmp_path / "dist")
    required = (dist / "pyproject.toml").read_text()
    assert [name for name in ("openpyxl", "XlsxWriter") if name in required] == libraries


def converted(path, form):
    """Return the content of a file as LibreOffice saves it in a format."""
    folder = path.parent / "saved"
    profile = f"-env:UserInstallation={(path.parent / 'profile').as_uri()}"
    command = ["soffice", profile, "--headless", "--convert-to", form, "--outdir", folder, path]
    subprocess.run(command, check=True, capture_output=True, timeout=120)
    return Path(folder, f"{path.stem}.{form}").read_bytes()


@pytest.mark.slow
@needs_libreoffice
def test_libreoffice_sees_the_types_and_its_copy_is_read(tmp_path):
    shop = shop_with(ROW | {"ratio": 0.25}, ROW | {"id": 2})
    (path := tmp_path / "rows.xlsx").write_bytes(downloaded(shop, "book", {}))
    document = converted(path, "fods").decode()
    types = re.findall(r'office:value-type="(\w+)"', document)
    expected = [
        "float",
        "string",
        "string",
        "string",
        "float",
        "float",
        "date",
        "date",
        "float",
        "string",
        "string",
    ]
    assert types[11:] == expected * 2
    assert re.findall(r'table:formula="(.*?)"', document) == ["of:=TRUE()"] * 2  # its Booleans
    first, second = shop("read", converted(path, "xlsx"))
    assert (first, second["ratio"]) == (shop("stored")[0], pytest.approx(1 / 3, rel=1e-14))


@pytest.mark.parametrize(
    "string", ["_x0041_x0042_", "_x0001\x01", "<r>a & b</r>", "<r><t>a</t></r>", "\ufffe"]
)
def test_a_string_like_the_markup_of_a_workbook_is_read_back(string):
    data = downloaded(shop_with(), "listed", [{"a": string}])
    assert std.from_csv(data) == [{"a": string}]


@pytest.mark.parametrize("ratio", [1e300, -1.5e300, 1.25e-300])
def test_an_extreme_float_with_a_decimal_comma_is_read_back(ratio):
    shop = shop_with(ROW | {"ratio": ratio})
    assert shop("read", downloaded(shop, "text", {"excel": "de"}))[0]["ratio"] == ratio

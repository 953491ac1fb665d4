"""Files as spreadsheets save them give the same rows as clean ones, in an upload and an import.

LibreOffice 7.4 saved the files in `spreadsheets/` (`soffice --convert-to csv`) from sheets in
German (Windows-1252), American (UTF-8) and Japanese (Shift_JIS) settings.
"""

import csv
import io
import os
import random
import threading
from datetime import date, timedelta
from decimal import Decimal
from pathlib import Path

import pytest

from somart import SomaError
from tests.runtime.imports.import_service import Service

SAVED = Path(__file__).with_name("spreadsheets")
PROGRAM = """
cell type Customer {
    id: Int, name: String, since: Date, seen: DateTime, balance: Decimal, points: Int, active: Bool
}
cell type Sale { id: Int, day: Date?, price: Decimal? [gt(-99999999)], count: Int?, paid: Bool? }
cell type Open [ignore_unknown] { id: Int, city: String?, unit: String [min_length(1)] = "m" }
cell type Part { sku: String [max_length(3)], price: Decimal [gt(0)], city: String? }
cell Shop {
    memory { customers: Map<Int, Customer> [persistent]  sales: Map<Int, Sale> [persistent] }
    on read_customers(file: Bytes) { from_csv(file, Customer, { timezone: "UTC" }) }
    on read_sales(file: Bytes) { from_csv(file, Sale) }
    on stored_customers() { customers.values }
    on stored_sales() { sales.values }
    on read_open(file: String) { from_csv(file, Open) }
    on report(file: Bytes, encoding: String?) { csv_report(file, Part, { encoding }) }
}"""
CUSTOMERS = [
    ("2024-03-14", "2024-03-14T15:30:00.000Z", Decimal("1250.50"), 1200, True),
    ("2024-01-02", "2024-01-02T09:05:00.000Z", Decimal("-0.75"), 7, False),
    ("2023-12-31", "2023-12-31T00:00:00.000Z", Decimal("1234567.89"), 35000, True),
]


@pytest.fixture(params=["from_csv", "import"])
def read(request, tmp_path):
    """Return a function that gives the rows of a file, or raises SomaError for any rejection."""

    def rows_of(data, slot="sales"):
        shop, data = Service(PROGRAM), data.encode() if type(data) is str else data
        if request.param == "from_csv":
            return shop(f"read_{slot}", data)
        (tmp_path / f"{slot}.csv").write_bytes(data)
        if shop.load(tmp_path / f"{slot}.csv", timezone="UTC")[2]:
            raise SomaError("\n".join(shop.lines))
        return sorted(shop(f"stored_{slot}"), key=lambda row: row["id"])

    return rows_of


def sheet(field, cells, separator=","):
    output = io.StringIO()
    rows = [("id", field), *enumerate(cells)]
    csv.writer(output, delimiter=separator).writerows(rows)
    return output.getvalue()


@pytest.mark.parametrize(
    ("name", "names"),
    [
        ("german", ["Jürgen Müller", "Zoë; Köln", "Große Straße"]),
        ("american", ["Jürgen Müller", "Zoë; Köln", "Große Straße"]),
        ("japanese", ["山田太郎", "髙橋さくら", "とうきょう"]),
        ("japanese-short-years", ["山田太郎", "髙橋さくら", "とうきょう"]),
    ],
)
def test_what_libreoffice_saves(read, name, names):
    rows = read((SAVED / f"{name}.csv").read_bytes(), "customers")
    assert [row["name"] for row in rows] == names
    assert [tuple(row.values())[2:] for row in rows] == CUSTOMERS


@pytest.mark.parametrize(
    ("field", "separator", "cells", "values"),
    [
        ("day", ",", "14-Mar-24|March 4, 1999|1.2.2024", "2024-03-14|1999-03-04|2024-02-01"),
        (
            "day",
            ",",
            "2024年3月4日|2024. 3. 5.|3/14/55 12:00 AM",
            "2024-03-04|2024-03-05|1955-03-14",
        ),
        ("day", ",", "03.14.2024|01.02.2024", "2024-03-14|2024-01-02"),
        ("price", ",", "$1,250.50|($3.00)|−4|5-|12,34,567.8", "1250.50|-3.00|-4|-5|1234567.8"),
        ("price", ";", "1.250,50 €|1.250|1,5E+03|１２", "1250.50|1250|1500|12"),
        ("price", ",", "1.250|0.375", "1.250|0.375"),
        ("price", ",", "1.250|12|2375", "1.250|12|2375"),
        ("price", ",", "$1,250|$980", "1250|980"),
        ("price", ",", " $1,250.00 | $(5.00)| $-   | 1,000.5 ", "1250.00|-5.00|0|1000.5"),
        ("price", ";", " 1.250,00 € |-       5,00 € | -   € ", "1250.00|-5.00|0"),
        ("price", ";", "1 250,50 Kč|-3 Kč", "1250.50|-3"),
        ("price", ";", "R$ 12,50|-R$ 3,00", "12.50|-3.00"),
        ("count", ",", "1,200|3,000", "1200|3000"),
        ("count", ";", "1.200|3.000", "1200|3000"),
        ("paid", ",", "VRAI|Nein|Y|0|ИСТИНА", "True|False|True|False|True"),
    ],
)
def test_notations(read, field, separator, cells, values):
    rows = read(sheet(field, cells.split("|"), separator))
    assert "|".join(str(row[field]) for row in rows) == values


@pytest.mark.parametrize(
    ("field", "separator", "cells", "message"),
    [
        ("day", ",", "01/02/2024", "can mean 1 February 2024 or 2 January 2024. Format the column"),
        ("day", ",", "01/02/2024|14/03/2024|03/14/2024", '"01/02/2024" can mean'),
        ("day", ",", "14/03/24|29/02/23", '"14/03/24" can mean'),
        ("day", ",", "14.03.35", "can mean 14 March 1935 or 14 March 2035"),
        ("day", ",", "14/03/2024|15/03/2024|03/16/2024", "not written like the rest"),
        ("day", ",", "45365", "is a number of days"),
        ("day", ",", "14.03.2024 10:00", "expected Date|time of day"),
        ("price", ",", "1,250", "can mean 1250 or 1.25. Format the column"),
        ("price", ",", "1.250|2.375", "can mean 1.25 or 1250"),
        ("price", "\t", "1.250", "can mean 1.25 or 1250"),
        ("price", ",", "$5|€5", "Use one currency"),
        ("price", ",", "1.250 €|12.000 €", "can mean 1.25 or 1250"),
        ("price", ";", "1,659 $", "can mean 1659 or 1.659"),
        ("price", ",", "1.250|(980)", "can mean 1.25 or 1250"),
        ("price", ",", "1.250|980", "can mean 1.25 or 1250"),
        ("count", ",", "1.000|12.000", "can mean 1 or 1000"),
        ("count", ";", "1,250", "can mean"),
        ("count", ",", "2.500|2.000", "can mean"),
    ],
)
def test_a_doubtful_cell_is_rejected(read, field, separator, cells, message):
    with pytest.raises(SomaError, match=message):
        read(sheet(field, cells.split("|"), separator))


def test_a_table_in_a_markdown_block_has_only_its_rows(read):
    clean = sheet("price", ["1.5", "2"], ",")
    assert read(f"```csv\n{clean}```\n") == read(clean)


def test_the_deciding_cell_may_come_last(read):
    rows = [f"{n},01/02/2024,1.250\n" for n in range(1100)]
    first = read("".join(["id,day,price\n", *rows, '1100,02/14/2024,"0,5"\n']))[0]
    assert (first["day"], first["price"]) == ("2024-01-02", 1250)


def test_another_column_may_decide_the_order_of_dates(read):
    content = "id,name,since,seen,balance,points,active\n1,a,4/1/2024,3/14/2024 9:00,1,1,y\n"
    assert read(content, "customers")[0]["since"] == "2024-04-01"
    with pytest.raises(SomaError, match="can mean"):
        read(content.replace("3/14/2024", "14.03.2024"), "customers")


@pytest.mark.parametrize(
    "name", ["£12.50", "1 °C ± 2", "5 µm", "3½", "£5–£10", "“Tea” £5", "‘A’ m³ ¥5 Mon–Fri"]
)
def test_symbols_without_words_are_western(read, name):
    rows = [f"{n},{name},2024-01-01,2024-01-01T00:00:00Z,1,1,1\n" for n in range(20)]
    content = "".join(["id,name,since,seen,balance,points,active\n", *rows])
    assert read(content.encode("cp1252"), "customers")[0]["name"] == name


def test_a_pipe_is_read_twice(tmp_path):
    os.mkfifo(pipe := tmp_path / "sales.csv")
    content = sheet("day", ["01/02/2024", "14/02/2024"])
    threading.Thread(target=pipe.write_text, args=[content], daemon=True).start()
    shop = Service(PROGRAM)
    assert shop.load(pipe, form="csv") == (2, 0, 0)
    assert shop("stored_sales")[0]["day"] == "2024-02-01"


def test_a_renamed_column_is_not_dropped(read):
    with pytest.raises(SomaError, match='"Cost" is unknown, and no column has the name "price"'):
        read("id,day,Cost,count,paid\n1,,5,,\n")
    with pytest.raises(SomaError, match='"column 3" is unknown, and no column has the name'):
        Service(PROGRAM)("read_sales", b"id,day,,count,paid\n1,,5,,\n")
    assert read("id,day,price,count,paid,remark\n1,,5,,,x\n")[0]["price"] == 5
    assert Service(PROGRAM)("read_open", "id,Town,unit\n1,Brno,") == [
        {"id": 1, "city": None, "unit": "m"}
    ]


def test_quotes_around_every_cell_do_not_matter(read):
    assert read('"id","day"\n"1",""\n"",""\n') == read("id,day\n1,\n")


DAYS = ["%Y-%m-%d", "%d.%m.%Y", "%d.%m.%y", "%m/%d/%Y", "%d/%m/%Y", "%m/%d/%y", "%d/%m/%y"]
DAYS += ["%y/%m/%d", "%Y/%m/%d", "%d-%m-%Y", "%d %b %Y", "%d-%b-%y", "%b %d, %Y"]
SIGNS = [("", "."), (",", "."), (" ", "."), ("'", "."), ("", ","), (".", ","), ("\xa0", ",")]
TRUTHS = [("false", "true"), ("FALSCH", "WAHR"), ("no", "yes"), ("0", "1")]


def random_sheet(rng):
    """Return some rows, and a file that has them in random notations."""
    pattern, truth, separator = rng.choice(DAYS), rng.choice(TRUTHS), rng.choice(",;\t")
    group, sign = rng.choice(SIGNS)
    places = rng.randrange(4)
    to_signs = str.maketrans({",": group, ".": sign})
    rows, lines = [], rng.choice([[], [["Sales"], []], [["Exported", "today"]]])
    lines.append(["ID", "Day", "Price", "Count", "Paid"])
    for n in range(rng.randint(1, 4)):
        day = date(1950, 1, 1) + timedelta(rng.randrange(80 * 365))
        price = Decimal(rng.randint(-(10 ** rng.randint(1, 7)), 10**5)).scaleb(-places)
        count, paid = rng.choice([rng.randrange(9999), 2000]), rng.random() < 0.5
        rows.append({"id": n, "day": str(day), "price": price, "count": count, "paid": paid})
        amounts = (f"{amount:,}".translate(to_signs) for amount in (price, count))
        lines += [[n, f"{day:{pattern}}", *amounts, truth[paid]], *[[]] * rng.randrange(2)]
    output = io.StringIO()
    csv.writer(output, delimiter=separator).writerows([*line, ""] for line in lines)
    return rows, output.getvalue()


def test_rows_are_read_back_or_rejected_as_ambiguous(read, request):
    seeds, ambiguous = 600 if "from_csv" in request.node.name else 100, 0
    for seed in range(seeds):
        rows, content = random_sheet(random.Random(seed))
        try:
            outcome = read(content)
        except SomaError as error:
            outcome = str(error)
        if type(outcome) is str:
            assert "can mean" in outcome, content
            assert "expected" not in outcome, content
            ambiguous += 1
        else:
            assert outcome == rows, content
    assert 0 < ambiguous < seeds / 3


def test_a_report_has_the_rows_that_a_spreadsheet_shows():
    content = 'sep=;\nParts\n\nSKU;Price;City\na;1,50;"two\nlines"\n\nlong;0;\nb;;\nc;x;\nd;1;;9\n'
    report = Service(PROGRAM)("report", content.encode(), None)
    assert [(row["row"], row["errors"]) for row in report["rows"]] == [
        (4, []),
        (6, ["SKU: Enter at most 3 characters.", "Price: Enter more than 0."]),
        (7, ["Price: This field is required."]),
        (8, ["Price: Enter a number."]),
        (9, ["This row has more cells than there are columns."]),
    ]
    assert [row["value"] for row in report["rows"][:2]] == [
        {"sku": "a", "price": Decimal("1.50"), "city": "two\nlines"},
        None,
    ]
    assert (report["encoding"], report["error"]) == ("UTF-8", None)


def test_a_report_names_its_encoding_and_an_unreadable_file():
    shop, data = Service(PROGRAM), "sku,price,city\na,1,Jiří Dvořák\n".encode("cp1250")
    assert shop("report", data, None)["encoding"] == "Windows-1250"
    assert shop("report", data, "latin1")["rows"][0]["value"]["city"] == "Jiøí Dvoøák"
    assert shop("report", data, "")["encoding"] == "Windows-1250"
    assert shop("report", data, "czech")["error"] == '"czech" is no encoding.'
    report = shop("report", b"sku,cost\na,1\n", None)
    assert report["rows"] == []
    assert 'line 1: no column has the name "price"' in report["error"]

"""Rows and encodings that would have to be guessed are rejected, until an option decides."""

import pytest

from somart import SomaError, std
from tests.runtime.imports.import_service import Service

from .workbook_files import PROGRAM, reader

HEADER = "ID,Postcode,Joined,Fee\n"
ROWS = "1,A,2027-01-08,10.50\n2,B,2027-01-09,20\n"


@pytest.fixture(params=["from_csv", "import"])
def read(request, tmp_path):
    return reader(request.param, tmp_path, "csv")


def test_a_full_row_is_no_title(read):
    sorted_sheet = f"7,C,2027-01-01,5\n{HEADER}{ROWS}"
    with pytest.raises(SomaError, match=r"line 1: this row is too full.*`skip` to 1"):
        read(sorted_sheet)
    assert read(sorted_sheet, skip=1) == read(f"Members\nAs of,May\n{HEADER}{ROWS}")


def test_a_row_with_the_gaps_of_the_others_is_no_title(read):
    with pytest.raises(SomaError, match="too full"):
        read(f"7,,2027-01-01,5\n{HEADER}1,,2027-01-08,10\n")


def test_a_repeated_header(read):
    joined = f"{HEADER}{ROWS}\ufeff{HEADER.lower()}7,C,2027-01-01,5\n"
    with pytest.raises(SomaError, match=r"line 4: the header is repeated.*skip"):
        read(joined)
    assert [row["id"] for row in read(joined, repeated_header="skip")] == [1, 2, 7]
    assert std.from_csv("a,b\na,b\n", {"repeated_header": "keep"}) == [{"a": "a", "b": "b"}]


def test_a_row_of_totals(read):
    content = f"{HEADER}{ROWS},Total,,30.50\n"
    with pytest.raises(SomaError, match=r"line 4: the last row has the totals.*skip"):
        read(content)
    assert read(content, totals="skip") == read(HEADER + ROWS, totals="skip")
    assert len(std.from_csv(content, {"totals": "keep"})) == 3


@pytest.mark.parametrize(
    ("rows", "is_totals"),
    [
        ("Ann;25|Bob;12|Summe;37", True),
        ("Ann;25|Total:;25", True),
        ("Ann;25|Bob;12|;37", True),
        ("Ann;1.200,50 €|Bob;-0,25 €|All members;1.200,25 €", True),
        ("a;1|b;2|c;3|d;4|All;10", True),
        ("a;0,33|b;0,33|c;0,33|Total;1,00", True),
        ("Ann;10|Bob;20|Cleo;30", False),
        ("Ann;125|Bob;125", False),
        ("Ann;0|Bob;0|Total;0", False),
        ("Esso;25|Shell;12|Total;40", False),
        ("1;a|2;b|3;", False),
        ("1;Esso|2;Shell|3;Total", False),
    ],
)
def test_totals_are_told_from_chance(rows, is_totals):
    content = "a;b\n" + rows.replace("|", "\n")
    if is_totals:
        with pytest.raises(SomaError, match="totals of the others"):
            std.from_csv(content)
    kept = std.from_csv(content, {"totals": "skip"} if is_totals else {})
    assert len(kept) == rows.count("|") + (not is_totals)


def test_a_file_that_is_cut_off(read):
    with pytest.raises(SomaError, match=r"line 4: .*may be cut off"):
        read(f"{HEADER}{ROWS}7,C")
    assert len(read(HEADER + ROWS.rstrip())) == 2
    assert std.from_csv("a,b\n1\n") == [{"a": 1, "b": ""}]


def test_a_report_has_a_doubtful_row_as_an_error():
    report = Service(PROGRAM)("report", f"{HEADER}{ROWS},Total,,30.50\n".encode(), {})
    errors = [row["errors"] for row in report["rows"]]
    assert errors == [[], [], ["This row has the totals of the others. Delete it."]]


def test_plausible_code_pages_are_named(read):
    data = f"{HEADER}1,Perić,2027-01-08,1\n".encode("cp1250")
    with pytest.raises(SomaError, match=r'Windows-1250 \("Perić"\).*encoding'):
        read(data)
    offered = Service(PROGRAM)("report", data, {})["encodings"]
    [name] = (choice["name"] for choice in offered if choice["word"] == "Perić")
    assert read(data, encoding=name)[0]["postcode"] == "Perić"


@pytest.mark.parametrize(
    "name",
    [
        "Jürgen Weiß, Köln „Süd“ 5 €",
        "Hélène Côté à Nîmes, l’août d’un cœur « sûr »",
        "Thérèse",
        "Öztürk, José Muñoz, Søren, João, Niccolò",
        "Müller " * 20 + "Šimon",
    ],
    ids=lambda name: ascii(name[:6]),
)
def test_an_ordinary_western_file_needs_no_option(name):
    assert std.from_csv(f"id;name\n1;{name}\n".encode("cp1252"))[0]["name"] == name


@pytest.mark.parametrize("rows", [1, 3, 10])
@pytest.mark.parametrize(
    ("codec", "name"),
    [("cp1254", "Ayşe Yılmaz"), ("cp1250", "Mădălina"), ("cp1250", "Győr"), ("cp850", "Käse")],
)
def test_another_code_page_is_read_right_or_offered(codec, name, rows):
    data = (HEADER + f"1,{name},2027-01-08,0\n" * rows).encode(codec)
    report = Service(PROGRAM)("report", data, {})
    words = [choice["word"] for choice in report["encodings"]]
    assert name.split()[0] in words or report["rows"][0]["value"]["postcode"] == name

"""Rows and encodings that would have to be guessed are rejected, until an option decides."""

import io

import pytest
import xlsxwriter

from somart import SomaError, std
from somart.workbook_writer.entry import Workbook
from tests.runtime.imports.import_service import Service

from .workbook_files import PROGRAM, reader, workbook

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
    with pytest.raises(SomaError, match=r"line 4: this row has the totals.*skip"):
        read(content)
    assert read(content, totals="skip") == read(HEADER + ROWS, totals="skip")
    assert len(std.from_csv(content, {"totals": "keep"})) == 3


def table(rows):
    return ";".join("abc"[: rows.partition("|")[0].count(";") + 1]) + "\n" + rows.replace("|", "\n")


@pytest.mark.parametrize(
    "rows",
    [
        "Ann;25|Bob;12|*Summe;37",
        "Dupont;151,67;21|Martin;140;20|*Total général;291,67;41",
        "a;x;25|*Total:;;25",
        "a;25|b;12|c;100|*;137",
        "Ann;1.200,50 €|Bob;-0,25 €|*Grand total;1.200,25 €",
        "a;0,33|b;0,33|c;0,33|*Total;1,00",
        "a;x;10,00|b;y;20,00|*Nettosumme;;30,00",
        "*Total;37|Ann;25|Bob;12",
        "a;x;1|b;x;2|*x Total;;3|c;y;4|d;y;1|*y Total;;5|*Total;;8",
        "1;a;10|2;b;25|*3;Total;35",
        "Ann;Mon;8:00|Bob;Mon;7:30|*Total;;15:30",
        "Ann;8:00|Bob;17:30|Cleo;0:45|*;26:15",
        "a;25;EUR|b;12;EUR|c;100;EUR|*;137;EUR",
        "a;25;h|b;12;h|*Total;37;h",
    ],
)
def test_a_certain_total_is_rejected_or_skipped(rows):
    content = table(rows).replace("*", "")
    with pytest.raises(SomaError, match="totals of others"):
        std.from_csv(content)
    data = "|".join(row for row in rows.split("|") if row[0] != "*")
    assert std.from_csv(content, {"totals": "skip"}) == std.from_csv(table(data))


@pytest.mark.parametrize(
    ("rows", "line"),
    [
        ("Ann;25|Bob;12|;37", 4),
        ("Ann;25|Total;25", 3),
        ("Ann;0|Bob;0|Total;0", 4),
        ("a;20;490,00|b;3;54,00|Nettobetrag;;544,00|MwSt 19 %;;103,36|Rechnungsbetrag;;647,36", 5),
        ("a;20;490,00|b;3;54,00|Montant HT;;544,00|TVA 20 %;;108,80|Net à payer;;652,80", 5),
        ("a;20;490,00|b;3;54,00|Net amount;;544,00|VAT;;108,80|Amount due;;652,80", 5),
        ("Esso;25|Shell;12|Total;40", 4),
        ("08.01.2027;Lidl;-12,50|09.01.2027;EDF;-80,00|31.01.2027;TOTAL;-92,50", 4),
        ("Fruit total;;3|a;x;1|b;x;2|Tea total;;7|c;y;4|d;y;3", 5),
        ("Fruit total;3|a;1|b;2|Tea total;7|c;4|d;3", 2),
        ("a;25;€|b;12;€|Hours total;37;€", 4),
        ("a;1;10|b;2;20|Total incl. VAT;;35,70", 4),
        ("EU;FR;10|EU;IT;20|EU;Total;30", 4),
        ("Elmex;A1;5|Colgate Total;;5|Oral-B;A2;7", 3),
        ("a;1|b;2|c;3|d;4|All;10", 6),
        ("a;x;1|b;y;2|Total;;9", 4),
        ("A1;Tea;1|A2;Ink;2|A3;Soma;3", 4),
        ("a;x;1,50|b;y;2,75|Summe;;4,25|MwSt;;0,81", 5),
        ("a;10|b;20|Subtotal;30|VAT;6|Total;36", 5),
    ],
)
def test_a_possible_total_or_footer_is_never_skipped(rows, line):
    with pytest.raises(SomaError, match=f'line {line}: this row may be.*totals: "keep"'):
        std.from_csv(table(rows), {"totals": "skip"})


@pytest.mark.parametrize("options", [{}, {"totals": "skip"}])
@pytest.mark.parametrize(
    "rows",
    [
        "Ann;10|Bob;20|Cleo;30",
        "S;125|M;250|L;375",
        "A;19,99|B;19,99|C;39,98",
        "Ann;125|Bob;125",
        "Rolls;4,50;7|Som Tam;6,90;7|Soup;5;7",
        "08.01.2027;Lidl;-12,50|10.01.2027;TOTAL;-61,20",
        "A1;Tea;1,50|A2;Ink;2,50|A3;Soma;9,90",
        "A;Colgate;2|B;Elmex;3|C;Colgate Total;5",
        "1;a|2;b|3;",
        "Ann;8:00|Bob;9:00|Cleo;17:00",
        "a;25;EUR|b;12;EUR|c;37;EUR",
        "1;Esso|2;Shell|3;Total",
    ],
)
def test_data_that_resembles_a_total_is_kept(rows, options):
    assert len(std.from_csv(table(rows), options)) == rows.count("|") + 1


@pytest.mark.parametrize(
    ("cell", "formula", "is_total"),
    [
        ("B4", "SUBTOTAL(109,B2:B3)", True),
        ("B4", "ROUND(SUM($B$2:B3),2)", True),
        ("B4", "SUBTOTAL(109,Prices[b])", True),
        ("B4", "SUMPRODUCT(B2:B3,C2:C3)", True),
        ("B4", "SUMPRODUCT(C$2:C4*D$2:D4)", False),
        ("B4", "SUM(C2:C3)", False),
        ("B4", "SUM(B2:B3)+C4", False),
        ("C4", "SUM(C2:C3)", False),
    ],
)
def test_a_formula_over_its_own_column_is_a_total(cell, formula, is_total):
    with xlsxwriter.Workbook(file := io.BytesIO(), {"in_memory": True}) as book:
        sheet = book.add_worksheet()
        for at, row in enumerate([("a", "b", "", "d"), ("x", 1), ("y", 2), ("z", 9)]):
            sheet.write_row(at, 0, row)
        sheet.write_formula(cell, formula, None, 9)
    assert len(std.from_csv(file.getvalue(), {"totals": "skip"})) == (2 if is_total else 3)


def test_all_rows_of_an_unedited_download_are_data():
    rows = [["x", 1], ["y", 2], ["Total", 3], ["a", "b"]]
    with Workbook(file := io.BytesIO()) as book:
        book.add_sheet("Prices", ["a", "b"]).append(rows)
        book.finish()
    assert [[*row.values()] for row in std.from_csv(file.getvalue())] == rows
    with pytest.raises(SomaError, match="totals of others"):
        std.from_csv(workbook(["a", "b"], *rows))


def test_skipped_rows_are_reported(tmp_path):
    content = f"{HEADER}{ROWS}{HEADER},Total,,30.50\n"
    shop, options = Service(PROGRAM), {"totals": "skip", "repeated_header": "skip"}
    assert shop("report", content.encode(), options)["skipped"] == [4, 5]
    (path := tmp_path / "members.csv").write_text(content)
    shop.load(path, csv=options)
    assert "repeated header: members.csv line 4, 5" in "\n".join(shop.lines)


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
        "Rohr Ø 12 mm, Dübel ø8",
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

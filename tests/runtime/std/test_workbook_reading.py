"""An upload and an import read the stored values of a workbook, or say why they cannot."""

import io
import zipfile
from datetime import date, datetime, time, timedelta
from decimal import Decimal

import pytest
import xlsxwriter
from openpyxl.utils.datetime import CALENDAR_MAC_1904

from somart import SomaError, std
from somart.core.base import limits
from tests.runtime.imports.import_service import Service

from .workbook_files import HEADER, PROGRAM, reader, rewritten, workbook

SHEET = "xl/worksheets/sheet1.xml"
ANN = [1, "01067", date(2027, 1, 8), 19.9]
MEMBER = {"id": 1, "postcode": "01067", "joined": "2027-01-08", "fee": Decimal("19.90")}


@pytest.fixture(params=["from_csv", "import"])
def read(request, tmp_path):
    return reader(request.param, tmp_path, "xlsx")


def formatted(**codes):
    def change(sheet):
        for cell, code in codes.items():
            sheet[cell].number_format = code

    return change


def replaced(data, old, new):
    return rewritten(data, SHEET, lambda xml: [xml.replace(old, new)])


def with_second_sheet(state):
    def change(sheet):
        other = sheet.parent.create_sheet("Former")
        other.sheet_state = state
        other.append(HEADER)
        other.append([2, *ANN[1:]])
        sheet.parent.create_sheet("Empty")["C5"].number_format = "0.00"

    return workbook(HEADER, ANN, change=change)


SAME_MEMBER = {
    "plain": lambda: workbook(HEADER, ANN),
    "titles": lambda: workbook(["Members"], [], ["As of", date(2027, 1, 9)], HEADER, [], ANN),
    "indented": lambda: workbook([None, *HEADER], [None, *ANN]),
    "text": lambda: workbook(HEADER, ["1", " 01067 ", "08.01.2027", "19,90 €"]),
    "1904": lambda: workbook(
        HEADER, ANN, change=lambda sheet: setattr(sheet.parent, "epoch", CALENDAR_MAC_1904)
    ),
    "formats": lambda: workbook(
        HEADER,
        [1, 1067, *ANN[2:]],
        change=formatted(A2="0000", B2="00000", C2="mmm yy", D2='#,##0 "d"'),
    ),
    "binary digits": lambda: replaced(workbook(HEADER, ANN), b">19.9<", b">19.900000000000006<"),
    "formula": lambda: replaced(workbook(HEADER, ANN), b"<v>19.9<", b"<f>199/10</f><v>19.9<"),
    "unread error": lambda: workbook([*HEADER, "Note"], [*ANN, "#N/A"]),
    "far format": lambda: workbook(HEADER, ANN, change=formatted(XFD1048576="0.00")),
    "hidden sheet": lambda: with_second_sheet("hidden"),
}


@pytest.mark.parametrize("form", SAME_MEMBER)
def test_stored_values_count(read, form):
    assert read(SAME_MEMBER[form]()) == [MEMBER]


def test_options_for_text_leave_stored_values_alone(read):
    options = {"decimal": ",", "date_format": "%Y-%d-%m"}
    assert read(workbook(HEADER, ANN), **options) == [MEMBER]


def test_a_stored_number_does_not_decide_the_notation_of_text(read):
    with pytest.raises(SomaError, match=r'"1\.250" can mean'):
        read(workbook(HEADER, ANN, [7, *ANN[1:3], "1.250"]))


def test_cells_without_a_row_type():
    cells = [7, 1.5, "7", True, datetime(2027, 1, 8, 9, 30), time(9, 30), timedelta(hours=36), 67]
    data = workbook([*"abcdefghi"], [*cells, "'=a_x000D_b"], change=formatted(H2="00000"))
    values = [7, 1.5, "7", True, "2027-01-08 09:30:00", "09:30:00", "36:00:00", "00067", "'=a\rb"]
    assert repr([*std.from_csv(data)[0].values()]) == repr(values)
    assert std.from_csv(data, {"strings": ["a"]})[0]["a"] == "7"
    with pytest.raises(SomaError, match='line 2: column "a": This cell has an error: #REF!'):
        std.from_csv(workbook(["a"], ["#REF!"]))


@pytest.mark.parametrize(
    ("code", "shown"),
    [
        *((code, "01067") for code in (r"\D\-00000", "0####", r"00\.000", '"0"0', '0#" "##" "#')),
        ('"0049 "General', "00491067"),
        (r"[<=99999]00000;00000\-0000", "01067"),
        (r"[<=999]000;000\-000", "001067"),
        *((code, "1067") for code in ("#,##0.00", "0.00000", "[$-0407]0", '0" 000"', "0;00000")),
    ],
)
def test_a_string_has_the_leading_zeros_of_its_format(read, code, shown):
    data = workbook(HEADER, [1067, 1067, *ANN[2:]], change=formatted(A2=code, B2=code))
    assert read(data) == [MEMBER | {"id": 1067, "postcode": shown}]


def test_a_clock_beyond_midnight_has_no_date():
    data = workbook(["a", "b"], [1, 1.25], change=formatted(A2="h:mm", B2="h:mm"))
    assert std.from_csv(data) == [{"a": "24:00:00", "b": "30:00:00"}]


def test_each_column_of_a_cell_over_several_rows_is_an_error():
    rows = [["Note", *HEADER[1:], "ID"], ["a", *ANN[1:], 1], ["b", *ANN[1:], 7]]
    data = workbook(*rows, change=lambda sheet: sheet.merge_cells("A2:B3"))
    report = Service(PROGRAM)("report", data, {})
    assert ["is merged" in row["errors"][0] for row in report["rows"]] == [True, True]


def uncalculated():
    """Return a workbook from a library that writes 0 as the result of each formula."""
    with xlsxwriter.Workbook(file := io.BytesIO(), {"in_memory": True}) as book:
        sheet = book.add_worksheet()
        sheet.write_row(0, 0, HEADER)
        sheet.write_row(1, 0, [1, "01067", "2027-01-08", "=199/10"])
    return file.getvalue()


def archive(name):
    with zipfile.ZipFile(file := io.BytesIO(), "w") as zipped:
        zipped.writestr(name, "")
    return file.getvalue()


def merged(sheet):
    sheet.merge_cells("B2:B3")


COMPOUND_FILE = b"\xd0\xcf\x11\xe0\xa1\xb1\x1a\xe1" + bytes(600)
REJECTED = {
    "This formula has no result": lambda: workbook(HEADER, [*ANN[:3], "=199/10"]),
    "formula has no result": uncalculated,
    "This cell has an error: #DIV/0!": lambda: workbook(HEADER, [1, "#DIV/0!", *ANN[2:]]),
    "merged with the one above": lambda: workbook(HEADER, ANN, [7, *ANN[1:]], change=merged),
    "keeps only 15 digits": lambda: workbook(HEADER, [1, 4111111111111111, *ANN[2:]]),
    "is a number of days": lambda: workbook(HEADER, [*ANN[:2], 46395, 1]),
    "expected (a )?Date": lambda: workbook(HEADER, [*ANN[:2], time(9), 1]),
    "expected Int": lambda: workbook(HEADER, [date(2027, 1, 8), *ANN[1:]]),
    'Several sheets have data.*"Sheet", "Former" .see': lambda: with_second_sheet("visible"),
    "has a password": lambda: COMPOUND_FILE + "EncryptedPackage".encode("utf-16-le"),
    r"cannot be read: \.xls": lambda: COMPOUND_FILE,
    r"cannot be read: \.ods": lambda: archive("mimetype"),
    r"cannot be read: \.zip": lambda: archive("members.csv"),
    "damaged or incomplete": lambda: workbook(HEADER, ANN)[:-100],
    "is damaged": lambda: replaced(workbook(HEADER, ANN), b"</worksheet>", b""),
    "workbook is damaged": lambda: replaced(
        workbook(HEADER, ANN), b"<worksheet", b'<!DOCTYPE a [<!ENTITY b "c">]><worksheet'
    ),
    "too large.* in A1:XFD1048576": lambda: workbook(
        HEADER, ANN, change=lambda sheet: sheet.cell(1048576, 16384, 1)
    ),
    "is empty": workbook,
}


@pytest.mark.parametrize("message", REJECTED)
def test_a_rejection_names_its_cause(read, message):
    with pytest.raises(SomaError, match=message):
        read(REJECTED[message]())


@pytest.mark.parametrize(
    ("limit", "most", "message"),
    [("WORKBOOK_BYTES", 5000, "when unpacked"), ("WORKBOOK_CELLS", 2, "more than 2 cells")],
)
def test_limits(read, monkeypatch, limit, most, message):
    monkeypatch.setattr(limits, limit, most)
    with pytest.raises(SomaError, match=message):
        read(workbook(HEADER, ANN))


def test_one_row_cannot_fill_the_memory():
    data = replaced(workbook(HEADER), b"</row>", b"<c>%s</c></row>" % (b" " * 3_000_000))
    with pytest.raises(SomaError, match="more than 2 MiB in one row"):
        std.from_csv(data)


def test_a_sheet_is_chosen_by_its_name(read, tmp_path):
    data = with_second_sheet("visible")
    assert read(data, sheet="Former") == [MEMBER | {"id": 2}]
    with pytest.raises(SomaError, match=r'No sheet has this name.*"Sheet", "Former"'):
        read(data, sheet="Latter")
    (tmp_path / "a.xlsx").write_bytes(data)
    assert std.read_csv(str(tmp_path / "a.xlsx"), {"sheet": "Sheet"})[0]["Fee"] == 19.9


def test_a_report_offers_the_sheets_and_numbers_the_rows():
    shop = Service(PROGRAM)
    report = shop("report", with_second_sheet("visible"), {"sheet": ""})
    assert (report["rows"], report["sheets"]) == ([], ["Sheet", "Former"])
    report = shop("report", workbook(["Members"], [], HEADER, ANN, [7, "x", "=A1", 0.125]), {})
    assert [(row["row"], len(row["errors"])) for row in report["rows"]] == [(4, 0), (5, 2)]
    assert report["rows"][1]["errors"][0].startswith("Joined: This formula has no result")

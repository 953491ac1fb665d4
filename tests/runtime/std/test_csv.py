"""Reading and writing CSV as spreadsheets and banks use it."""

from base64 import b64encode
from decimal import Decimal
from itertools import combinations
from pathlib import Path
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from somart import SomaError, std
from somart.core.std.csv.file_rows import decode_csv

ROWS = [{"name": "Müller, A.", "zip": "01234", "n": 5}, {"name": "two\nlines", "zip": "", "n": 1.5}]


@pytest.mark.parametrize(
    "data",
    [
        b'name;zip;n\r\n"M\xfcller, A.";01234;5\r\n"two\nlines";;1.5\r\n',  # Excel in Europe
        'name\tzip\tn\r\nMüller, A.\t01234\t5\r\n"two\nlines"\t\t1.5'.encode("utf-16"),
        'sep=|\nname|zip|n\n"Müller, A."|01234|5\n"two\nlines"||1.5\n'.encode("utf-8-sig"),
        'name,zip,n\n"Müller, A.",01234,5\n"two\nlines",,1.5\n'.encode(),
    ],
)
def test_separators_and_encodings_are_found(tmp_path: Path, data: bytes) -> None:
    (tmp_path / "rows.csv").write_bytes(data)
    assert std.read_csv(str(tmp_path / "rows.csv")) == ROWS
    assert std.from_csv({"name": "f", "base64": b64encode(data).decode()}) == ROWS


def test_separators_in_quotes_do_not_count() -> None:
    assert std.from_csv('"a;b;c",d\n1,2') == [{"a;b;c": 1, "d": 2}]
    assert std.from_csv("a;b\n1,5;2") == [{"a": "1,5", "b": 2}]
    assert std.from_csv("a;b,c\n1;2,3", ";") == [{"a": 1, "b,c": "2,3"}]
    assert std.from_csv({"text": "a\n1", "name": "f"}) == [{"a": 1}]
    assert std.from_csv("") == []


def test_binary_input_is_an_error(tmp_path: Path) -> None:
    (tmp_path / "book.pdf").write_bytes(b"%PDF\x00\x00")
    assert std.read_csv(str(tmp_path / "book.pdf")) == {
        "error": "stream did not contain valid UTF-8",
        "line": 1,
        "reason": "the file is not text; save a spreadsheet as .xlsx or CSV",
    }
    with pytest.raises(SomaError, match="not text"):
        std.from_csv({"base64": b64encode(b"PK\0").decode()})
    with pytest.raises(SomaError, match="takes a String"):
        std.from_csv(5)
    with pytest.raises(SomaError, match="separated by"):
        std.to_csv([], "::")


def test_equal_values_keep_their_own_spellings() -> None:
    values = [1, True, 1.0, Decimal("1.50"), Decimal("1.5"), "1", None]
    for column in combinations(values, 2):
        alone = [std.to_csv([{"a": value}]).removeprefix("a\n") for value in column]
        assert std.to_csv([{"a": value} for value in column]) == "".join(["a\n", *alone])


def test_all_columns_are_written() -> None:
    assert std.to_csv([{"a": 1}, {"b": "x;y", "a": 2}]) == "a,b\n1,\n2,x;y\n"
    assert std.to_csv([{"a": 1}, {"b": "x;y", "a": 2}], ";") == 'a;b\n1;\n2;"x;y"\n'


@pytest.mark.parametrize(
    ("value", "cell"),
    [
        ("=1+1", "'=1+1"),
        ("@SUM(A1)", "'@SUM(A1)"),
        ("+cmd|' /C calc'!A0", '''"'+cmd|' /C calc'!A0"'''),
        ("-2+3", "'-2+3"),
        ("+41-44-123", "'+41-44-123"),
        ("'=x", "''=x"),
        ("+41 44 123", "+41 44 123"),
        ("-1,50", '"-1,50"'),
        ("-", "-"),
        (-5, "-5"),
        ("a=b", "a=b"),
        ("'tis", "'tis"),
    ],
)
def test_formulas_are_escaped(value: Any, cell: str) -> None:
    written = std.to_csv([{"a": value}])
    assert written == f"a\n{cell}\n"
    assert std.from_csv(written, ",") == [{"a": value}]


words = st.text("ab=+-@'; ,|\"1\n", max_size=6).map(lambda text: f"{text}x")


@pytest.mark.slow
@given(st.lists(st.tuples(words, words), min_size=1, max_size=5), st.sampled_from(",;\t|"))
@settings(deadline=None)
def test_csv_round_trips(cells: list[tuple[str, str]], separator: str) -> None:
    rows = [{"a": one, "=b;": other} for one, other in cells]
    written = std.to_csv(rows, separator)
    assert std.from_csv(written, separator) == rows
    assert std.from_csv(written) == rows


def test_a_byte_order_mark_is_stripped() -> None:
    assert decode_csv("\ufeffa".encode()) == ("a", "UTF-8")


@pytest.mark.parametrize(
    ("content", "message"),
    [
        ("item,price\ntea,1,50", 'line 2: 3 fields, but line 1 names 2, so "50" would be lost'),
        ('a,b\r\n"x\r\ny",1\r\n2,3,4', "line 4: 3 fields"),
        ('id,name\n1,Ann\n2,"Big Joe\n3,Bob\n4,Eve', "line 3: the quote that opens field 2"),
        ('id,name\n2,"Big Joe\n3,"Bob"\n', "line 2: the quote that opens field 2"),
        ("name,phone,phone\nAnn,1,2", 'line 1: 2 columns have the name "phone"'),
        ("a,b,,\n1,2,3,4", "column 4 has data but no name"),
        ("Statement\ndate;amount\n2030;5", "title rows"),
        ("Statement, May\ndate;amount\n2030;1,50", "title rows"),
        ("," * 10_000 + "a\n" + "1\n" * 600, "fields are missing"),
        ("n\nZoë\n".encode() + b"Zo\xeb", "line 3: byte 0xEB is not valid UTF-8"),
        ("n\nZoë\n".encode() * 9 + b"Zo\xeb", "name the encoding"),
    ],
    ids=lambda v: ascii(v[:20]),
)
def test_data_that_would_be_lost_is_an_error(content, message):
    with pytest.raises(SomaError, match=message) as raised:
        std.from_csv(content)
    assert raised.value.status == 422


@pytest.mark.parametrize("plain_rows", [0, 20_000])
@pytest.mark.parametrize(
    ("codec", "name"),
    [
        ("cp1250", "Jiří Dvořák"),
        ("cp1250", "Wałęsa Michał Białystok"),
        ("cp1251", "Москва"),
        ("cp1252", "François Muñoz"),
        ("cp1254", "Ayşe Yılmaz"),
        ("cp1257", "Jānis Bērziņš"),
        ("cp932", "とうきょう"),
        ("mac-roman", "Jürgen Müller aus Köln"),
    ],
)
def test_a_code_page_is_recognized(codec, name, plain_rows):
    content = "id,name\r\n" + "1,John Smith\r\n" * plain_rows + f"2,{name}\r\n"
    assert std.from_csv(content.encode(codec))[-1] == {"id": 2, "name": name}


@pytest.mark.parametrize(
    ("content", "rows"),
    [
        ("Artikel;Preis, netto\nTee;1,50", [{"Artikel": "Tee", "Preis, netto": "1,50"}]),
        ('"Preis\n(EUR)";Artikel\n2;Tee', [{"Preis\n(EUR)": 2, "Artikel": "Tee"}]),
        ("a;b\r1,5;2,5\r", [{"a": "1,5", "b": "2,5"}]),
        ("a,b\nx|y,1\nx|z,2", [{"a": "x|y", "b": 1}, {"a": "x|z", "b": 2}]),
        ("note\na;b\nc", [{"note": "a;b"}, {"note": "c"}]),
        ('a, b\n " x " , 5" disk ,', [{"a": " x ", "b": '5" disk'}]),
        ("a;b;\n1;2;", [{"a": 1, "b": 2}]),
        ("Statement;\ndate;amount\n2030;5", [{"date": 2030, "amount": 5}]),
        ("Statement\n\ndate;amount\n2030;5", [{"date": 2030, "amount": 5}]),
        ('a,b\n"x,""y"" " ,"\n"', [{"a": 'x,"y" ', "b": "\n"}]),
        ("a\n" + "x" * 200_000, [{"a": "x" * 200_000}]),
        (",a,b\n0,1,2", [{"": 0, "a": 1, "b": 2}]),
        ('a\tb\n\t"x"', [{"a": "", "b": "x"}]),
    ],
    ids=lambda v: ascii(v)[:30],
)
def test_fields_are_split_correctly(content, rows):
    assert std.from_csv(content) == rows


@pytest.mark.parametrize(
    ("cells", "options", "values"),
    [
        ("1.1|1.10|2.0", {}, [1.1, "1.10", 2.0]),
        ("1.50|19.95|100", {}, [1.5, 19.95, 100]),
        ("12.345678901234567891|1e+999|-0", {}, ["12.345678901234567891", "1e+999", "-0"]),
        ("1.1|1.10|1,250.00", {"decimal": "."}, [1.1, 1.1, 1250.0]),
        ("12,50|1.250,5|-7|1.25|0123", {"decimal": ","}, [12.5, 1250.5, -7, "1.25", "0123"]),
        ("1|2.5", {"strings": ["n"]}, ["1", "2.5"]),
    ],
)
def test_numeric_cell_detection(cells, options, values):
    content = "n\n" + cells.replace("|", "\n")
    assert repr([row["n"] for row in std.from_csv(content, {"separator": ";", **options})]) == repr(
        values
    )


def test_encoding_and_title_rows_can_be_named(tmp_path):
    data = "Выписка\n\nгород;n\nМосква;1,5\n".encode("cp1251")
    (tmp_path / "a.csv").write_bytes(data)
    options = {"encoding": "windows-1251", "skip": 1, "decimal": ","}
    assert std.from_csv(data, options) == [{"город": "Москва", "n": 1.5}]
    assert std.read_csv(str(tmp_path / "a.csv"), options) == [{"город": "Москва", "n": 1.5}]
    assert std.read_file(str(tmp_path / "a.csv"), "cp1251").startswith("Выписка")


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ({"seperator": ";"}, "unknown option"),
        ({"encoding": "klingon"}, "encoding is a name"),
        ({"decimal": ";"}, "decimal is"),
        ({"skip": 5}, "ends within the 5 to skip"),
    ],
)
def test_bad_options_are_errors(options, message):
    with pytest.raises(SomaError, match=message):
        std.from_csv("a\n1", options)


def test_rows_without_content_survive_a_round_trip():
    for rows in ([{"a": ""}, {"a": "x;y"}, {"a": "x;z"}], [{"a": "", "b": ""}]):
        assert std.from_csv(std.to_csv(rows)) == rows


def test_only_maps_are_written():
    with pytest.raises(SomaError, match=r"to_csv: row 2 is not a Map: \[1\]"):
        std.to_csv([{"a": 1}, [1]])

"""CSV from spreadsheets and banks, and for them."""

from __future__ import annotations

from base64 import b64encode
from pathlib import Path
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from somart import SomaError, std
from somart.std.csv_format import decode_csv_bytes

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


def test_what_is_not_text_is_an_error(tmp_path: Path) -> None:
    (tmp_path / "book.xlsx").write_bytes(b"PK\x03\x04\x00\x00")
    assert std.read_csv(str(tmp_path / "book.xlsx")) == {
        "error": "stream did not contain valid UTF-8"
    }
    with pytest.raises(SomaError, match="no text"):
        std.from_csv({"base64": b64encode(b"PK\0").decode()})
    with pytest.raises(SomaError, match="takes a String"):
        std.from_csv(5)
    with pytest.raises(SomaError, match="separated by"):
        std.to_csv([], "::")


def test_all_columns_are_written() -> None:
    assert std.to_csv([{"a": 1}, {"b": "x;y", "a": 2}]) == "a,b\n1,\n2,x;y\n"
    assert std.to_csv([{"a": 1}, {"b": "x;y", "a": 2}], ";") == 'a;b\n1;\n2;"x;y"\n'


@pytest.mark.parametrize(
    ("value", "cell"),
    [
        ("=1+1", "'=1+1"),
        ("@SUM(A1)", "'@SUM(A1)"),
        ("+cmd|' /C calc'!A0", "'+cmd|' /C calc'!A0"),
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
def test_no_text_is_a_live_formula(value: Any, cell: str) -> None:
    written = std.to_csv([{"a": value}])
    assert written == f"a\n{cell}\n"
    assert std.from_csv(written, ",") == [{"a": value}]


words = st.text("ab=+-@'; ,|\"1\n", max_size=6).map(lambda text: f"{text}x")


@given(st.lists(st.tuples(words, words), min_size=1, max_size=5), st.sampled_from(",;\t|"))
@settings(deadline=None)
def test_csv_round_trips(cells: list[tuple[str, str]], separator: str) -> None:
    rows = [{"a": one.strip(), "=b;": other.strip()} for one, other in cells]
    written = std.to_csv(rows, separator)
    assert std.from_csv(written, separator) == rows
    assert std.from_csv(written) == rows


def test_a_byte_order_mark_is_stripped() -> None:
    assert decode_csv_bytes("\ufeffa".encode()) == "a"

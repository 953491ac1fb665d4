"""Bytes: construction, comparison, slicing, storage and display."""

import json
from pathlib import Path

import pytest

from somart.core.errors import SomaError
from somart.core.storage.value_codec import decode, encode, storable
from somart.core.values import Variant, text, type_name
from somart.core.values.compare import equal, order
from somart.core.values.json_codec import to_json
from tests.runtime.python.python_programs import opened_in

PICTURE = bytes(range(250, 256)) + b"\0"


@pytest.fixture
def run(tmp_path: Path):
    with opened_in(tmp_path) as opened:

        def run(body: str) -> object:
            return opened(f"cell A {{ on f() {{ {body} }} }}", "").call("A", "f")

        yield run


@pytest.mark.parametrize(
    ("body", "found"),
    [
        ('bytes("é")', b"\xc3\xa9"),
        ('bytes("+v8", "base64")', b"\xfa\xff"),
        ('bytes("-v8=", "base64url")', b"\xfa\xff"),
        ('bytes("00ff", "hex")', b"\x00\xff"),
        ('bytes(bytes("a"))', b"a"),
        ('len(bytes("é"))', 2),
        ('bytes("é").text', "é"),
        ('bytes("hi").base64', "aGk="),
        ('slice(bytes("hello"), 1, 3)', b"el"),
        ('bytes("a") + bytes("b")', b"ab"),
        ('bytes("a") == bytes("a")', True),
        ('bytes("a") < bytes("b")', True),
        ('let b = bytes("hi")  "{b}"', "aGk="),
        ('type_of(bytes(""))', "Bytes"),
        ('len(bytes(""))', 0),
        ('sha256(bytes("a")) == sha256("a")', True),
        ('base64_encode(bytes("00ff", "hex"))', "AP8="),
        ('to_json([bytes("hi")])', '["aGk="]'),
        ("let bytes = 5  bytes", 5),
    ],
)
def test_bytes_in_a_program(run, body: str, found: object) -> None:
    result = run(body)
    assert (result, type(result)) == (found, type(found))


@pytest.mark.parametrize(
    ("body", "message"),
    [
        ('bytes("ff", "hex").text', "no text in UTF-8"),
        ('bytes("f", "hex")', "not hex"),
        ('bytes("?", "base64")', "not base64"),
        ("bytes(5)", "takes a String"),
        ('bytes("a", "rot13")', "one of hex, base64, base64url"),
        ('bytes("a").size_of', "no field 'size_of'"),
        ('bytes("a") == "a"', "cannot compare Bytes and String"),
        ('bytes("a") + "a"', "cannot add Bytes and String"),
    ],
)
def test_errors_name_their_cause(run, body: str, message: str) -> None:
    with pytest.raises(SomaError, match=message):
        run(body)


def test_files(run, tmp_path: Path) -> None:
    path = tmp_path / "picture"
    path.write_bytes(PICTURE)
    copy = tmp_path / "copy"
    assert run(f'write_file("{copy}", read_file("{path}", "bytes"))') is True
    assert copy.read_bytes() == PICTURE


def test_a_handler_shadows_a_builtin_of_the_same_name(tmp_path: Path) -> None:
    with opened_in(tmp_path) as opened:
        app = opened("cell A { on bytes(x: Int) { x + 1 } on f() { bytes(1) } }", "")
        assert app.call("A", "f") == 2


@pytest.mark.parametrize(
    "value", [PICTURE, b"", [PICTURE, {"a": PICTURE}], Variant("T", "V", (b"x",))]
)
def test_stored_values_round_trip(value: object) -> None:
    assert equal(decode(*encode(storable(value))), value)


def test_older_versions_preserve_stored_bytes() -> None:
    """Older versions store unknown variants unchanged."""
    tag, stored = encode(b"hi")
    assert tag == "variant"
    assert json.loads(stored) == {
        "__fields__": ["aGk="],
        "__kind__": "tuple",
        "__name__": "bytes",
        "__variant__": "application/octet-stream",
    }


def test_bytes_persist(tmp_path: Path) -> None:
    cell = """cell A {
        memory { kept: Map<String, Bytes> [persistent] }
        on keep(b: Bytes) { kept.set(b, b) }
        on all() { kept.values }
    }"""
    with opened_in(tmp_path) as opened:
        opened(cell, "", tmp_path / "data").call("A", "keep", [PICTURE])
    with opened_in(tmp_path) as opened:
        assert opened(cell, "", tmp_path / "data").call("A", "all") == [PICTURE]


def test_representations() -> None:
    assert (text(b"hi"), text([b"hi"]), to_json({"a": b"hi"})) == (
        "aGk=",
        '["aGk="]',
        '{"a": "aGk="}',
    )
    assert (type_name(b""), order(b"a", b"b"), order(b"b", b"a")) == ("Bytes", -1, 1)

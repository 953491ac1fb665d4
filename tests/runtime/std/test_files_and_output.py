"""Builtins with side effects (output, files, time, randomness) and their async variants."""

import inspect
import tempfile
import time
from pathlib import Path

import pytest
import trio
import trio.testing
from hypothesis import given, settings
from hypothesis import strategies as st

from somac.frontend.catalogue.builtins import BUILTINS, HIGHER_ORDER, suggest
from somart import std
from somart.core.errors import SomaError
from somart.core.values import Lambda, Value, text

words = st.text("ab,\"'\n\r;é =").map(str.strip)


def test_print_joins_strings_by_whitespace(capsys: pytest.CaptureFixture[str]) -> None:
    std.print(1, "a", ["b"], None)
    std.print()
    assert capsys.readouterr().out == '1 a ["b"] null\n\n'


def test_files_round_trip(tmp_path: Path) -> None:
    path = str(tmp_path / "note.txt")
    assert std.write_file(path, "é\r\n{x}") is True
    assert std.read_file(path) == "é\r\n{x}"
    assert std.load_template(path, "x", "{y}", "y", 5) == "é\r\n5"
    std.write_file(path, [1, "a"])
    assert std.read_file(path) == '[1, "a"]'


def test_failures_of_files_are_values(tmp_path: Path) -> None:
    assert std.read_file(str(tmp_path)) == {"error": "Is a directory (os error 21)"}
    assert std.write_file("a\0b", 1) == {"error": "file name contained an unexpected NUL byte"}
    (tmp_path / "binary").write_bytes(b"a\n\xff\xfe")
    assert std.read_file(str(tmp_path / "binary")) == {
        "error": "stream did not contain valid UTF-8",
        "line": 2,
        "reason": "byte 0xFF is not valid UTF-8",
    }


def test_csv_round_trip(tmp_path: Path) -> None:
    path = str(tmp_path / "rows.csv")
    rows: list[Value] = [{"a": 1, "b": "x"}, None, {"b": 2.5, "c": 9}, {"a": 'p"q,', "b": None}]
    assert std.write_csv(path, rows) is True
    assert Path(path).read_text() == 'a,b,c\n1,x,\n,2.5,9\n"p""q,",,\n'
    std.write_csv(path, [])
    assert std.read_csv(path) == []
    Path(path).write_text("a, b ,c\r\n\n 1 ,2.5,x\n7\n")
    assert text(std.read_csv(path)) == (
        '[{"a": 1, "b": 2.5, "c": "x"}, {"a": 7, "b": "", "c": ""}]'
    )


def test_csv_as_spreadsheets_write_it(tmp_path: Path) -> None:
    path = tmp_path / "people.csv"
    path.write_bytes(
        b'\xef\xbb\xbfname,zip,phone,part,sum\r\n"Doe, Jane",01234,+4930123,12e4,1.5E+03\r\n'
        b'"two\r\nlines",1234,nan,inf,-7\r\n"a ""b""",99999999999999999999,1.50,0,\r\n'
    )
    assert std.read_csv(str(path)) == [
        {"name": "Doe, Jane", "zip": "01234", "phone": "+4930123", "part": "12e4", "sum": 1500.0},
        {"name": "two\r\nlines", "zip": 1234, "phone": "nan", "part": "inf", "sum": -7},
        {"name": 'a "b"', "zip": "99999999999999999999", "phone": 1.5, "part": 0, "sum": ""},
    ]


@pytest.mark.slow
@settings(max_examples=200, deadline=None)
@given(st.lists(st.tuples(words, words), max_size=5), st.sampled_from(["a", "x,y", 'q"']))
def test_strings_round_trip_through_csv(cells: list[tuple[str, str]], name: str) -> None:
    rows: list[Value] = [{name: one, "b": other} for one, other in cells]
    with tempfile.TemporaryDirectory() as folder:
        path = str(Path(folder) / "rows.csv")
        assert std.write_csv(path, rows) is True
        assert std.read_csv(path) == rows


def test_read_files_skips_binary_files(tmp_path: Path) -> None:
    for name, content in (("b", b"2"), ("a", b"1"), ("bad", b"\xff\0"), ("c", b"3")):
        (tmp_path / name).write_bytes(content)
    (tmp_path / "folder").mkdir()
    found = std.read_files(str(tmp_path), 3)
    assert [f["content"] for f in found] == ["1", "2", "3"]
    assert len(std.read_files(str(tmp_path), 1)) == 1


def test_clock_builtins_advance_and_agree() -> None:
    before = time.time_ns() // 1_000_000
    milliseconds, today = std.now_ms(), std.today()
    after = time.time_ns() // 1_000_000
    assert before <= milliseconds <= after
    assert today in (std.date(before), std.date(after))


def test_random_stays_in_its_range() -> None:
    assert {std.random(3) for _ in range(200)} == {0, 1, 2}
    assert {std.random(-1, 1) for _ in range(200)} == {-1, 0}
    assert (std.random(0), std.random(5, 5), std.random(5, 2)) == (0, 5, 5)
    draws = [std.random() for _ in range(50)]
    assert all(0 <= x < 1 and round(x, 6) == x for x in draws)


def test_html_pages_get_htmx_once() -> None:
    page = std.html('<html><head></head><body hx-get="/"></body></html>')["_body"]
    assert page.index("htmx.org@2.0.4") < page.index("</head>")
    assert std.html(page)["_body"] == page
    plain = "<p hx-get='/'></p>"
    assert std.html(plain)["_body"] == plain
    bare = std.html("<!doctype html><body hx-get='/'>")["_body"]
    assert bare == (
        "<!doctype html><script src=\"https://unpkg.com/htmx.org@2.0.4\"></script><body hx-get='/'>"
    )


def test_lambda_errors_propagate_unchanged() -> None:
    def fail(_: Value) -> Value:
        raise SomaError("division by zero")

    for name in ("map", "filter", "find", "any", "all", "count"):
        with pytest.raises(SomaError, match=r"^division by zero$"):
            getattr(std, name)([1], Lambda("x", fail))


async def _positive(x: Value) -> Value:
    await trio.lowlevel.checkpoint()
    return x > 0


async def _sum(pair: Value) -> Value:
    await trio.lowlevel.checkpoint()
    return pair["acc"] + pair["val"]


def test_async_variants_match_the_sync_builtins() -> None:
    async def twins(xs: list[Value]) -> None:
        function = Lambda("x", _positive)
        for name in ("map", "filter", "find", "any", "all", "count"):
            expected = getattr(std, name)(xs, Lambda("x", lambda x: x > 0))
            assert await getattr(std, f"{name}_async")(xs, function) == expected
        assert await std.reduce_async(xs, 5, Lambda("a, x", _sum)) == sum(xs) + 5

    for xs in ([], [1, -2, 3], [-1, 0], [4]):
        trio.run(twins, xs)


def test_plain_functions_serve_as_lambdas() -> None:
    assert std.map([1, 2], lambda x: x * 2) == [2, 4]


def test_the_catalog_and_the_library_agree() -> None:
    asynchronous = {name for name, b in BUILTINS.items() if b.convention == "async"}
    of_cells = {name for name, b in BUILTINS.items() if b.convention == "context"}
    for name in BUILTINS.keys() - of_cells:
        function = getattr(std, name)
        assert inspect.iscoroutinefunction(function) == (name in asynchronous)
    for name in HIGHER_ORDER:
        assert inspect.iscoroutinefunction(getattr(std, f"{name}_async"))


@pytest.mark.parametrize(
    ("name", "handlers", "expected"),
    [
        ("lenn", (), "len"),
        ("count", (), "count"),
        ("to_strin", (), "to_string"),
        ("pric", ("price",), "price"),
        ("tup", ("top", "tap"), "top"),
        ("zzzzzzzz", (), None),
        ("valid_transitions_of_all", (), "valid_transitions"),
    ],
)
def test_suggestions(name: str, handlers: tuple[str, ...], expected: str | None) -> None:
    assert suggest(name, handlers) == expected


def test_sleep_waits_in_virtual_time() -> None:
    async def main() -> float:
        start = trio.current_time()
        await std.sleep(60_000)
        await std.sleep()
        await std.sleep(-5)
        return trio.current_time() - start

    clock = trio.testing.MockClock(autojump_threshold=0)
    assert trio.run(main, clock=clock) == pytest.approx(60)

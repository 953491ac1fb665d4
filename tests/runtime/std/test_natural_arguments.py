"""The calls that users of other languages expect to work."""

from functools import cache

import pytest

from somac.check import check
from somac.manifest import Manifest
from somart import App
from somart.core import std
from somart.core.errors import SomaError
from tests.support.programs import compile_program, compile_text, load_program

RESULTS = {
    'without(_ann(), ["hash", "age"])': {"name": "ann"},
    'without(_ann(), split("hash,age", ","))': {"name": "ann"},
    'without({ ...{}, "{(1, 2)}": 3 }, (1, 2))': {},
    "[max([4, 9, 1]) + 1, [4, 9, 1] |> min, max(range(0, 0)) ?? -1]": [10, 1, -1],
    "[[1, 2], [4, 3]] |> map(max)": [2, 4],
    "max([1, 2.5, ()])": 2.5,
    "min([date(2028, 2, 1), date(2028, 1, 9)])": "2028-01-09",
    "_most()": 3,
    '["fF", "-10", "g", "1_0", ""] |> map(x => to_int(x, 16))': [255, -16, None, None, None],
    '[format_time(0, "%Y"), date(2028, 1, 3) |> format_time("%d %b")]': ["1970", "03 Jan"],
    '[parse_time("02.01.1970", "%d.%m.%Y"), 0 |> format_time("+01:00", "%H")]': [86400000, "01"],
    'regex_replace("a", "(a)", "${{1}}x")': "ax",
    "let m: Map<String, Any> = {}\n"
    'for w in ["keys", "len"] { m = { ...m, "{w}": 7 } }\n(m.keys, len(m))': [
        ["keys", "len"],
        2,
    ],
    'let row = { size: 9 }\nfor w in ["a"] { row = { ...row, "{w}": 7 } }\nrow.size': 9,
    'let row = {}\nfor w in ["size"] { row = { ...row, "{w}": 7 } }\nrow["size"]': 7,
    'to_csv([{ a: "-1,250.00", b: "-1,250+A1" }], ";")': "a;b\n-1,250.00;'-1,250+A1\n",
    'datetime("2028-07-01T10:00:00", "Europe/Berlin")': "2028-07-01T08:00:00.000Z",
    '[split("a=b=c", "=", 2), split("a", "=", 2)]': [["a", "b=c"], ["a"]],
    '[pad_start(-7, 4, "0"), pad_start("abc", 2), pad_end("é", 4, "xy")]': ["-007", "abc", "éxyx"],
    '[media_type("a.b.TXT"), media_type("png")]': ["text/plain", "application/octet-stream"],
    'from_csv("a,1\\nb,2", { header: false })': [["a", 1], ["b", 2]],
    'from_csv("a,1", { header: ["x", "y"] })': [{"x": "a", "y": 1}],
    'from_csv("a,1,2", User, { header: false })': [{"name": "a", "age": 1, "hash": "2"}],
    'from_csv("", User, { header: false })': [],
    'redirect("//a.test", 301)': {"_status": 301, "_body": "", "Location": "//a.test"},
    'redirect("//a.test", "/", 303)': {"_status": 303, "_body": "", "Location": "/"},
}


@cache
def program_and_app():
    handlers = "\n".join(f"on call{at}() {{ {call} }}" for at, call in enumerate(RESULTS))
    program = load_program(f"""cell type User {{ name: String, age: Int, hash: String }}
        cell A {{
            on _ann() -> User {{ {{ name: "ann", age: 3, hash: "h" }} }}
            const MOST = max([1, 3])
            on _most(n: Int = MOST) {{ n }}
            {handlers}
        }}""")
    return program, App(compile_program(program))


@pytest.mark.parametrize(("at", "call"), list(enumerate(RESULTS)))
def test_a_natural_call_gives_the_expected_value(at, call):
    assert program_and_app()[1].call("A", f"call{at}") == RESULTS[call]


def test_the_natural_calls_have_no_diagnostics():
    assert [d.message for d in check(program_and_app()[0], Manifest())] == []


@pytest.mark.parametrize(
    ("code", "body"),
    [
        ("A371", "max(numbers) + 1"),
        ("A370", "max(3)"),
        ("A370", "max([text])"),
        ("A428", "shuffle(numbers)\nnumbers"),
        ("A496", "redirect(text, 301)"),
    ],
)
def test_a_misuse_is_reported(code, body):
    text = f'cell A {{ on f(numbers: List<Int>, text: String) [GET "/"] {{ {body} }} }}'
    assert [d.code for d in check(load_program(text), Manifest())] == [code]


def test_a_computed_zone_never_becomes_a_format():
    app = App(compile_text("cell A { on f(zone: String) { format_time(0, zone) } }"))
    with pytest.raises(SomaError, match="unknown time zone"):
        app.call("A", "f", ["%Y"])


def test_shuffle_reaches_each_order_and_keeps_its_argument():
    items = [1, 2, 3]
    assert len({tuple(std.shuffle(items)) for _ in range(300)}) == 6
    assert items == [1, 2, 3]


def test_a_cell_beyond_the_given_columns_is_not_dropped():
    with pytest.raises(SomaError, match="line 2: 3 fields, but a row has 2"):
        std.from_csv("a,1\nb,2,3", {"header": False})


@pytest.mark.slow
def test_markup_is_a_string_for_a_python_handler():
    text = """cell A {
        on f(name: String) { first_page([markup("<p>{name}</p>")]) }
        on first_page(pages: List<String>) -> String [python("builtins:min"), pure]
    }"""
    with App(compile_text(text)) as app:
        assert app.call("A", "f", ["<"]) == "<p>&lt;</p>"


@pytest.mark.parametrize("name", ["shuffle", "pad_start", "pad_end", "media_type"])
def test_a_handler_keeps_the_name_of_a_new_builtin(name):
    text = f"cell A {{ on {name}(a: Int, b: Int) {{ a + b }}\non f() {{ {name}(1, 2) }} }}"
    assert App(compile_text(text)).call("A", "f") == 3

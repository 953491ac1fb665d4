"""Spreads, defaults, named arguments, nested strings, aliases, generics and guards on cells."""

import pytest

from somac.check import check
from somac.formatter import format_text
from somac.load import load_text
from somac.manifest import Manifest
from somac.resolve.annotations.access_control import AccessPolicy, access_of
from tests.compiler.typecheck.typed_programs import responses
from tests.support.programs import load_program

PROGRAM = """const MORE = [0, ...[1]]
type Tag = String [min_length(1)]
type Many<T> = List<T>
type Person = User
cell type User { name: Tag, price: Decimal = 1 }
cell type Page<T> { items: Many<T>, top: T? }
cell Lib {
    const SIZE = 20
    on search(text: Tag, limit: Int = SIZE, rate: Decimal = 5, page: Int = 1) {
        [text, limit, rate, page]
    }
    on grown(xs: List<Int> = [], m: Map = { a: 1 }) { xs += [1]  [xs, m] }
    on page<T>(items: List<T>) -> Page<T> { { items, top: first(items) } }
    on single<U>(item: U) -> Page<U> { page([item]) }
    on either<T>(a: T?, b: T) -> T { a ?? b }
    on forged<T>(like: T) -> T { from_json("[]") }
    %s
}
cell App { on run(xs: List<Int>) [POST "/"] { return { value: match 1 { _ -> { %s } } } } }
"""


def value(body):
    text = format_text(PROGRAM % ("", body)).text
    assert format_text(text).text == text
    assert problems(body) == []
    (response,) = responses(text, [("POST", "/", {"xs": [1, 2]})])
    return response.json()["value"] if response.status_code == 200 else response.status_code


def problems(body, section=""):
    result = load_text(PROGRAM % (section, body))
    return [d.message for d in result.diagnostics or check(result.program, Manifest())]


@pytest.mark.parametrize(
    ("body", "expected"),
    [
        ("[0, ...xs, 3, ...MORE]", [0, 1, 2, 3, 0, 1]),
        ("[...xs |> map(x => x * 2), ...xs]", [2, 4, 1, 2]),
        ('match sum(xs) { 1 -> "one", -2 -> "less", other -> { "more" }, }', "more"),
        ('search("a", page: 3)', ["a", 20, "5", 3]),
        ('Lib.search(limit = 2, text = "a")', ["a", 2, "5", 1]),
        ('"a" |> Lib.search(page: 3)', ["a", 20, "5", 3]),
        ('User(name: "Ann")', {"name": "Ann", "price": "1"}),
        ("[grown(), grown(m: {})]", [[[1], {"a": 1}], [[1], {}]]),
        ('"<{join(xs, ", ")}>"', "<1, 2>"),
        (r'"\t{join(xs, "\"\\}")}{if true { "{1}" } else { "" }}"', '\t1"\\}21'),
        ('"{join(xs |> map(x => "{search("é")[0]}{x}"), "//")}"', "é1//é2"),
        (r'"{join(xs, \"-\")}"', "1-2"),
        ('"{" + "a" + "}" + "{{a" + "}"', "{a}{a}"),
        ('"{ color: " + "red" + " }"', "{ color: red }"),
        ('from_json("[1]", Many<Int>)[0] + 1', 2),
        ('search(slice("a", 1))', 422),
        ('single(Person { name: "Ann" }).items[0].price / 4', "0.25"),
        ('either((), date("2028-02-28")) + 1d', "2028-02-29"),
        ("let n: Int = forged(1)  n", 500),
    ],
)
def test_it_means_what_it_does_elsewhere(body, expected):
    assert value(body) == expected


@pytest.mark.parametrize(
    ("body", "section", "message"),
    [
        ('search("a", text: "b")', "", "given twice"),
        ("search(limit: 1)", "", "'text' of 'search' is missing"),
        ('search(limit: 1, "a")', "", "without a name follows"),
        ("len(of: xs)", "", "not a handler"),
        ("[...len(xs)]", "", "Int"),
        ("1", "on f(xs: List<Int> = [idiv(now_ms(), 1000)]) { xs }", "not a pure builtin"),
        ('single(User { name: "a" }).items[0].nmae', "", "no field 'nmae'"),
        ("page(xs).top + 1", "", "may be `()`"),
        ("let p: Page<User> = page(xs)  p", "", "expected List<User>, got List<Int>"),
        ('either(1, "a")', "", "T cannot be both Int and String"),
        ("1", "on f<T>(a: T) -> T { 1 }", "expected T, got Int"),
        ("1", "on f<T, U>(a: T, b: U) -> T { b }", "expected T, got U"),
        ("1", "on f<T>(a: T) { a.name }", "name"),
        ("1", "on f<T>(a: T) -> T { a + a }", "T"),
        ("1", "on f<T>(a: String) -> T { from_json(a, T) }", "not known at run time"),
        ("1", "on f(a: Many) { a }", "wrong number of type arguments"),
    ],
)
def test_misuse_is_reported(body, section, message):
    assert message in " ".join(problems(body, section))


def test_the_formatter_keeps_the_declarations():
    text = (
        "use a::b as c\n\ntype Pair<A, B> = Map<A, B> [max_length(2)]\n\n"
        'cell A [role("a:b"), prefix: "/a", user] {\n'
        "    on f<T, U>(a: List<T> = []) -> Response<T> { g(1, b: [...a]) }\n}\n"
    )
    assert format_text(text.replace("<", " < ").replace(", ", " ,")).text == text


@pytest.mark.parametrize(
    ("own", "access"),
    [
        ('[GET "/f"]', AccessPolicy(roles=("admin",))),
        ('[GET "/f", user]', AccessPolicy(True, ("admin",))),
        (
            '[GET "/f", role(x)]',
            AccessPolicy(False, ("x",), (), (AccessPolicy(False, ("admin",)),)),
        ),
        ('[GET "/f", public]', None),
        ("", AccessPolicy(roles=("admin",))),  # served by name
    ],
)
def test_the_guard_of_a_cell_adds_to_those_of_its_handlers(own, access):
    program = load_program(f"cell A [role(admin)] {{ on f() {own} {{ _g() }} on _g() {{ 1 }} }}")
    assert [access_of(program.handlers[name][0][1]) for name in ("f", "_g")] == [access, None]


@pytest.mark.parametrize("option", ["usr", "role", "user(ann)"])
def test_a_mistyped_guard_is_an_error(option):
    assert load_text(f"cell A [{option}] {{ }}").diagnostics[0].code == "E400"

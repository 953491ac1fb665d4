"""A default that names a constant has the constant's value, or is reported."""

import ast
import random

import pytest

from somac.check import check
from somac.codegen import generate
from somac.load import load_text
from somac.manifest import Manifest
from somac.resolve.code.name_resolution import resolve
from somac.resolve.stored.meaning import condition_digest
from somart import App
from tests.runtime.validation.wire_programs import Service
from tests.support.programs import compile_text

CONSTANTS = [
    ("Date", 'date("2000-01-01")'),
    ("DateTime", 'datetime("2000-01-01T01:00:00+01:00")'),
    ("UUID", 'to_uuid("0F8FAD5B-d9cb-469f-a165-70867728950e")'),
    ("String", '"{WORD}/v{SIZE + 1}"'),
    ("String", 'WORD + "" + "s"'),
    ("List<Int>", "[SIZE * 2] + [1]"),
    ("Decimal", "SIZE * 2"),
    ("Int", "len(WORD)"),
    ("Int?", "idiv(SIZE, 2)"),
    ("Int", "first([SIZE, 2])"),
    ("String", '"{uppercase(WORD)}"'),
    ("Bool", 'SIZE > 3 && !contains(WORD, "x")'),
    ("Float", "SIZE / 2"),
    ("Decimal", "round(decimal(19.99) * SIZE, 1)"),
    ("Bytes", 'bytes("ff00", "hex")'),
    ("Date", 'date("2000-01-01T23:00:00Z")'),
    ("Date", "date(2000, 2, 28) + 2d"),
    ("Int", 'datetime("2000-01-02T00:00:00Z") - datetime("2000-01-01T00:00:00Z")'),
    ("List<Date>", '[date("2000-01-01"), add_days(date("2000-01-01"), SIZE)]'),
    ("List<String>", '"b,a" |> split(",") |> sort'),
    ("List<Size>", "sort([Small, Large, Small])"),
    ("Map<String, Int>", "{ ...{ a: 1 }, b: SIZE }"),
    ("Int", "{ a: [1, SIZE] }.a[1]"),
    ("Shape", "Circle(SIZE)"),
    ("Shape", "Box { width: 2 * SIZE }"),
    ("Point", "Point { x: SIZE - 1 }"),
    ("Bool", 'regex_test("aaa", "^a{3}$")'),
    ("String", 'regex_replace("card 1234", DIGITS, "****")'),
    ("String", '"Ab 12" |> regex_replace("\\\\p{Lu}|[0-9]{1,2}", "-")'),
    # These depend on static types.
    ("String", 'join(HOLD.m.values, ",")'),
    ("List<Int>", "HOLD.m.keys"),
    ("Int", "first(HOLD.m.keys) ?? 0"),
    ("Bool", 'Note { text: "a" } == { text: "a" }'),
    ("Bool", 'contains([Note { text: "a" }], { text: "a" })'),
    ("List", 'group_by([{ a: 10 }, { a: 9 }], "a").keys'),
    ("Date", '[date("2030-01-01")][0] + 1d'),
    ("Date", "Point { x: 1 }.day - 1d"),
    ("DateTime", '1h + { at: datetime("2030-01-01T00:00:00Z") }.at'),
    ("Bool", "Small < Large"),
    ("String", '"{[1, 2.5][0]} {max(1, 0.5)} {6 / 3}"'),
    ("Int", "{ size: 5, b: 1 }.size"),
    ("Decimal", "Price { net: -19 }.net / 2"),
    ("List", 'sort_by([{ a: "9" }, { a: "10" }], "a")'),
    ("List", 'sort_by(ROWS, "size", "desc", "code")'),
    ("Any", 'min_by(ROWS, "code")'),
    ("Any", 'max_by(ROWS, "size")'),
    ("List", 'agg(ROWS, "size", "code:max")'),
    ("List", 'agg(ROWS, "size", "code", "count")'),
    # These need the codecs of declared types.
    ("String", "to_json(ITEM)"),
    ("String", "to_json({ items: [ITEM], shapes: [Circle(1), Box { width: 2 }], size: Small })"),
    ("String", "to_csv([ITEM, ITEM])"),
    ("String", "url_encode(ITEM)"),
    ("List", 'distinct([Note { text: "a" }, { text: "a" }])'),
    ("List", "distinct([Point { x: 1.0 }, { x: 1.0 }, { x: 2.0 }])"),
    ("Item", "Item { ...ITEM, unit_count: SIZE }"),
    ("Any", 'markup("<a href=\\"/{TAG}\\" title=\\"{TAG}\\">{TAG}{SIZE}{BOLD}</a>")'),
    ("Any", '"<b>{TAG}</b>" |> markup'),
    ("Any", "html(BOLD)"),
    ("Any", "response(201, { items: [ITEM] })"),
    ("Any", "response(201, ITEM).status"),
]
SHARED = """const WORD = "tea"
const SIZE = 7
const DIGITS = "[0-9]{4}"
cell type Size { variants { Small, Large } }
cell type Shape { variants { Circle(Float), Box { width: Int } } }
cell type Point { x: Float, day: Date = "2028-01-01" }
cell type Hold { m: Map<Int, String> }
cell type Note { text: String, tag: String? }
cell type Price { net: Decimal }
cell type Item [camel_case, omit_null] { item_code: String, unit_count: Int = 1, note: String? }
const ITEM = Item { item_code: "a" }
const TAG = "<i> &"
const BOLD = markup("<b>{TAG}</b>")
const HOLD = Hold { m: { "10": "a", "9": "b" } }
const ROWS = [{ code: "9", size: Small }, { code: "10", size: Large }, { code: "8", size: Large }]
"""


def arithmetic(rng, depth):
    if not depth:
        return rng.choice(["SIZE", "-SIZE", "2min", str(rng.randrange(-9, 99))])
    return f"({arithmetic(rng, depth - 1)} {rng.choice('+-*')} {arithmetic(rng, depth - 1)})"


def reported(source):
    unit = load_text(source, "a.cell")
    diagnostics = unit.diagnostics or check(unit.program, Manifest())
    return [item.code for item in diagnostics if item.code.startswith(("A", "E", "W384"))]


@pytest.mark.slow
def test_a_default_equals_its_constant_and_its_expression_at_run_time():
    rng = random.Random(1)
    cases = CONSTANTS + [("Int", arithmetic(rng, 2)) for _ in range(10)]
    source = SHARED + "\n".join(
        f"""const C{at} = {value}
        setting S{at}: {kind} = C{at}
        cell type R{at} {{ x: {kind} = C{at} }}
        cell A{at} {{
            on given(x: {kind} = C{at}) {{
                [x, from_json("{{}}", R{at}).x, R{at} {{}}.x, _inner(), S{at}, C{at}, {value}]
            }}
            on _inner(x: {kind} = C{at}) {{ x }}
        }}"""
        for at, (kind, value) in enumerate(cases)
    )
    # The random arithmetic mixes a duration with plain numbers, which A516 rightly reports.
    assert reported(source.replace("2min", "120")) == []
    assert set(reported(source)) <= {"A516"}
    app = Service(source).app
    for at, case in enumerate(cases):
        *named, inline = app.call(f"A{at}", "given")
        assert named == [inline] * 6, case


@pytest.mark.parametrize(
    ("kind", "value", "codes"),
    [
        ("String", "len(WORD)", ["W384"]),
        ("Int [le(2)]", "idiv(SIZE, 2)", ["W384"]),
        ("Int", "idiv(SIZE, 0)", ["W384"]),
        ("List<Int>", "range(0, 1000000000000)", ["W384"]),
        ("Point", "{ x: uppercase(WORD) }", ["W384"]),
        ("Decimal", "-19.90", ["E113"]),
        ("Date", "()", []),
        ("Date", 'date("2000-02-30")', ["E187"]),
        ("Int [le(10)]", "SIZE * 2", ["E187"]),
        ("Int?", "()", []),
        ("String", "DIGITS", ["A493"]),
        ("List<String>", '["^{DIGITS}$"]', ["A493"]),
        ("String", '"[0-9]{{4}}"', []),
    ],
)
def test_a_constant_that_gives_no_valid_default_is_reported(kind, value, codes):
    assert reported(f"{SHARED}const C = {value}\ncell A {{ on f(x: {kind} = C) {{ x }} }}") == codes


@pytest.mark.parametrize(
    "value",
    [
        "response(201, { items: [ITEM] })",
        "response(404, ITEM)",
        'redirect("/a")',
        "html(BOLD)",
        "BOLD",
    ],
)
def test_a_default_is_sent_as_its_constant_is(value):
    source = f"""{SHARED}const C = {value}
        setting S: Any = C
        cell type R {{ x: Any = C }}
        cell A {{
            on constant() [POST "/constant"] {{ C }}
            on parameter(x: Any = C, n: Int = 0) [POST "/parameter"] {{ x }}
            on inner() [POST "/inner"] {{ parameter() }}
            on field(r: R) [POST "/field"] {{ r.x }}
            on configured() [POST "/setting"] {{ S }}
        }}"""
    assert reported(source) == []
    service = Service(source)
    for path in ("/parameter", "/inner", "/field", "/setting"):
        assert service.post(path, {}) == service.post("/constant", {}), path
    assert service.post("/field", {"x": {"_status": 404, "_body": ""}}).status == 200
    assert service.get("/openapi.json").status == 200
    ast.parse(generate(load_text(source).program, Manifest()).client.text)


@pytest.mark.parametrize(
    ("declared", "value"),
    [
        ('{ s: String [pattern("(")] }', 'T { s: trim("a") }'),
        ('{ s: String [pattern("(")] }', '{ s: trim("a") }'),
        ('{ variants { X = 1, Y = "y" } }', "first([X])"),
        ('[tag("t")] { variants { X(Int, Int) } }', "from_json(to_json(X(1, 2)))"),
    ],
)
def test_an_invalid_type_in_a_default_gets_its_own_error(declared, value):
    source = f"cell type T {declared}\nconst C = {value}\ncell A {{ on f(x: T = C) {{ x }} }}"
    [error] = reported(source.replace(" = C", ""))
    assert error in reported(source)


def test_markup_in_a_default_keeps_its_released_digest():
    source = (
        'const TAG = "<i>"  const C = markup("<b>{TAG}</b>")  cell A { on f(x: Any = C) { x } }'
    )
    program = load_text(source).program
    [body] = resolve(program).bodies()
    assert condition_digest(program, body) == "283ef849182a"


def test_a_negative_decimal_keeps_its_digits():
    source = """const LOW = decimal(-19.90)
        const LOWS = [-19.90]
        cell A {
            on run() { map([LOW, ..._given()], x => to_string(x)) }
            on _given(x: Decimal = LOW, xs: List<Decimal> = LOWS) { [x, ...xs] }
        }"""
    assert reported(source) == []
    assert Service(source).app.call("A", "run") == ["-19.90"] * 3


@pytest.mark.parametrize(
    "value", ["Circle(SIZE)", "Undeclared { a: 1 }", 'sort_by([{ a: "9" }, { a: "10" }], "a")']
)
def test_a_default_equals_its_constant(value):
    source = f"""{SHARED}const C = {value}
        cell A {{ on given(x: Any = C) {{ [x, C] }} }}"""
    app = App(compile_text(source))
    default, constant = app.call("A", "given")
    assert repr(default) == repr(constant)


SPELLINGS = """const NOBODY = "0F8FAD5B-D9CB-469F-A165-70867728950E"
const START = "2028-01-01T01:00:00+01:00"
cell type Task { owner: UUID = NOBODY, times: List<DateTime> = [START] }
cell Tasks {
    memory { tasks: Map<Int, Task> [persistent] }
    on run() [scan] {
        tasks.set(1, {})
        tasks.set(2, Task {})
        [tasks.values, _start(n: 1), _start(), tasks.values |> count(task => _owns(task))]
    }
    on _start(at: DateTime = START, n: Int = 0) { at }
    on _owns(task: Task, user: UUID = NOBODY) { task.owner == user }
}"""


def test_every_use_of_a_default_has_its_stored_form():
    assert reported(SPELLINGS) == []
    start = "2028-01-01T00:00:00.000Z"
    task = {"owner": "0f8fad5b-d9cb-469f-a165-70867728950e", "times": [start]}
    assert Service(SPELLINGS).app.call("Tasks", "run") == [[task, task], start, start, 2]


def test_the_client_sends_the_defaults_that_the_server_has():
    source = (
        SHARED
        + """cell type Line { variants { Segment(Int, Int) } }
        const BOX = Box { width: SIZE }
        const CIRCLE = Circle(SIZE)
        const LINE = Segment(1, SIZE)
        const BLOB = bytes("ff", "hex")
        cell A {
            on f(a: Shape = BOX, b: Shape = CIRCLE, c: Line = LINE, d: Bytes = BLOB) [POST "/f"] {
                [a, b, c, d] == [BOX, CIRCLE, LINE, BLOB]
            }
        }"""
    )
    client = generate(load_text(source).program, Manifest()).client.text
    method = next(x for x in ast.walk(ast.parse(client)) if getattr(x, "name", "") == "f")
    a, b, c, d = map(ast.literal_eval, method.args.defaults)
    assert d == b"\xff"
    assert Service(source).post("/f", {"a": a, "b": b, "c": c}).json == {"result": True}


@pytest.mark.parametrize("value", ['sort([Small], "desc", 1)', 'min_by(ROWS, "code", 1)'])
def test_a_default_ignores_extra_arguments_as_a_handler_does(value):
    source = f"{SHARED}const C = {value}\ncell A {{ on given(x: Any = C) {{ x == C }} }}"
    assert Service(source).app.call("A", "given") is True

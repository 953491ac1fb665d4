"""Each query is a method of its own, which behaves as if it were still part of its handler."""

import ast
import json

import pytest
import trio
from hypothesis import example, given
from hypothesis import strategies as st

from somac.codegen import generate, load_in_memory
from somac.codegen.package import format_data
from somac.codegen.python.templates import source_text
from somac.manifest import Manifest
from somart import App, SomaError
from somart.core.model.error_location import call_stack
from tests.support.programs import load_program

PROGRAM = """cell type Row { n: Int, text: String }
cell A {
    memory { rows: Map<String, Row> [persistent] }
    on fill() { for n in range(0, 5) { rows.set("k{n}", Row { n: n, text: "t" }) } }
    on _above(n: Int) -> List<Row> { rows.values |> filter(r => r.n > n) }
    on run(k: Any) { %s }
}"""


def generated(body):
    program = load_program(PROGRAM % body)
    return generate(program, Manifest(), runtime="somart")


def result_of(spec, argument):
    async def main():
        with App(spec) as app:
            await app.invoke("A", "fill", [])
            return await app.invoke("A", "run", [argument])

    return trio.run(main)


@pytest.mark.parametrize(
    ("body", "expected"),
    [
        ("let m = 1  let q = rows.values |> filter(r => r.n > m)  m = 3  len(q) + m", 6),
        ("let m = 2  let f = r => r.n == m  rows.values |> count(f)", 1),
        ("[1, 3] |> map(m => rows.values |> count(r => r.n > m))", [3, 1]),
        ("let t = 0  for m in [1, 3] { t += rows.values |> count(r => r.n > m) }  t", 4),
        ("rows.values |> map(row => row.n) |> take(rows.values |> count(r => r.n < 2))", [0, 1]),
        ('let t = 0  for r in _above(2) { t += rows.get("k{r.n}")?.n ?? 0 }  t', 7),
        (
            "let m = 0  let q = rows.values |> take(if k == 0 { m = 7  1 } else { 2 })  len(q) + m",
            8,
        ),
    ],
)
def test_a_query_shares_variables_and_control_flow_with_its_handler(body, expected):
    assert result_of(load_in_memory(generated(body)), 0) == expected


def test_an_argument_of_a_stage_can_return_from_the_handler():
    body = '_above(2) |> map(row => row.n) |> take(if k == 0 { return "early" } else { 1 })'
    spec = load_in_memory(generated(body))
    assert [result_of(spec, k) for k in (0, 1)] == ["early", [3]]


def test_a_variable_without_a_value_fails_only_if_a_row_needs_it():
    body = "if k > 0 { m = 1 }  rows.values |> count(r => r.n > 9 && r.n > m)"
    assert result_of(load_in_memory(generated(body)), 0) == 0


@pytest.mark.parametrize("limit", ["k", "idiv(1, len(k))"])
def test_an_error_in_building_a_query_is_one_frame_of_its_handler(limit):
    body = f"rows.values |> filter(r => r.n == 1) |> take({limit})"
    spec = load_in_memory(generated(body))
    with pytest.raises(SomaError) as raised:
        result_of(spec, [])
    [(at, handler)] = call_stack(raised.value, spec.source_map)
    assert (at.line, at.column, handler) == (6, at.text.index("take") + 1, "run")


def test_a_query_is_emitted_once_with_its_source():
    query = r'rows.values |> filter(r => r.text == "a\"\\")'
    modules = {module.filename: module.text for module in generated(query).modules}
    base = ast.parse(modules["_a_base.py"])
    methods = {x.name: x for x in ast.walk(base) if isinstance(x, ast.FunctionDef)}
    [name] = (name for name in methods if name.startswith("soma_query_run"))
    assert ast.get_docstring(methods[name]) == f"{query} — app.cell"
    assert f"self.{name}().run_async()" in modules["a.py"]
    assert f"self.{name}().run()" in ast.unparse(methods["soma_straight_run"])


@given(st.text('"\\\n\r\0\1 a{é\u2028'))
@example('""""" + injected + """')
def test_source_stays_text_in_a_docstring(source):
    docstring = ast.literal_eval(f'"""{source_text(source)} — app.cell"""')
    assert docstring.split() == f"{source} — app.cell".split()


def test_formatting_keeps_the_data():
    files = generated('rows.values |> text_search("t", "text") |> take(2)').data_files
    assert files.keys() == {"_a_plans.json", "_schema.json"}
    for text in files.values():
        assert json.loads(format_data(text)) == json.loads(text)
        assert "\\" not in text

"""Items and fields use Python's own operators only where their types are proved."""

from pathlib import Path

import pytest

from somac.codegen import generate, load_in_memory
from somac.load import load
from somac.manifest import Manifest
from somart import App, StandaloneEngine
from somart.core.values import text


def run(body: str, tmp_path: Path) -> tuple[str, str]:
    """Return the result of `main` as a string, and the generated module."""
    path = tmp_path / "app.cell"
    path.write_text(f"cell A {{\n{body}\n}}\n", "utf-8")
    program = load(str(path)).program
    assert program is not None
    generated = generate(program, Manifest(), runtime="somart")
    module = next(m.text for m in generated.modules if m.filename == "a.py")
    with App(load_in_memory(generated), StandaloneEngine()) as app:
        return text(app.call("A", "main")), module


ROWS = 'let rows = range(0, 6) |> map(i => { id: i, tag: "t{i}" })\n'

PROVEN = {
    "a filter and a map become one comprehension": (
        ROWS + "rows |> filter(r => r.id > 3) |> map(r => r.id * 2)",
        "[8, 10]",
        '[r["id"] * 2 for r in preempt.paced(rows) if r["id"] > 3]',
    ),
    "filters follow each other": (
        ROWS + 'rows |> filter(r => r.id > 1 || r.tag == "t0") |> filter(r => r.id < 3) |> len()',
        "2",
        'for r in preempt.paced(rows) if r["id"] > 1 or r["tag"] == "t0" if r["id"] < 3',
    ),
    "any, all, count and find": (
        ROWS + "[any(rows, r => r.id == 5), all(rows, r => r.id > 0), "
        "count(rows, r => r.id > 2), find(rows, r => r.id == 2)?.tag, find(rows, r => r.id > 9)]",
        '[true, false, 3, "t2", null]',
        'next((r for r in preempt.paced(rows) if r["id"] > 9), None)',
    ),
    "reduce": (
        ROWS + "reduce(rows |> map(r => r.id), 0, (acc, val) => acc + val)",
        "15",
        "return acc + val",
    ),
    "a loop that pushes": (
        "let xs = []\nfor i in range(0, 3) { xs = push(xs, { n: i + 1 }) }\n"
        "let sum = 0\nfor x in xs { sum += x.n }\nsum",
        "6",
        'sum_ += x["n"]',
    ),
    "fields added by with": (
        "let m = { ...{ a: 1 }, b: 2 }\nm.a + m.b",
        "3",
        'm["a"] + m["b"]',
    ),
}


@pytest.mark.parametrize("name", PROVEN)
def test_proven_types_use_python_operators(name: str, tmp_path: Path) -> None:
    body, wanted, piece = PROVEN[name]
    got, module = run(f"on main() {{ {body} }}", tmp_path)
    assert got == wanted
    assert piece in module


def test_results_of_handlers_are_known_and_parameters_are_not(tmp_path: Path) -> None:
    body = """
    on rows(n: Int) { range(0, n) |> map(i => { id: i }) }
    on twice(xs: List) { xs |> map(x => x.id * 2) }
    on main() { [...rows(3) |> map(r => r.id + 1), twice(rows(3)), twice([{ id: 1.5 }])] }
    """
    got, module = run(body, tmp_path)
    assert got == "[1, 2, 3, [0, 2, 4], [3.0]]"
    assert 'r["id"] + 1' in module
    assert 'x["id"]' not in module


UNPROVEN = {
    "another kind of field": (
        'let xs = [{ a: 1 }, { a: "x" }]\nxs |> map(x => try { x.a + 1 }.error)',
        '[null, "cannot add String and Int: x + 1"]',
    ),
    "a record without the field": (
        "let xs = push([{ a: 1 }], { b: 2 })\nxs |> map(x => x.a ?? 0)",
        "[1, 0]",
    ),
    "a key that is computed": (
        'let k = to_string("a")\nlet m = { ...{ a: 1 }, "{k}": "x" }\n"{m.a}!"',
        "x!",
    ),
    "a map with a key that is computed": (
        'let k = to_string("a")\nlet m = { a: 1, "{k}": "x" }\nm.a',
        "x",
    ),
    "a field that is overwritten": ('let m = { ...{ a: 1 }, a: "x" }\n"{m.a}"', "x"),
    "a field that is taken away": ('let m = { a: 1 } |> without("a")\nm.a ?? "gone"', "gone"),
    "a field named like a property": ("let m = { len: 7, a: 1 }\nm.len", "7"),
    "an item of another kind, later": (
        "let xs = [1]\nlet seen = []\nfor i in range(0, 2) {\n"
        "    for x in xs { seen = push(seen, try { x + 1 }.value) }\n"
        '    xs = push(xs, "s")\n}\nseen',
        "[2, 2, null]",
    ),
    "lists of lists without end": (
        "let xs = []\nfor i in range(0, 9) { xs = [[], xs] }\nlen(to_string(xs)) > 9",
        "true",
    ),
    "two lists that are added": (
        'let xs = [1] + ["a"]\nxs |> map(x => try { x * 2 }.value)',
        "[2, null]",
    ),
    "a branch with another shape": (
        "let m = { a: 1 }\nif 1 < 2 { m = { a: [1, 2] } }\nlen(m.a)",
        "2",
    ),
    "what a fallback brings": (
        'let m = { a: 1 }\nlet v = m.zz ?? "none"\n"{v}" + "{m.a ?? 5}"',
        "none1",
    ),
    "an item that may be missing": (
        'let m = [{ a: 1 }].get(3) ?? { b: 2 }\nm.a ?? "no"',
        "no",
    ),
    "a variable that outlives its kind": (
        "let x = { a: 1 }\nlet y = x\nx = 5\ny.a + x",
        "6",
    ),
    "effects keep their order": (
        'let f = [1, 2] |> filter(x => print(x) == ()) |> map(x => print("m") == ())\nf',
        "[true, true]",
    ),
}


@pytest.mark.parametrize("name", UNPROVEN)
def test_unproven_types_keep_their_meaning(name: str, tmp_path: Path) -> None:
    body, wanted = UNPROVEN[name]
    assert run(f"on main() {{ {body} }}", tmp_path)[0] == wanted


def test_a_filter_with_effects_runs_before_the_map(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    body = """
    on main() {
        range(0, 3) |> filter(x => print("f{x}") == () && x > 0) |> map(x => print("m{x}") == ())
    }
    """
    assert run(body, tmp_path)[0] == "[true, true]"
    assert capsys.readouterr().out.split() == ["f0", "f1", "f2", "m1", "m2"]


@pytest.mark.parametrize("name", ["filter", "any", "all", "count", "find"])
def test_a_non_list_is_still_rejected(name: str, tmp_path: Path) -> None:
    body = f"on over(xs: Any) {{ xs |> {name}(x => x > 1) }} on main() {{ try {{ over(3) }} }}"
    wanted = f'{{"value": null, "error": "undefined function: {name}"}}'
    assert run(body, tmp_path)[0] == wanted

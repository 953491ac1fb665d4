"""A temporary is named after its source, and never takes the place of another name."""

import ast

import pytest

from somac.codegen import generate
from somac.manifest import Manifest
from somart import App, StandaloneEngine
from tests.support.programs import compile_text, load_program

PROGRAM = """cell type Note { title: String }
cell A {
    memory { notes: Map<Int, Note> [ephemeral] }
    on find_member(id: Int) { notes.get(id) }
    on f(a: Any, statuses: Any) { notes.set(1, { title: "one" })  BODY }
}"""


def temporaries(body):
    modules = generate(load_program(PROGRAM.replace("BODY", body)), Manifest()).modules
    nodes = (node for module in modules for node in ast.walk(ast.parse(module.text)))
    (handler,) = (node for node in nodes if getattr(node, "name", "") == "f")
    names = {x.id for x in ast.walk(handler) if isinstance(x, ast.Name)}
    return {name for name in names if name.startswith("_")}


@pytest.mark.parametrize(
    ("body", "expected"),
    [
        ('notes.get(a) ?? fail(404, "none")', {"_note"}),
        ('print(find_member(a) ?? fail(404, "none"))', {"_find_member"}),
        ("print(notes.get(a)?.title)", {"_note", "_title"}),
        ("print(a?.author?.name)", {"_author", "_name"}),
        ("print(a?.author ?? a?.owner)", {"_author", "_owner"}),
        ("print(a?.b == 1 && a?.c == 2 && a?.d == 3)", {"_b", "_c", "_d", "_holds"}),
        ("print(statuses[a] ?? 0, a.categories[0] ?? 0)", {"_status", "_category"}),
        ('print(a["Content-Type"] ?? 0, a["é"] ?? 0)', {"_content_type", "_item"}),
        ("print(first(statuses) ?? 0)", {"_status"}),
        ('print(Note { ...a, title: "b" })', {"_note"}),
        ("let { title } = a.draft  title", {"_draft"}),
        ("for { title } in statuses { print(title) }", {"_status"}),
        ("let [head, ...rest] = a.words  [head, rest]", {"_words"}),
        ("print(try { len(a) })", {"_len_outcome", "_error"}),
    ],
)
def test_names(body, expected):
    assert temporaries(body) == expected


@pytest.mark.parametrize(
    ("body", "result"),
    [
        ('let _note = "own"  return [notes.get(1)?.title, _note]', ["one", "own"]),
        ('let _note = "own"  return [Note { ...{ title: "b" } }.title, _note]', ["b", "own"]),
        ("return [notes.get(1)?.title, notes.get(2)?.title]", ["one", None]),
        # The `:=` of the comprehension assigns in the function of the outer lambda.
        (
            "return [a] |> map(r => { let _n = 5  return [[r] |> map(x => x.n ?? 0), _n] })",
            [[[1], 5]],
        ),
        ("a.step |> map(x => { let y = x + 1  y })", [2]),
        ('return [a ?? fail(404, "none"), match 0 { _ -> { a = 2  a } }][0].n', 1),
    ],
)
def test_a_temporary_changes_no_other_value(body, result):
    with App(compile_text(PROGRAM.replace("BODY", body)), StandaloneEngine(None)) as app:
        assert app.call("A", "f", [{"n": 1, "step": [1]}, []]) == result

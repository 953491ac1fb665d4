"""The compiler's analysis of what a handler may modify."""

from pathlib import Path

import pytest

from somac.codegen import may_change
from somac.frontend.program import handlers_of
from somac.load import load

CELLS = """
cell Shop {{
    memory {{ orders: Map<String, Int> [persistent]  log: List<String> }}
    state order {{ initial: new  new -> paid }}
    on add(id: String) {{ orders.set(id, 1) }}
    on total() {{ orders.len }}
    on asked(x: Any) {{ {body} }}
}}
cell Other {{ on heard(x: Any) {{ x }}  on told(x: Any) {{ next_id() }} }}
"""

READS = [
    "orders.get(x) ?? 0",
    "for k in orders.keys { print(k, orders.get(k)) }",
    "get_status(x)",
    "valid_transitions(x)",
    'read_file("names.txt")',
    "sleep(1)",
    "random(idiv(now_ms(), 1000))",
    "total()",
    'delegate("Other", "heard", x)',
    "[1, 2] |> map(n => n * 2)",
    "{ id: x }",
    "let f = n => n + 1  f(2)",
    "{ set: x }.set",
    'response(200, html("<p>{total()}</p>"))',
]
CHANGES = [
    "orders.set(x, 1)",
    "orders.delete(x)",
    "x |> orders.delete",
    'log.append("a")',
    'log.append("a")',
    'transition(x, "paid")',
    "next_id()",
    "emit heard(x)",
    'publish("news", x)',
    'delegate("Other", "told", x)',
    'delegate("Other", x, x)',
    "told(x)",
    "add(x)",
    'print("{add(x)}")',
    "[1, 2] |> map(n => add(n))",
    "[1, 2] |> any(n => { add(n) true })",
    "let f = n => add(n)  f(2)",
    "let f = n => add(n)  [1] |> map(f)",
    "try { add(x) }",
    "if x == 1 { add(x) }",
    "match x { 1 -> add(x)  _ -> 0 }",
    'write_file("a.txt", x)',
    'write_csv("a.csv", [x])',
    'http_request("GET", "http://localhost/")',
    'http_request("POST", "http://localhost/", { json: x })',
    'link("localhost:1")',
]


def changes(body: str, folder: Path) -> bool:
    path = folder / "app.cell"
    path.write_text(CELLS.format(body=body), "utf-8")
    loaded = load(str(path))
    assert loaded.program is not None, loaded.diagnostics
    cell = loaded.program.cells[0]
    return may_change(loaded.program, handlers_of(cell)["asked"])


@pytest.mark.parametrize("body", READS)
def test_read_only_handlers_are_recognized(body: str, tmp_path: Path) -> None:
    assert not changes(body, tmp_path)


@pytest.mark.parametrize("body", CHANGES)
def test_mutating_handlers_are_never_missed(body: str, tmp_path: Path) -> None:
    assert changes(body, tmp_path)


def test_the_analysis_terminates_on_infinite_recursion(tmp_path: Path) -> None:
    assert not changes("asked(x)", tmp_path)
    assert changes("asked(add(x))", tmp_path)

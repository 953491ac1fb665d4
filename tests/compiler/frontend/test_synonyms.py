"""Synonyms give the results of their preferred names, and keep the digests of stored code."""

import re

import pytest

from somac.frontend import nodes as n
from somac.frontend.ast_walk import walk
from somac.frontend.catalogue.synonyms import BUILTIN_SYNONYMS, SLOT_SYNONYMS
from somac.load import load_text
from tests.support.commands import call_soma

PROGRAM = """cell Shop {
    memory { stock: Map<String, Int> [persistent]  log: List<Int> [persistent] }
    on run() {
        stock.put("tea", 3)
        stock.put("milk", 4)
        stock.remove("milk")
        log.push(7)
        let sizes = [stock.size, stock.count, len(log.all), len(log.entries)]
        [sizes, stock.contains("tea"), [3, 2, 1] |> top(2), 1.0 |> ln]
    }
}
"""

STORED_CODE = """cell Shop {
    memory { ranks: Map<String, List<Int>> [persistent]  seen: Map<String, Int> [persistent] }
    migrate 1 { convert ranks(old: List<Int>) { old |> top(3) } }
    workflow tally(id: String) {
        seen.put(id, seen.size)
        step waiting: until seen.contains("go") [timeout 3d]
        seen.remove(id)
    }
    on begin(id: String) { tally(id) }
}
"""
DIGESTS = {"569c7152d93a", "8e6162cd", "84691534", "e8b3a3bd", "90cfb6ec"}
"""What Soma 0.8.0 stores for that migration, and for the positions of that workflow."""


def test_synonyms_give_the_results_of_their_preferred_names(soma_on):
    assert soma_on(PROGRAM, "run").out == "[[1, 1, 1, 1], true, [3, 2], 0.0]\n"


def test_no_later_pass_sees_a_synonym():
    program = load_text(PROGRAM, "app.cell").program
    uses = (n.Call, n.Field, n.Method, n.Name)
    names = {node.name for node in walk(program.cells[0]) if isinstance(node, uses)}
    assert {"set", "take", "log"} <= names
    assert names.isdisjoint({*BUILTIN_SYNONYMS, *SLOT_SYNONYMS})


@pytest.mark.parametrize(
    ("code", "result"),
    [
        ("on load(xs: List<Int>, n: Int) { n }  on run() { [5, 6] |> load(1) }", "1"),
        ("on run() { let row = { size: 42 }  row.size }", "42"),
        ("memory { s: Map<String, Int> }  on run() { let s = { count: 9 }  s.count }", "9"),
    ],
    ids=["handler", "field", "variable"],
)
def test_the_names_of_a_program_are_no_synonyms(soma_on, code, result):
    assert soma_on(f"cell A {{ {code} }}", "run").out == f"{result}\n"


def test_stored_code_keeps_its_digests(tmp_path):
    (tmp_path / "app.cell").write_text(STORED_CODE)
    call_soma("build", tmp_path / "app.cell", "-o", tmp_path / "dist").check()
    generated = "".join(path.read_text() for path in tmp_path.glob("dist/app/*.py"))
    assert set(re.findall(r"[0-9a-f]{8,}", generated)) >= DIGESTS

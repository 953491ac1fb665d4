"""The prover and the explorer follow declared types."""

from contextlib import closing

import pytest

from somac.check import check
from somac.frontend.diagnostics import Severity
from somac.load import load_text
from somac.manifest import Manifest
from somac.verify.prover import prove
from somac.verify.search import SearchBudget
from somac.verify.search.explorer import ProgramExplorer
from somac.verify.search.replay import broken_after

pytestmark = pytest.mark.slow

PROGRAM = """
cell type Status { variants { Open = "open", Done = "done" } }
cell type Door { variants { Open, Shut } }
cell type File { size: Int }
cell type Box { size: Int, count: Int, label: String? }
cell type Size { size: Int [ge(0)] }
cell type Shelf { box: Box }
cell type Resize { box: Size }
cell type Draft { n: Int = 3, status: Status = Status.Open }
cell type Task { owner: UUID = "0F8FAD5B-D9CB-469F-A165-70867728950E", n: Int = idiv(7, 2) }
cell C {
    memory { n: Map<String, Int> [persistent] }
    rule "r" (n.get(_id) ?? 0) >= 0
    on reset() { n.set("zero", 0) }
    %s
}
"""

# Each program is correct with the first text in place of `§`, and wrong with the second.
PAIRS = {
    "a constraint": ("on f(id: String, x: Int [ge(§)]) { n.set(id, x - 5000) }", "5000", "4999"),
    "decimal places": (
        "on f(id: String, x: Decimal [places(§)]) { if x != decimal(x, 1) { n.set(id, -1) } }",
        "1",
        "2",
    ),
    "a constrained id": ("on f(id: String [email]) { n.set(id, §) }", "1", "-1"),
    "a constrained slot": (
        "memory { m: Map<String, Int [ge(§)]> } on f(id: String, x: Int) {"
        " m.set(id, x)  n.set(id, x) }",
        "0",
        "-1",
    ),
    "an enum": (
        "on f(id: String, s: Status) { n.set(id, match s { Open -> 1  Done -> § }) }",
        "0",
        "-1",
    ),
    "a shared variant name": (
        'on f(id: String) { if to_string(Door.Open) § "Open" { n.set(id, -1) } }',
        "!=",
        "==",
    ),
    "a patch": (
        "on f(id: String, p: §) { if p.size == () { n.set(id, -1) } }",
        "File",
        "Patch<File>",
    ),
    "a field that a nested patch cannot have": (
        "on f(id: String, p: Patch<§>) { let old: Shelf = { box: { size: 1, count: 2 } }"
        "  let new = { ...old, ...p }  n.set(id, new.box.count) }",
        "Resize",
        "Shelf",
    ),
    "a field that a nested patch omits": (
        "on f(id: String, p: Patch<Resize>) { let old: Shelf = { box: { size: §, count: 2 } }"
        "  let new = { ...old, ...p }  if p.box != () { n.set(id, new.box.size) } }",
        "1",
        "-1",
    ),
    "a record and its literal": (
        "on f(id: String) { let box: Box = { size: 1, count: 2 }"
        "  if box == { size: 1, count: 2 } { n.set(id, §) } }",
        "1",
        "-1",
    ),
    "a field named size": (
        "on f(id: String) { let file = { size: § }  n.set(id, file.size) }",
        "0",
        "-1",
    ),
    "a row without a field": (
        "memory { m: Map<String, Draft> } on g(id: String) { m.set(id, { n: 1 }) }"
        ' on f(id: String) { let d = m[id]  require d != () else 404 "no"'
        '  n.set(id, without(d, "status").n - §) }',
        "1",
        "2",
    ),
    "a default": ("on f(id: String) { let d: Draft = {}  n.set(id, d.n - §) }", "3", "4"),
    "the stored form of a field's default": (
        'on f(id: String) { let t: Task = {}  if to_string(t.owner) != "§" { n.set(id, -1) } }',
        "0f8fad5b-d9cb-469f-a165-70867728950e",
        "0F8FAD5B-D9CB-469F-A165-70867728950E",
    ),
    "the stored form of a parameter's default": (
        'on _start(at: DateTime = "2028-01-01T01:00:00+01:00") { at }'
        ' on f(id: String) { if to_string(_start()) != "§" { n.set(id, -1) } }',
        "2028-01-01T00:00:00.000Z",
        "2028-01-01T01:00:00+01:00",
    ),
    "a computed default": ("on f(id: String) { let t: Task = {}  n.set(id, t.n - §) }", "3", "4"),
    "a widened Int": (
        'on f(id: String) { let x: § = 1  if to_string(x) != "1" { n.set(id, -1) } }',
        "Int",
        "Float",
    ),
    "arithmetic on dates": (
        "on f(id: String, due: Date) { if due + 1d > due { n.set(id, §) } }",
        "1",
        "-1",
    ),
    "Int keys": (
        "memory { m: Map<Int, Int> } on g(k: Int) { m.set(k, 1) }"
        " on f(id: String) { for k in m.keys { n.set(id, §) } }",
        "max(k, 0)",
        "k - 2",
    ),
    "generated UUIDs": (
        "memory { m: Map<UUID, Int> } on g() { m.set(uuid(), 1) }"
        " on f(id: UUID) { if m.has(id) { n.set(id, §) } }",
        "1",
        "-1",
    ),
    "a sum": ("on f(id: String) { n.set(id, sum([2, 3]) - §) }", "5", "6"),
    "a return from an if expression": (
        "on f(id: String, x: Int) { let y = if x < § { return -1 } else { x }  n.set(id, y)  y }",
        "0",
        "-1",
    ),
    "get or fail": (
        "on g(id: String) { n.set(id, 0) }"
        ' on f(id: String) { n.set(id, (n[id] ?? fail(404, "no")) § 1) }',
        "+",
        "-",
    ),
}


def program_of(body, text):
    loaded = load_text(PROGRAM % body.replace("§", text))
    assert loaded.program is not None, loaded.diagnostics
    found = check(loaded.program, Manifest())
    errors = [error for error in found if error.severity is Severity.ERROR]
    # A515 is a condition that the types decide, which the prover must know too. So must it
    # know the default that a field gets if a record omits it (E650).
    assert [error.message for error in errors if error.code not in ("A515", "E650")] == []
    return loaded.program


@pytest.mark.parametrize("name", PAIRS)
def test_only_the_correct_program_is_proved_and_the_search_breaks_the_other(name):
    body, right, wrong = PAIRS[name]
    assert prove(program_of(body, right), Manifest())["r"].proved
    faulty = program_of(body, wrong)
    assert not prove(faulty, Manifest())["r"].proved
    explorer = ProgramExplorer(faulty, Manifest())
    with closing(explorer.world):
        assert "r" in explorer.search(SearchBudget(seconds=5, states=2000)).violations


def test_a_counterexample_is_replayed_with_wire_names(tmp_path):
    (tmp_path / "soma.toml").write_text('[package]\nname = "app"\n')
    (source := tmp_path / "app.cell").write_text(PROGRAM % PAIRS["an enum"][0].replace("§", "-1"))
    assert broken_after(source, "r", ['C.f("a", "done")'])
    assert not broken_after(source, "r", ['C.f("a", "open")'])

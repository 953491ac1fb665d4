"""Which events may reveal what an earlier transaction has read from protected rows."""

import pytest

from somac.analyses.protected_flow import protected_flow
from somac.load import load_text

PROGRAM = """cell type Doc { owner: String, title: String }
cell A {
    memory { docs: Map<Int, Doc> }
    policy "own" for doc in docs { doc.owner == caller.user }
    on _same(value: Any) { value }
    on _label(value: Any) { if value == "" { return "empty" }  "full" }
    on _tell(value: Any) { publish("told", value) }
    on start(id: Int) { later work(id, docs[id]?.title ?? "") }
    on work(id: Int, title: String) { %s }
    on sweep() { let first = docs[1]?.title ?? ""; let plain = "a"; %s }
}"""


def reveals(in_job="1", in_sweep="1"):
    loaded = load_text((PROGRAM % (in_job, in_sweep)).replace("; ", "\n"))
    assert loaded.program, loaded.diagnostics
    flow = protected_flow(loaded.program)
    if flow.with_earlier_data:
        return "data"
    return "keys" if flow.with_earlier_keys else ""


@pytest.mark.parametrize(
    "way",
    [
        "let y = VALUE; _tell(y)",
        "let r = { a: VALUE, b: OTHER }; _tell(r.a)",
        "let f = v => v; f(OTHER); _tell(f(VALUE))",
        "_same(OTHER); _tell(_same(VALUE))",
        '_tell(VALUE == "x")',
        '_tell(if VALUE == "x" { 1 } else { 2 })',
        "_tell(_label(VALUE))",
        '_tell(["x", "y"] |> filter(v => v == VALUE))',
        'let y = 0; match VALUE { "x" -> { y = 1 } _ -> () }; _tell(y)',
    ],
)
def test_earlier_data_is_followed_in_every_way_and_its_neighbour_is_not(way):
    def code(value, other):
        return way.replace("VALUE", value).replace("OTHER", other)

    assert reveals(in_job=code("title", '"a"')) == "data"
    assert reveals(in_job=code('"a"', "title")) == ""
    assert reveals(in_sweep=f"each 9 n in [1] {{ {code('first', 'plain')} }}") == "data"
    assert reveals(in_sweep=f"each 9 n in [1] {{ {code('plain', 'first')} }}") == ""


@pytest.mark.parametrize(
    ("in_job", "in_sweep", "expected"),
    [
        ("print(docs[id]); _tell(id)", "1", "keys"),
        ("_tell(id)", "1", "data"),
        ("_tell(docs[1])", "1", ""),
        ("each 9 n in [title] { _tell(n) }", "1", "data"),
        ("1", "_tell(first); each 9 n in [1] { print(n) }", ""),
        ("1", "each 9 n in [1] { let doc = docs[n]; _tell(doc) }", ""),
        ("1", "each 9 n in [1] { print(n) }; _tell(first)", "data"),
        ("1", "each 9 doc in docs.values { _tell(doc) }", "keys"),
        ("1", "each 9 t in docs.values |> map(d => d.title) { _tell(t) }", "data"),
    ],
)
def test_only_what_a_transaction_does_not_read_itself_counts(in_job, in_sweep, expected):
    assert reveals(in_job, in_sweep) == expected

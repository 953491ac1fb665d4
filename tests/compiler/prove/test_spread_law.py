"""A law: a rule about `{ x: 1, ...record }` is proved only if it holds for a real call."""

import pytest

from somac.load import load_text
from somac.manifest import Manifest
from somac.verify.prover import prove
from somart import App, StandaloneEngine
from tests.support.programs import compile_program

pytestmark = pytest.mark.slow

PROGRAM = """
cell type Row { id: Int }
cell type Batch { head: Row, rows: List<Row> }
cell type Wide { id: Int, %s }
cell A {
    memory { n: Map<String, Int> [persistent] }
    rule "r" [unchecked] for x in n { x >= 0 }
    on f(row: Row, batch: Batch) { %s  n["k"] }
    on _store(wide: Wide) { let both = { x: 1, ...wide }  n.set("k", both.x ?? -1) }
}"""
SOURCES = [
    "_store(row)",
    "_store(batch.head)",
    "for item in batch.rows { _store(item) }",
    '_store(without({ ...row, z: 1 }, "z"))',
]


@pytest.mark.parametrize("source", SOURCES)
@pytest.mark.parametrize("field", ["x: Int?", "x: Int = 2", "x: Int = -2", "y: Int?"])
def test_the_verdict_agrees_with_a_call(field, source):
    program, row = load_text(PROGRAM % (field, source)).program, {"id": 1}
    spec = compile_program(program)
    with App(spec, StandaloneEngine()) as app:
        holds = app.call("A", "f", [row, {"head": row, "rows": [row]}]) >= 0
    assert prove(program, Manifest())["r"].proved == holds

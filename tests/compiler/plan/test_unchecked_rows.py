"""Without an edition, a query finds the rows that have `()` in spite of their type."""

import pytest

from somart import App
from tests.backends.postgres.sharded_nodes import compiled

SOURCE = """
cell type Row { n: Int, done: Bool }
cell A {
    memory { rows: Map<String, Row> }
    on fill(row: Any) { rows.set("a", row) }
    on counts(row: Any) { [rows.values |> count(r => TEST), [row] |> count(r => TEST)] }
}"""


@pytest.mark.parametrize("test", ["!(r.n > 0)", "r.n != 1", "r.done != true"])
def test_a_negated_condition_matches_unit(test):
    row = dict.fromkeys(("n", "done"))
    with App(compiled(SOURCE.replace("TEST", test), edition=None)) as app:
        app.call("A", "fill", [row])
        assert app.call("A", "counts", [row]) == [1, 1]

"""Tuples compare as they sort, with and without an index."""

import itertools
import operator

import pytest

from somart import App, StandaloneEngine
from somart.core.values import Variant
from somart.core.values.scalars import SCALARS
from tests.support.programs import compile_text

OPERATORS = {"<": operator.lt, "<=": operator.le, ">": operator.gt, ">=": operator.ge}
ASCENDING = {
    name: sorted(scalar.samples)[:2] for name, scalar in SCALARS.items() if scalar.is_ordered
}
ASCENDING["Level"] = [Variant("Level", "Low"), Variant("Level", "High")]


def started(source):
    return App(compile_text(source), StandaloneEngine())


@pytest.mark.slow
@pytest.mark.parametrize("op", OPERATORS)
@pytest.mark.parametrize("declared", ASCENDING)
def test_a_cursor_with_optional_fields_selects_the_rows_beyond_it(declared, op):
    way, values = "desc" if "<" in op else "asc", [None, *ASCENDING[declared]]
    test = f"(r.a, r.b, r.id) {op} (a, b, id)"
    source = f"""cell type Level {{ variants {{ Low, High }} }}
    cell type Row {{ id: Int, a: {declared}?, b: {declared}? }}
    cell A {{
        memory {{ rows: Map<Int, Row> [persistent] }}
        on put(row: Row) {{ rows.set(row.id, row) }}
        on page(a: {declared}?, b: {declared}?, id: Int?) {{
            let cursor = (a, b, id)
            [rows.values |> filter(r => {test})
                |> sort_by("a", "{way}", "b", "{way}", "id", "{way}") |> take(4) |> map(r => r.id),
             rows.values |> filter(r => (r.a, r.b, r.id) {op} cursor) |> len(),
             rows.values |> map(r => {test})]
        }}
    }}"""
    ranks = [(a, b, at) for at, (a, b, _) in enumerate(itertools.product(range(3), range(3), "xy"))]
    with started(source) as app:
        for a, b, at in ranks:
            app.call("A", "put", ({"id": at, "a": values[a], "b": values[b]},))
        for a, b, at in [*ranks, (0, 0, -1), (1, 2, -1)]:
            holds = [OPERATORS[op](rank, (a, b, at)) for rank in ranks]
            ids = sorted(itertools.compress(range(len(ranks)), holds), reverse=way == "desc")
            page = app.call("A", "page", (values[a], values[b], None if at < 0 else at))
            assert page == [ids[:4], len(ids), holds]


@pytest.mark.parametrize("op", OPERATORS)
def test_an_absent_component_precedes_all_tuple_keys(op):
    source = f"""cell A {{
        memory {{ rows: Map<(Int, Int), Int> [persistent] }}
        on put(a: Int, b: Int) {{ rows.set((a, b), 0) }}
        on beyond(a: Int?, b: Int?) {{ rows.keys |> filter(k => k {op} (a, b)) |> take(9) }}
    }}"""
    keys = [[1, 1], [1, 2], [2, 1], [2, 2]]
    with started(source) as app:
        for key in keys:
            app.call("A", "put", key)
        for a, b in itertools.product((None, 1, 2), repeat=2):
            expected = [key for key in keys if OPERATORS[op](key, [a or 0, b or 0])]
            assert app.call("A", "beyond", (a, b)) == expected

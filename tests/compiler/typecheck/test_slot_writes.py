"""Dynamic values are checked when they are written to a typed slot."""

import pytest

from somart.core.errors import SomaError
from tests.compiler.typecheck.typed_programs import running

PROGRAM = """
cell type Line { sku: String, price: Float }
cell type Order { id: Int, lines: List<Line>, note: String? }
cell A {
    memory { orders: Map<String, Order> log: List<Int> seen: Map<String, Int> }
    memory { free: Map<String, Any> }
    on put(value: Any) { seen.set("put", 1) orders.set("a", value) orders.get("a") }
    on note(value: Any) { log.append(value) free.set("a", value) log.list }
    on size() { seen.len + orders.len }
}
"""
LINE = {"sku": "tea", "price": 2}


@pytest.fixture(scope="module")
def app():
    with running(PROGRAM) as found:
        yield found


@pytest.mark.parametrize(
    ("value", "problem"),
    [
        ({"id": "1", "lines": []}, 'id: expected Int, got "1"'),
        ({"id": True, "lines": []}, "id: expected Int, got true"),
        ({"id": 1}, "lines: expected List<Line>, got nothing"),
        ({"id": 1, "lines": [LINE, {**LINE, "sku": 5}]}, "lines[1].sku: expected String, got 5"),
        ({"id": 1, "lines": [], "x": 0}, 'expected a field of Order (id, lines, note), got "x"'),
        (None, "expected Order, got null"),
    ],
)
def test_a_value_that_does_not_fit_fails_the_transaction(app, value, problem):
    with pytest.raises(SomaError) as raised:
        app.call("A", "put", [value])
    assert str(raised.value) == f"slot 'orders' holds Order: {problem}"
    assert app.call("A", "size") == 0


def test_a_value_that_fits_is_stored_unchanged():
    with running(PROGRAM) as app:
        order = {"lines": [LINE], "id": 1}
        assert app.call("A", "put", [order]) == order | {"note": None}
        assert app.call("A", "note", [3]) == [3]
        with pytest.raises(SomaError, match="slot 'log' holds Int: expected Int, got 3"):
            app.call("A", "note", [3.5])

"""Record types, optional types and defaults. Names that are not types are only documentation."""

import pytest

from somart.core.errors import SomaError
from tests.compiler.check.checked_programs import app_of, errors, findings

ORDER = "cell type Order { id: String amount: Int note: String? price: Money } "


@pytest.mark.parametrize(
    "value",
    [
        '{ id: "a", amount: 1 }',
        '{ id: "a", amount: 1, note: () }',
        'Order { id: "a", amount: 1, note: "x" }',
        '{ id: "a", amount: n, note: () }',
        '{ "{n}": "a" }',
        "n",
        "made(n)",
    ],
)
def test_values_that_may_fit_are_accepted(value):
    cell = "cell A { memory { s: Map<String, Order> } on made(n: Int) { n }"
    assert errors(f'{ORDER}{cell} on f(n: Int) {{ s.set("a", {value}) }} }}') == []


@pytest.mark.parametrize(
    ("value", "message"),
    [
        ('{ id: "a" }', "field 'amount' of 'Order' is missing"),
        ('Order { id: "a", amount: "1" }', "field 'amount' of 'Order': expected Int, got String"),
        (
            '{ id: "a", amount: 1, nte: 1 }',
            "'Order' has no field 'nte' (did you mean 'note'?)",
        ),
        ("5", "expected Order, got Int"),
    ],
)
def test_values_that_cannot_fit_are_rejected(value, message):
    cell = "cell A { memory { s: Map<String, Order> l: List<Order> }"
    text = f'{ORDER}{cell} on f() {{ s.set("a", {value}) }} on g() {{ l.append({value}) }} }}'
    assert [d.message for d in findings(text) if d.code == "E186"] == [message, message]


@pytest.mark.parametrize(
    "cell",
    [
        "cell A { on f(o: Strng) { o } }",  # not checked unless a record is declared
        f"{ORDER} cell A {{ on f(o: Strng, p: Id, t: T) {{ o }} }}",
        'cell A { memory { s: Map<String, Int> } on f() { s.set("a", "text") } }',
        "cell type Order { id: Id of: Customer } cell A { }",
    ],
)
def test_unknown_type_names_are_not_checked(cell):
    assert errors(cell) == []


CALLS = """
cell A {
    on page(first: Int, limit: Int = 20, from: String?) { [first, limit, from] }
    on fast(n: Int, m: Int = 3) { return n * m }
    on sum(n: Int, step: Int = 2) { let s = 0 for i in range(0, n) { s += step } s }
    on run() { [page(1), page(1, 2), page(1, 2, "x"), fast(2), fast(2, 2), sum(3), sum(3, 1)] }
    on told() { delegate("A", "page", 5) }
}
cell B { on hear(a: Int, b: Int = 2) { print(a, b) } }
cell C { on say() { emit hear(1) } }
"""


def test_a_call_may_omit_trailing_arguments(capsys):
    assert errors(CALLS) == []
    with app_of(CALLS) as app:
        pages = [[1, 20, None], [1, 2, None], [1, 2, "x"]]
        assert app.call("A", "run") == [*pages, 6, 4, 6, 3]
        assert app.call("A", "told") == [5, 20, None]
        assert app.call("A", "page", [7]) == [7, 20, None]
        app.call("C", "say")
        assert capsys.readouterr().out == "1 2\n"
        with pytest.raises(SomaError, match=r"page\(\) expected at least 1 argument, got 0"):
            app.call("A", "page")
        with pytest.raises(SomaError, match=r"page\(\) expected at most 3 arguments, got 4"):
            app.call("A", "page", [1, 2, 3, 4])


def test_a_call_with_too_few_or_too_many_arguments_is_rejected():
    cell = "cell A {{ on f(a: Int, b: Int = 1) {{ a }} on g() {{ {} }} }}"
    assert errors(cell.format("f(1) f(1, 2)")) == []
    assert errors(cell.format("f()")) == errors(cell.format("f(1, 2, 3)")) == ["E203"]

"""Which variables a run can store, and under which types."""

import pytest

from somac.check import check
from somac.frontend.diagnostics import Severity
from somac.load import load_text
from somac.manifest import Manifest

PROGRAM = """cell type Order {{ total: Int [was sum], note: String?, price: Decimal = 1 }}
cell type Size {{ variants {{ Small, Large(Int) }} }}
cell Shop {{
    memory {{ orders: Map<String, Order> [persistent]  seen: Map<String, String> [persistent] }}
    on order() -> Order {{ {{ total: 1 }} }}
    on pair() {{ (1, "a") }}
    on untyped() {{ {{ n: 1 }} }}
    on same<T>(value: T) -> T {{ value }}
    workflow flow(
        id: String, xs: List<Int>, all: List<Order>, at: DateTime, size: Size, any: Any
    ) {{
        {}
        step waiting: sleep 1h
        {}
    }}
}}"""

AS_RELEASED = [
    ("1", "Int"),
    ('"a {id}"', "String"),
    ("1.5 * 2", "Float"),
    ("decimal(1.5)", "Decimal"),
    ("3d", "Int"),
    ("len(xs) > 0", "Bool"),
    ("at + 3d", "DateTime"),
    ("at - at", "Int"),
    ("today()", "Date"),
    ("uuid()", "UUID"),
    ("Large(1)", "Size"),
    ("any", "Any"),
    ("any.name", "Any"),
    ("order()", "Order"),
    ("order().note", "String?"),
    ("Order { total: 1 }", "Order"),
    ("orders[id]", "Order?"),
    ("orders[id] ?? order()", "Order"),
    ('orders[id] ?? fail(404, "none")', "Order"),
    ("orders.keys", "List<String>"),
    ("orders.values |> filter(o => o.note != ())", "List<Order>"),
    ('all |> sort_by("total") |> take(2)', "List<Order>"),
    ("all |> map(o => o.total)", "List<Int>"),
    ("all |> map(o => { total: o.total })", "List<Map>"),
    ("all + all", "List<Order>"),
    ("all[0]", "Order"),
    ("[order(), order()]", "List<Order>"),
    ("[]", "List"),
    ("(1, 2)", "List<Int>"),
    ('(1, "a")', "List"),
    ("range(0, 3)", "List<Int>"),
    ("sum(xs)", "Int"),
    ("if len(xs) > 0 { all } else { all }", "List<Order>"),
    ("{ at, n: 1 }", "Map"),
    ("{ order: order() }.order", "Any"),
    ("{ ...order(), total: 2 }", "Map"),
    ("push(all, order())", "List"),
    ("push(all, order())[0]", "Any"),
    ("push(all, order()) |> filter(o => o.total > 0)", "List"),
    ("all |> group_by(o => o.total)", "Map"),
    ('split(id, ",")', "List"),
    ("enumerate(all)", "List"),
    ("[1, 2.5]", "List"),
    ("[...xs, 1]", "List<Int>"),
    ("2 * decimal(1.5)", "Decimal"),
]
"""The types under which 0.4.0 stores these values. Its runs would be misread under others."""

OTHERS = [
    ("match size { Small -> 0, Large(n) -> n }", "Int"),
    ("first(xs) ?? 0", "Int"),
    ("orders[id]?.total", "Int?"),
    ("3d + utc_now()", "DateTime"),
    ("xs[0] / 2", "Any"),
    ("if len(xs) > 0 { 1 } else { 2.5 }", "Float"),
    ('if len(xs) > 0 { 1 } else { "a" }', "Any"),
    ("if len(xs) > 0 { 1 } else { () }", "Int?"),
    ("()", "Any"),
    ("untyped()", "Map"),
    ("pair()", "List"),
    ("same(order())", "Order"),
    ("try { order() }", "Map"),
    ("try { order() }?", "Order"),
    ("to_int(id)", "Int?"),
    ("all |> find(o => o.total > 0)", "Order?"),
    ('all |> max_by("total")', "Order?"),
    ("xs |> reduce(0, (a, b) => a + b)", "Int"),
    ('from_json("[]", List<Order>)', "List<Order>"),
    ('from_json("[]")', "Any"),
    ("bytes(id)", "Bytes"),
    ('markup("<b>{id}</b>")', "Any"),
    ('join(xs |> map(n => "{n}"), ",")', "String"),
]


def lowered(before, after="seen.set(id, to_string(x))"):
    """Return the stored types at the step, and the diagnostics about types and workflows."""
    loaded = load_text(PROGRAM.format(before, after))
    assert loaded.diagnostics == ()
    diagnostics = check(loaded.program, Manifest())
    relevant = [x for x in diagnostics if x.severity is Severity.ERROR or x.code == "A269"]
    return loaded.program.workflows[0].spec.steps[-1].variables, relevant


@pytest.mark.parametrize(("value", "stored"), [*AS_RELEASED, *OTHERS])
def test_a_value_is_stored_without_a_declared_type(value, stored):
    variables, diagnostics = lowered(f"let x = {value}")
    assert (variables["x"], diagnostics) == (stored, [])


@pytest.mark.parametrize(
    ("code", "stored"),
    [
        ("let x = 1  x += 2", "Int"),
        ("let x = 1  x = x + decimal(0.5)", "Decimal"),
        ("let x = 1  if len(xs) > 0 { x = () }", "Int?"),
        ("let y = 1  y = ()  let x = y", "Int?"),
        ("let x = 1.5  if len(xs) > 0 { x = 2 }", "Any"),
        ("let x = order()  x = { ...x, total: 2 }", "Order"),
        ("let x = order()  x = any", "Order?"),
        ("let x = orders[id]  require x != () else 404 id", "Order"),
        ("let (x, _) = pair()", "Any"),
        ("let { total: x } = order()", "Int"),
        ("step a: let x = untyped()", "Any"),
        ("step a: let x = all order() for n in xs", "List<Order>"),
        ('let x = 1  step a: sleep 1h  seen.set(id, "{x}")  let x = "a"', "Any"),
    ],
)
def test_the_stored_type_holds_every_value_of_a_variable(code, stored):
    variables, diagnostics = lowered(code)
    assert (variables["x"], diagnostics) == (stored, [])


@pytest.mark.parametrize(
    ("before", "after"),
    [
        ("let x = order()  require x.note != () else 404 id", "seen.set(id, x.note)"),
        (
            "let x = orders[id]  let known = x != ()",
            "if known { step b: sleep 1h  print(x.total + 1) }",
        ),
        ("require len(xs) > 0 else 404 id", "print(first(xs) + 1)"),
    ],
)
def test_a_test_of_a_variable_holds_after_a_step(before, after):
    assert lowered(before, after)[1] == []


def test_the_status_of_a_try_can_be_read_before_each_step_of_a_loop():
    body = "let o = try { order() }  print(o.status)  step a: sleep 1h  print(n, o.value)"
    assert lowered(f"for n in xs {{ {body} }}", "")[1] == []


def test_the_item_of_a_loop_is_stored_as_the_list_now_has_it():
    source = PROGRAM.format("xs = [first(xs)]  for x in xs { step a: sleep 1h  print(x) }", "")
    (workflow,) = load_text(source).program.workflows
    assert workflow.spec.steps[0].variables["x"] == "Int?"


def test_a_parameter_can_be_declared_again():
    before = 'undo { seen.delete(id) }  step a: sleep 1h  let xs = "{xs}"'
    variables, diagnostics = lowered(before, "seen.set(id, xs)")
    assert (variables["xs"], diagnostics) == ("Any", [])


def test_an_error_that_the_stored_type_hides_is_reported():
    (hidden,) = lowered("let x = push(all, order()) |> drop(1)", "print(first(x).total)")[1]
    assert (hidden.code, hidden.severity) == ("A371", Severity.ERROR)
    assert "`first(x)` may be `()`" in hidden.message
    (error,) = lowered("let x = all", "print(first(x).total)")[1]
    assert error.severity is Severity.ERROR

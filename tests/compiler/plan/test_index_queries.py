"""Which queries can use an index, and how `soma explain` reports them."""

import pytest

from somac.check import check
from somac.frontend.program import Program
from somac.load import load_text
from somac.manifest import Manifest
from somac.plan.program_plans import plans_of
from somac.reports.query_plans import plans, plans_text
from tests.support.programs import load_program


def program(handler: str) -> Program:
    """Wrap a handler in a cell with orders and their state machine."""
    text = f"""cell Shop {{
    memory {{ orders: Map<String, Map> names: Map<String, String> }}
    state life {{ initial: queued queued -> done }}
    {handler}
    on fits(o: Map) {{ o.total > 5 }}
}}"""
    return load_program(text)


FOUND = {
    "on f(c: String) { orders.values |> filter(o => o.customer == c) }": ("customer",),
    "on f(c: String) { filter(orders.values, o => c == o.customer && fits(o)) }": (
        "customer",
        "total",
    ),
    "on f(c: Int) { orders.values |> filter(o => o.total > c && o.customer == 1) }": (
        "customer",
        "total",
    ),
    "on f(m: Map) { orders.values |> any(o => o.due <= idiv(now_ms(), 1000) - m.days * 1d) }": (
        "due",
    ),
    'on f() { orders.values |> find(o => get_status(o.id) == "queued") }': ("get_status(id)",),
    'on f() { for o in orders.values { if get_status(o.id) == "queued" { return o } } }': (
        "get_status(id)",
    ),
    'on f(n: Int) { orders.values |> sort_by("due", "desc") |> take(n) }': ("due desc",),
    'on f() { orders.values |> filter(o => o.a == 1) |> sort_by("due") |> take(3) }': ("a", "due"),
}
FOUND['on f() { orders.values |> agg("kind", "kind:count") }'] = ("kind",)
FOUND["on f(c: String) { orders.values |> filter(o => o.customer == c || o.total > 1) }"] = (
    "customer",
)
FOUND["on f() { for x in orders.values { if x.a == 1 { orders.delete(x.id) } } 0 }"] = ("a",)
FOUND["on f(c: String) { orders.values |> filter(o => fits(o) && o.customer == c) }"] = (
    "customer",
    "total",
)
FOUND['on f() { orders.values |> filter(o => fits(o)) |> sort_by("due") |> take(3) }'] = ("due",)
NOT_FOUND = [
    'on f() { orders.values |> agg("kind", "price:sum") }',
    "on f() { orders.values |> filter(o => o.customer == o.payer) }",
    "on f() { orders.values |> filter(o => o.total == random()) }",  # differs for each row
    "on f() { orders.values |> filter(o => o.total == next_id()) }",
    "on f() { orders.values |> filter(o => len(o) == 2) }",  # the size of the Map
    "on f() { orders.values |> filter(o => o.customer != 1) }",
    "on f(o: Map) { for x in orders.values { if x.a == 1 { orders.delete(x.id) } } }",  # a result
    "on f(orders: Map) { orders.values |> filter(o => o.a == 1) }",  # a variable
]


@pytest.mark.parametrize(("handler", "columns"), FOUND.items())
def test_an_index_is_found(handler: str, columns: tuple[str, ...]) -> None:
    assert [plan.index for plan in plans(program(handler))] == [columns]


@pytest.mark.parametrize("handler", NOT_FOUND)
def test_no_index_is_used_where_it_would_change_behavior(handler: str) -> None:
    assert not any(plan.index for plan in plans(program(handler)))


def test_a_line_is_explained() -> None:
    text = plans_text(program("on f() { orders.values |> count(o => o.open == true) }"), 4)
    assert text.splitlines()[:3] == [
        "app.cell:4  f  orders.values",
        "    counts the rows with open == true without reading them",
        "    using the index of open",
    ]
    assert plans_text(program("on f() { orders.get(1) }"), 4).splitlines()[:2] == [
        "cost per call:",
        "    Shop.f is bounded: at most 1 row in 2 round trips"
        " (on PostgreSQL, it first tries one statement, and starts over if that misses)",
    ]


def test_a_declared_index_replaces_an_inferred_one() -> None:
    text = """cell Shop {
    memory { orders: Map<String, Map> [indexed(customer), indexed(due)] }
    on f(c: String, n: Int) { orders.values |> filter(o => o.customer == c && o.total > n) }
}"""
    loaded = load_text(text, "app.cell")
    assert loaded.program is not None
    assert [plan.index for plan in plans(loaded.program)] == [("customer",)]
    assert plans_text(loaded.program, 2).splitlines()[:3] == [
        "app.cell:2  Shop  orders",
        "    has an index on customer, used by f",
        "    has an index on due, used by no handler yet",
    ]
    assert not check(loaded.program, Manifest())
    layout = plans_of(loaded.program).layout(*loaded.program.slots["orders"])
    assert list(map(str, layout.indexes)) == [".customer:Any; .total:Any", ".due:Any"]


def test_a_plan_shows_pagination() -> None:
    text = "on f(k: String) { [orders.keys |> filter(x => x > k) |> take(5), last(orders.values)] }"
    assert [plan.lines for plan in plans(program(text))] == [
        ("reads the first 5 keys with key > k",),
        ("reads the last row",),
    ]


def lines_of(query: str, scale: str = "consistency: eventual", properties: str = "") -> str:
    text = f"""cell Shop {{
    memory {{ orders: Map<String, Map> [persistent{properties}] }}
    state life {{ initial: queued queued -> done }}
    scale {{ replicas: 3, shard: orders, {scale} }}
    on f() {{ {query} }}
}}"""
    (plan,) = plans(load_text(text, "app.cell").program)
    return plan.brief


def test_a_plan_shows_sharded_reads() -> None:
    merged = "on every node; this node merges their results"
    query = "orders.values |> find(o => o.a == 1)"
    assert lines_of(query) == f"reads the first row with a == 1 using the index of a {merged}"
    assert lines_of(query, "consistency: strong").endswith("a == 1 using the index of a")
    assert lines_of(query, properties=", local").endswith("a == 1 using the index of a")
    assert lines_of("orders.keys |> take(3)") == f"reads the first 3 keys {merged}"
    query = 'orders.values |> count(o => get_status(o.id) == "done")'
    assert lines_of(query) == f"reads all of orders {merged}"
    query = 'orders.values |> count(o => get_status(o.id) == "done" && o.a == 1)'
    assert lines_of(query).endswith(f"using the index of a {merged}")
    assert (
        lines_of('orders.values |> agg("a", "a:count")')
        == f"reads all of orders using the index of a {merged}"
    )


def test_a_plan_shows_that_an_encrypted_slot_has_no_index_on_disk() -> None:
    plan = lines_of("orders.values |> count(o => o.a == 1)", "consistency: strong", ", encrypted")
    assert plan.endswith("an encrypted slot has no index on disk")

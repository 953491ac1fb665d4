"""A query that lacks its index helps to build it, and uses it as soon as it is complete."""

import pytest

from somart import App
from somart.core.backends.sqlite.engine import StandaloneEngine
from somart.core.backends.sqlite.index_tables import IndexTables
from somart.core.backends.tables.disk_table import DiskTable
from somart.core.base import limits
from tests.backends.postgres.shop_nodes import compiled
from tests.system.simulation.index_audit import finish_indexes, index_mismatches, indexes_of

ROWS, PAGE = 1000, 10
TYPES = "cell type Order { id: Int, customer: Int, cents: Int, note: String }\n"
ORDERS = """
memory { orders: Map<Int, Order> [persistent]  named: Map<String, Order> [persistent] }
on fill(size: Int) {
    for id in range(0, size) {
        orders.set(id, { id, customer: id % 7, cents: id * 37 % 1009, note: "tea{id % 5}" })
        named.set("k{id}", { id, customer: id % 7, cents: id, note: "" })
    }
}
"""
OF_CUSTOMER = "orders.values |> filter(o => o.customer == 3)"
QUERIES = {
    "page": f'{OF_CUSTOMER} |> sort_by("cents") |> take(5)',
    "string keys": "named.values |> filter(o => o.customer == 3)",
    "count": f"len({OF_CUSTOMER})",
    "list": f"{OF_CUSTOMER} |> map(o => o.id)",
    "effects": f"{OF_CUSTOMER} |> map(o => next_id()) |> len()  next_id()",
    "loop": f"let ids = []  for o in {OF_CUSTOMER} {{ ids = push(ids, o.id) }}  ids",
    "groups": "orders.values |> map(o => o.customer) |> distinct()",
    "search": 'len(orders.values |> text_search("tea2", "note"))',
}


@pytest.fixture
def opened(tmp_path, monkeypatch):
    """Opens a program with a new query, on rows that were stored without its index."""

    def open_with(handlers):
        return App(compiled(ORDERS + handlers, types=TYPES), StandaloneEngine(tmp_path, cache=0))

    with open_with("") as app:
        app.call("Shop", "fill", [ROWS])
    monkeypatch.setattr(limits, "ROWS_PER_PAGE", PAGE)
    return lambda query: open_with(f"on query() {{ {query} }}")


@pytest.fixture
def scanned(monkeypatch):
    """The sizes of the pages that scans read from the disk."""
    sizes, pages = [], DiskTable._pages

    def counting(*args, **named):
        for page, end in pages(*args, **named):
            sizes.append(len(page))
            yield page, end

    monkeypatch.setattr(DiskTable, "_pages", counting)
    return sizes


@pytest.mark.parametrize("name", QUERIES)
def test_a_query_finishes_the_build_instead_of_its_scan(opened, scanned, name):
    with opened(QUERIES[name]) as app:
        result = app.call("Shop", "query")
        assert all(index.complete for index in indexes_of(app.engine))
        assert 0 < sum(scanned) <= ROWS // 2
        assert not index_mismatches(app.engine)
        factor = 2 if name == "effects" else 1
        assert app.call("Shop", "query") == result * factor


def test_a_query_that_ends_early_does_not_wait_for_the_build(opened):
    with opened("named.values |> find(o => o.customer == 3)") as app:
        assert app.call("Shop", "query")["customer"] == 3
        assert not any(index.complete for index in indexes_of(app.engine))


def test_a_query_scans_to_the_end_if_the_build_fails(opened, monkeypatch):
    with opened(QUERIES["page"]) as app:
        with monkeypatch.context() as patch:
            patch.setattr(IndexTables, "change", lambda *_: False)
            result = app.call("Shop", "query")
        finish_indexes(app.engine)
        assert app.call("Shop", "query") == result

"""The largest groups, and groups by a field of another row, equal their naive evaluation."""

from contextlib import asynccontextmanager
from decimal import Decimal
from functools import cache
from itertools import product
from random import Random

import psycopg
import pytest
import trio

from somart import App, SomaError
from somart.core.backends.tables.indexes import TableIndex
from somart.core.context.call_context import PYTHON, SYSTEM, Identity, call_scope
from somart.core.storage.index_folds import Packing
from somart.core.storage.index_ranges import IndexUnusable
from somart.core.storage.rows import TableEntry
from somart.core.txn.transaction import CURRENT, fetched
from somart.postgres.store.administration.maintenance import Maintenance
from somart.postgres.store.layout.table import PostgresTable
from tests.runtime.policies.read_programs import naive
from tests.runtime.rules.rule_backends import BACKENDS
from tests.runtime.schema.schema_programs import compiled

pytestmark = pytest.mark.slow

COUNTRY = "country: customers[o.customer]?.country"
BEST = 'agg("customer", "units:avg", "total:sum") |> sort_by("total_sum", "desc") |> take(n)'
RANKINGS = {
    "best": BEST,
    "smallest": 'agg("customer", "units:sum") |> sort_by(g => g.units_sum, "customer") |> take(n)',
    "busiest": """filter(o => o.day >= date(2028, 2, 1))
        |> agg("customer", "count") |> sort_by("count", "desc") |> first()""",
}
JOINS = {
    "countries": f'agg(o => {{ {COUNTRY} }}, "total:sum", "total:max", "units:avg")',
    "months": f'agg(o => {{ {COUNTRY}, month: date_parts(o.day).month }}, "count")',
    "mapped": f"""map(o => {{ ...o, {COUNTRY}, gross: o.total * 2 }})
        |> agg("country", "status", "gross:sum") |> sort_by("gross_sum") |> take(n)""",
    "helped": 'agg(o => _country(o), "units:min")',
}
OTHERS = {
    "tallied": 'agg("customer", "count") |> sort_by("count", "desc") |> take(n)',
    "tested": f"filter(o => o.units != 1) |> {BEST}",
    "merged": f"filter(o => contains([0, 1, 2], o.units)) |> {BEST}",
    "failing": 'agg(o => (customers[o.customer] ?? fail(404, "{o.customer}")).country, "count")',
    "two_keys": f'agg(o => {{ {COUNTRY}, owner: orgs[o.org] }}, "count")',
    "by_row": 'agg(o => o.total > len(customers[o.customer]?.country ?? ""), "count")',
}
REPORTS = RANKINGS | JOINS | OTHERS
HANDLERS = "\n".join(
    f"on {name}(org: Int, n: Int) {{ orders.values |> filter(o => o.org == org) |> {report} }}"
    for name, report in REPORTS.items()
)
PROGRAM = f"""
cell type Status {{ variants {{ Open, Paid }} }}
cell type Customer {{ org: Int, country: String }}
cell type Order {{
    org: Int, customer: Int [was buyer], day: Date, total: Decimal, units: Int?, status: Status
}}
cell A {{
    SCALE(orders)
    memory {{
        orgs: Map<Int, String> [persistent]
        customers: Map<Int, Customer> [persistent, ttl(1h), tenant(org)]
        orders: Map<Int, Order> [persistent, ttl(1h), tenant(org)]
    }}
    tenant org in orgs {{ orgs[org] == caller.user }}
    policy "fixed" [write] for owner in orgs {{ false }}
    policy "embargo" for c in customers {{ c.country != "XX" }}
    on fill(buyers: List, sales: List) {{
        orgs.set(1, "ann")
        for pair in buyers {{ customers.set(pair[0], pair[1]) }}
        for pair in sales {{ orders.set(pair[0], pair[1]) }}
    }}
    on _country(o: Order) {{ customers[o.customer]?.country ?? "{{o.status}}" }}
    on branched(org: Int, n: Int) {{
        let own = orders.values |> filter(o => o.org == org)
        let rows = if n > 1 {{ own |> drop(20) }} else {{ own }}
        rows |> {BEST}
    }}
    on written(org: Int, n: Int) {{
        for id in range(1, 9) {{ orders.delete(id) }}
        orders.set(900, {{ org, customer: 9, day: date(2028, 1, 1), total: 50, status: Open }})
        customers.set(0, {{ org, country: "IT" }})
        fail(409, "{{[best(org, n), countries(org, n)]}}")
    }}
    {HANDLERS}
}}
"""
NAMES = (*REPORTS, "branched", "written")
ANN = Identity("ann")
CALLS = [(ANN, 1, 3), (ANN, 2, 3), (ANN, 1, -1), (SYSTEM, 2, 1)]
CUSTOMERS = 10


def rows():
    """Return the customers and orders. Some orders name a hidden or missing customer."""
    rng = Random(0)
    countries = ["DE", "FR", "XX", "DE", "JP", "FR", "US", "DE", "SE"]
    customers = [[key, {"org": 1 + key // 7, "country": x}] for key, x in enumerate(countries)]
    orders = []
    for key in range(150):
        customer = rng.randrange(CUSTOMERS)
        order = {
            "org": 1 if key % 6 else 2,
            "customer": customer,
            "day": f"2028-0{rng.randint(1, 2)}-{rng.randint(10, 28)}",
            "total": Decimal(rng.choice(["1", "3.0", "3.00", "-1"])),
            "units": None if customer % 3 == 0 else rng.randrange(3),
            "status": rng.choice(["Open", "Paid"]),
        }
        orders.append([key, order])
    return customers, orders


async def outcomes(app, names, calls=CALLS):
    results = {}
    for name, (caller, *args) in product(names, calls):
        try:
            results[name, *args] = repr(await app.invoke("A", name, args, caller=caller))
        except SomaError as error:
            results[name, *args] = error.message
    return results


async def fill(app, customers, orders):
    """Store the rows, and let some of them expire."""

    async def expire(table, key):
        entry = await fetched(CURRENT.get().get, table, key)
        CURRENT.get().write(table, key, TableEntry(entry.value, 1, 2))

    await app.invoke("A", "fill", [customers, orders], caller=SYSTEM)
    for slot, key in (app.A.customers, "4"), (app.A.orders, "11"):
        await app.run(app.A, True, expire, [slot.table, key])


async def in_memory(source, stored, calls=CALLS):
    with App(compiled(source.replace("SCALE(orders)", ""))) as app:
        await fill(app, *stored)
        return await outcomes(app, NAMES, calls)


@cache
def expected():
    return trio.run(in_memory, naive(PROGRAM), rows())


async def assert_equals_naive(app, wanted, names=NAMES):
    for call, result in (await outcomes(app, names)).items():
        assert result == wanted[call], call


@asynccontextmanager
async def filled(backend):
    source = PROGRAM if backend.name == "shards" else PROGRAM.replace("SCALE(orders)", "SCALE()")
    async with backend.deploy(source) as version:
        await fill(version.app, *rows())
        yield version.app


@pytest.fixture(autouse=True)
def _no_maintenance(monkeypatch):
    async def idle(*_):
        await trio.sleep_forever()

    monkeypatch.setattr(Maintenance, "run", idle)  # it would remove expired and pending rows


@pytest.mark.parametrize("backend", BACKENDS, indirect=True)
def test_compiled_equals_naive_with_and_without_complete_indexes(backend, monkeypatch):
    def incomplete(_):
        raise IndexUnusable

    async def main(wanted):
        async with filled(backend) as app:
            await assert_equals_naive(app, wanted)
            monkeypatch.setattr(TableIndex, "source", incomplete)
            monkeypatch.setattr(PostgresTable, "has_complete", lambda *_: False)
            monkeypatch.setattr(PostgresTable, "awaits", lambda *_: False)
            await assert_equals_naive(app, wanted, ["best", "mapped", "written"])

    trio.run(main, expected())


@pytest.mark.parametrize("backend", ["postgres"], indirect=True)
def test_postgres_sends_only_the_first_groups_unless_rows_lack_entries(backend, monkeypatch):
    merge = Packing.merge
    received = []

    def counted(packing, totals):
        totals = list(totals)
        received.append(len(totals))
        return merge(packing, totals)

    async def main(wanted):
        async with filled(backend) as app:
            monkeypatch.setattr(Packing, "merge", counted)
            await app.invoke("A", "best", [1, 1], caller=ANN)  # in one statement
            await app.run(app.A, True, app.A.best, [1, 1])  # step by step
            assert received == [1, 1]
            with psycopg.connect(backend.urls) as link:
                link.execute("update soma.rows set value = value where key like '1%'")
            await assert_equals_naive(app, wanted, [*RANKINGS, "countries"])

    trio.run(main, expected())


@pytest.mark.parametrize("is_indexed", [True, False])
def test_hidden_rows_change_no_result_and_no_error(is_indexed, monkeypatch):
    if not is_indexed:
        monkeypatch.setattr(TableIndex, "build_some", lambda _: False)
    visible = [
        [[key, row] for key, row in slot if row["org"] == 1 and row.get("country") != "XX"]
        for slot in rows()
    ]
    results = trio.run(in_memory, PROGRAM, rows(), CALLS[:3])
    assert results == trio.run(in_memory, PROGRAM, visible, CALLS[:3])
    assert "'country': 'DE'" in results["countries", 1, 3]
    assert "IT" in results["written", 1, 3]


@pytest.mark.parametrize("backend", ["node", "postgres"], indirect=True)
def test_a_members_report_reads_no_order(backend):
    async def main():
        async with filled(backend) as app:
            for name in RANKINGS | JOINS:
                with call_scope("A", name, PYTHON, ANN) as call:
                    await app.run(app.A, True, getattr(app.A, name), [1, 2])
                assert call.rows_read < (CUSTOMERS if name in RANKINGS else 8 * CUSTOMERS), name

    trio.run(main)


def test_explain_says_what_stays_in_the_store(soma_on):
    manifest = '[package]\nname = "app"\n'
    output = soma_on(PROGRAM.replace("SCALE(orders)", ""), "explain", manifest=manifest).out
    plans = {plan.split()[1]: plan for plan in output.split("\n\n")}
    assert "which returns the n groups with the largest total_sum" in plans["best"]
    assert {name for name in REPORTS if "which returns" in plans[name]} == set(RANKINGS)
    regrouped = {name for name in REPORTS if "once for each group" in plans[name]}
    assert regrouped == {*JOINS, "failing"}

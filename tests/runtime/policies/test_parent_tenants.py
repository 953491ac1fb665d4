"""A query by a foreign key costs what it does with a further comparison of the tenant."""

from itertools import product

import pytest
import trio

from somac.load import load_text
from somac.reports.query_plans import plans_text
from somart.core.context.call_context import PYTHON, SYSTEM, Identity, call_scope
from somart.postgres.store.statements.reader import StatementReader

PROGRAM = """
cell type Event { org: Int, secret: Bool }
cell type Order { id: Int, org: Int, event: Int, total: Int, name: String }
cell A {
    SCALE()
    memory {
        orgs: Map<Int, String> [persistent]
        events: Map<Int, Event> [persistent, tenant(org)]
        orders: Map<Int, Order> [persistent, tenant(org), references(event -> events)]
        seats: Map<(Int, Int), Order> [persistent, tenant(org), references(_key[0] -> events)]
    }
    tenant org in orgs { orgs[org] == caller.user }
    policy "owners are fixed" [write] for owner in orgs { false }
    policy "secret events are hidden" [read] for e in events { !e.secret }
    on fill(rows: List<Order>) {
        orgs.set(1, "ann")
        orgs.set(2, "bob")
        for id in [10, 11, 20] { events.set(id, { org: idiv(id, 10), secret: id == 11 }) }
        for o in rows { orders.set(o.id, o)  seats.set((o.event, o.id), o) }
    }
    HANDLERS
}
"""
ORDERS = [
    {"id": n, "org": event // 10, "event": event, "total": 2, "name": f"buyer {n % 2}"}
    for n, event in enumerate([10, 11, 20] * 100)
]
OF_EVENT = "orders.values |> filter(o => o.event == event)"
QUERIES = {
    f'{OF_EVENT} |> sort_by("id", "desc") |> take(3) |> map(row => row.id)': lambda ids: ids[
        :-4:-1
    ],
    f"{OF_EVENT} |> len()": len,
    f'{OF_EVENT} |> sum_by("total")': lambda ids: 2 * len(ids),
    f'{OF_EVENT} |> text_search("buyer", "name") |> len()': len,
    "seats.keys |> count(k => k[0] == event)": len,
}
HANDLERS = "\n".join(f"on h{at}(event: Int) {{ {query} }}" for at, query in enumerate(QUERIES))
SOURCE = PROGRAM.replace("HANDLERS", HANDLERS)
OWNERS = {1: "ann", 2: "bob"}


def expected(query, orders, event, user):
    ids = [o["id"] for o in orders if o["event"] == event and OWNERS[o["org"]] == user]
    return QUERIES[query](ids)


async def measured(app, number, event, user):
    with call_scope("A", f"h{number}", PYTHON, Identity(user)) as call:
        result = await app.run(app.A, True, getattr(app.A, f"h{number}"), [event])
    return result, call.rows_read


@pytest.mark.slow
@pytest.mark.parametrize("backend", ["node", "raft", "postgres"], indirect=True)
def test_members_and_outsiders_read_few_rows(backend, monkeypatch):
    """A member may read the orders of an event that is hidden, and 99 is no event."""
    misses, abandon = [], StatementReader.abandon
    monkeypatch.setattr(StatementReader, "abandon", lambda x: (misses.append(x), abandon(x)))

    async def main():
        async with backend.deploy(SOURCE) as version:
            await version.app.invoke("A", "fill", [ORDERS], caller=SYSTEM)
            await version.validate()
            calls = product(enumerate(QUERIES), (10, 11, 20, 99), ("ann", "bob", "eve"))
            for (at, query), event, user in calls:
                result, read = await measured(version.app, at, event, user)
                assert result == expected(query, ORDERS, event, user), (query, event, user)
                assert read <= 12, (query, event, user)
                assert not misses or "text_search" in query  # a statement takes only rare words
                misses.clear()

    trio.run(main)


@pytest.mark.slow
@pytest.mark.parametrize("backend", ["node", "postgres"], indirect=True)
def test_a_stored_reference_across_tenants_is_counted_for_its_own_tenant(backend):
    orders = [*ORDERS, ORDERS[0] | {"id": 999, "org": 2}]
    lines = (line for line in SOURCE.splitlines() if not line.strip().startswith(("tenant", "pol")))
    before = "\n".join(lines).replace(", tenant(org)", "")

    async def check(app):
        for (at, query), user in product(enumerate(QUERIES), ("ann", "bob")):
            result, _ = await measured(app, at, 10, user)
            assert result == expected(query, orders, 10, user), (query, user)

    async def main():
        async with backend.deploy(before) as old:
            await old.app.invoke("A", "fill", [orders], caller=SYSTEM)
        async with backend.deploy(SOURCE) as version:
            await check(version.app)
            await version.validate()
            await check(version.app)

    trio.run(main)


def test_the_implied_tenant_adds_no_index():
    text = plans_text(load_text(SOURCE.replace("SCALE()", ""), "a.cell").program)
    assert "counts the rows with event == event without reading them" in text
    assert "skips those" not in text
    assert " org and" not in text

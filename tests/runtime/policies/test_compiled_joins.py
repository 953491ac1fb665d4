"""Planned joins give the results and errors of naive evaluation, and read few rows."""

from functools import cache
from itertools import product
from random import Random

import pytest
import trio

from somac.check.storage.query_costs import cost_verdicts
from somac.load import load_text
from somac.reports.query_plans import plans_text
from somart import App, SomaError
from somart.core.context.call_context import PYTHON, SYSTEM, Identity, call_scope
from somart.core.queries import joins as query_joins
from somart.core.std import queries
from somart.postgres.store.statements.handlers import HandlerStatements
from tests.runtime.policies.read_programs import naive
from tests.runtime.rules.rule_backends import BACKENDS
from tests.runtime.schema.schema_programs import compiled

PROGRAM = """
cell type Buyer { id: Int, country: String, points: Int, vip: Bool, tags: List<String>, zip: Int? }
cell type Order { id: Int, buyer: Int, name: String, shop: Int, at: Int, helper: Int? }
cell A {
    SCALE(orders)
    memory {
        buyers: Map<Int, Buyer> [persistent]
        named: Map<String, Buyer> [persistent]
        secret: Map<Int, Buyer> [persistent]
        follows: Map<(String, Int), Int> [persistent]
        orders: Map<Int, Order> [persistent]
        own: Map<Int, Order> [persistent]
    }
    policy "secret" for b in secret { b.points % 2 == 0 || caller.user == "root" }
    policy "own" for o in own { o.shop == len(caller.user) - 3 }
    on _country(o: Order) -> String? { buyers[o.buyer]?.country }
    on _buyer(id: Int) -> Buyer { buyers[id] ?? fail(404, "no buyer") }
    on _newest(rows: List<Order>) -> List<Order> { rows |> sort_by("at", "desc") |> take(5) }
    on fill(people: List<Buyer>, rows: List<Order>) {
        for b in people {
            buyers.set(b.id, b)
            secret.set(b.id, b)
            named.set("__{b.id}", b)
            follows.set((b.country, b.id), b.points)
        }
        for o in rows { orders.set(o.id, o)  own.set(o.id, o) }
    }
    HANDLERS
}
"""
RARE = """
buyers[o.buyer]?.country == c
c == _country(o)
named.get(o.name)?.country == c
secret[o.buyer]?.country == c
c == () || buyers[o.buyer]?.country == c
o.shop == 1 && buyers[o.buyer]?.country == c
o.at > 5 && buyers[o.buyer]?.points > 95
buyers[o.buyer]?.country == c && buyers[o.buyer]?.points >= n
buyers[o.buyer]?.country == c || buyers[o.buyer]?.points == 99
{ let b = buyers[o.buyer]  b != () && b.country == c }
buyers[o.buyer]?.vip ?? false
contains([c, "NO"], buyers[o.buyer]?.country)
contains(buyers[o.buyer]?.tags ?? [], c ?? "")
(buyers[o.buyer]?.country ?? "DE") == c
buyers[o.helper ?? 0]?.country == c
follows.has((c ?? "", o.buyer))
buyers[o.buyer]?.country == c && named[o.name]?.points > 45
buyers[o.buyer]?.country == c || o.shop == 1
o.buyer == n || follows.has((c ?? "", o.buyer))
(o.helper == 3 || buyers[o.buyer]?.country == c) && (named.has(o.name) || o.at == n)
""".strip().splitlines()
OTHERS = """
buyers[o.buyer]?.country != c
!(buyers[o.buyer]?.vip ?? false)
buyers[o.buyer]?.zip == ()
!buyers.has(o.buyer)
buyers[o.buyer] == () || buyers[o.buyer]?.country == c
buyers[o.buyer]?.country == c || o.shop > 1
buyers[o.buyer]?.country == c && buyers[o.helper ?? 0]?.country == "DE"
follows[("IS", o.buyer)] > 1 && follows[("DE", o.helper ?? 0)] != ()
follows.has((o.name, o.buyer)) || follows.has(("IS", o.buyer))
_buyer(o.buyer).country == c
idiv(n, o.id - 140) < 9 && secret[o.buyer]?.country == c
buyers[o.buyer]?.country == c && idiv(n, o.shop) < 9
""".strip().splitlines()
PIPELINES = (
    "_newest({} |> filter(o => {})) |> map(o => o.id)",
    "{} |> filter(o => {}) |> map(o => o.id)",
    "{} |> filter(o => {}) |> drop(n) |> take(3)",
    "{} |> count(o => {})",
    "{} |> find(o => {})",
    "let test = o => {1}\n return {0} |> all(o => !test(o))",
    '{} |> filter(o => (o.at, o.id) < (80, n)) |> filter(o => {}) |> sort_by("at") |> take(4)',
    "let ids = []\n for o in {} |> filter(o => {}) {{ ids = push(ids, o.id) }}\n ids",
)
PAGE = "(_newest(orders.values) |> map(o => { id: o.buyer, order: o.id }))"
KEYED = [
    f'inner_join({PAGE}, buyers.values, "id")',
    f'left_join({PAGE}, secret.values, "id")',
    f'join({PAGE}, buyers.values |> filter(b => b.points > 30) |> sort_by("points"), "id")',
    f'inner_join(buyers.values, {PAGE}, "id")',
    'inner_join(_newest(own.values), buyers.values |> map(b => { buyer: b.id }), "buyer")',
    'inner_join([{ id: "7" }, { id: 8.0 }, { id: "09" }, { id: () }], buyers.values, "id")',
    'inner_join([{ country: c }], buyers.values, "country") |> map(r => r.id)',
    'left_join([{ helper: () }, { helper: n }], orders.values, "helper")',
]
WHOLE = [
    f"orders.values |> filter(o => idiv(n, o.id - 140) < 9) |> count(o => {RARE[0]})",
    f"orders.values |> count(o => idiv(n, o.id - 140) < 9 && {RARE[0]})",
    f'left_join(buyers.values, {PAGE}, "id")',
    f'inner_join({PAGE}, buyers.values |> take(40), "id")',
    'inner_join(orders.values, buyers.values, "id")',
]
CALLS = [
    (SYSTEM, ["IS", 1]),
    (Identity("root"), ["IS", 0]),
    (Identity("ann"), ["IS", 2]),
    (Identity("root"), ["DE", 3]),
    (Identity("ann"), [None, 1]),
    (SYSTEM, ["XX", 0]),
]
SEEDS = [0, *(pytest.param(seed, marks=pytest.mark.soak) for seed in range(1, 9))]


def data(orders):
    """Return 60 buyers, two of them in Iceland, and orders, some of which have no buyer."""
    rng = Random(0)
    buyers = [
        {"id": n, "country": "IS" if n in (7, 8) else "DE", "points": 40 + n, "vip": n == 9}
        | {"tags": ["IS"] if n == 10 else [], "zip": n % 2 or None}
        for n in range(60)
    ]
    picks = ((n, rng.randrange(64)) for n in range(orders))
    return buyers, [
        {"id": n, "buyer": buyer, "name": f"__{buyer}", "shop": n % 3, "at": rng.randrange(100)}
        | {"helper": rng.choice((None, rng.randrange(64)))}
        for n, buyer in picks
    ]


def generated(seed):
    rng = Random(seed)

    def body(test):
        return rng.choice(PIPELINES).format(rng.choice(("orders.values", "own.values")), test)

    return (*map(body, RARE + OTHERS), *KEYED, *WHOLE)


def program(bodies):
    handlers = (f"on h{at}(c: String?, n: Int) {{\n{body}\n}}" for at, body in enumerate(bodies))
    return PROGRAM.replace("HANDLERS", "\n".join(handlers))


async def outcomes(app, bodies):
    await app.invoke("A", "fill", [*data(150)], caller=SYSTEM)
    results = []
    for (at, body), (caller, args) in product(enumerate(bodies), CALLS):
        try:
            results.append((body, args, await app.invoke("A", f"h{at}", args, caller=caller)))
        except SomaError as error:
            results.append((body, args, (error.status, error.message)))
    return results


@cache
def expected(bodies):
    with App(compiled(naive(program(bodies)).replace("SCALE(orders)", ""))) as app:
        assert not app.A.buyers.local.indexes
        return trio.run(outcomes, app, bodies)


def without_unneeded_errors(body, call):
    """Return the naive results if the rows for which a test fails pass it, and if they do not.

    A planned query may end before such a row, but only if that row cannot change its result.
    """
    (test,) = (test for test in OTHERS if test in body and ("idiv" in test or "_buyer" in test))
    total = (f"((try {{ {test} }}).value ?? {outcome})" for outcome in ("true", "false"))
    results = expected(tuple(body.replace(test, replacement) for replacement in total))
    return [result for *_, result in results[call :: len(CALLS)]]


async def planned(backend, bodies):
    source = program(bodies)
    if backend.name == "postgres":  # with `shard`, it would have no statements
        source = source.replace("SCALE(orders)", "SCALE()")
    async with backend.deploy(source) as version:
        return await outcomes(version.app, bodies)


@pytest.mark.slow
@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.parametrize("backend", BACKENDS, indirect=True)
def test_joins_equal_naive_evaluation(backend, seed):
    bodies = generated(seed)
    pairs = zip(trio.run(planned, backend, bodies), expected(bodies), strict=True)
    for at, ((body, args, actual), (*_, wanted)) in enumerate(pairs):
        if type(wanted) is tuple and type(actual) is not tuple:  # only the naive one has failed
            assert without_unneeded_errors(body, at % len(CALLS)) == [actual] * 2, (body, args)
        else:
            assert actual == wanted, (body, args)


@pytest.mark.slow
@pytest.mark.parametrize("backend", ["node", "postgres"], indirect=True)
def test_a_join_sees_own_writes_and_rows_that_a_migration_has_yet_to_convert(backend):
    count = PIPELINES[3].format("orders.values", RARE[0])
    bodies = [count, f'buyers.set(n, {{ ..._buyer(n), country: c ?? "" }})\n {count}']
    source = program(bodies).replace("SCALE(orders)", "SCALE()")
    migration = """migrate 1 {
        convert buyers(b: Buyer) { { ...b, country: if b.id < 3 { "IS" } else { "DE" } } }
    }"""
    people, orders = data(150)

    async def check(app, handler, buyers):
        wanted = sum(order["buyer"] in buyers for order in orders)
        assert await app.invoke("A", handler, ["IS", 20], caller=SYSTEM) == wanted

    async def main():
        async with backend.deploy(source) as version:
            await version.app.invoke("A", "fill", [people, orders], caller=SYSTEM)
            await check(version.app, "h1", (7, 8, 20))
        async with backend.deploy(source.replace("on fill", f"{migration} on fill")) as new:
            await check(new.app, "h0", (0, 1, 2))
            await check(new.app, "h1", (0, 1, 2, 20))

    trio.run(main)


async def without_seven(*args):
    return [value for value in await query_joins.join_values(*args) if value != 7]


@pytest.mark.soak
@pytest.mark.parametrize(
    ("module", "name", "fault"),
    [
        (query_joins, "rejects_missing", lambda _: True),
        (query_joins.Partners, "_parts", lambda _, keys: [key[1] for key in keys[1:]]),
        (queries, "join_values", without_seven),
    ],
)
@pytest.mark.parametrize("backend", ["node"], indirect=True)
def test_the_law_finds_planted_faults(backend, monkeypatch, module, name, fault):
    bodies = (*(PIPELINES[1].format("orders.values", x) for x in (RARE[0], RARE[15])), KEYED[5])
    wanted = expected(bodies)
    assert trio.run(planned, backend, bodies) == wanted
    monkeypatch.setattr(module, name, fault)
    assert trio.run(planned, backend, bodies) != wanted


@pytest.mark.slow
@pytest.mark.parametrize("backend", ["node"], indirect=True)
def test_a_join_reads_few_rows_whether_its_value_is_rare_or_common(backend):
    bodies = [*(PIPELINES[0].format("orders.values", test) for test in RARE), *KEYED[:5]]

    async def main():
        async with backend.deploy(program(bodies)) as version:
            app = version.app
            await app.invoke("A", "fill", [*data(2000)], caller=SYSTEM)
            for (at, body), country in product(enumerate(bodies), ("IS", "DE", "XX")):
                with call_scope("A", f"h{at}", PYTHON, SYSTEM) as call:
                    await app.run(app.A, True, getattr(app.A, f"h{at}"), [country, 0])
                assert call.rows_read <= (20 if body in KEYED else 120), (body, country)

    trio.run(main)


@pytest.mark.slow
@pytest.mark.parametrize("backend", BACKENDS, indirect=True)
def test_a_count_through_a_join_reads_only_the_keys_of_the_other_slot(backend, monkeypatch):
    bodies = tuple(PIPELINES[3].format("own.values", test) for test in RARE)

    async def main():
        async with backend.deploy(program(bodies)) as version:
            app = version.app
            results = await outcomes(app, bodies)
            # A statement would send this small range whole, with the rows that it refers to.
            monkeypatch.setattr(HandlerStatements, "submit", lambda *_: False)
            with call_scope("A", "h0", PYTHON, Identity("ann")) as call:
                count = await app.run(app.A, True, app.A.h0, ["IS", 0])
            assert call.rows_read <= 5  # the size, two keys and their counts
            assert count > 0
            return results

    assert trio.run(main) == expected(bodies)


def loaded(*bodies):
    return load_text(program(bodies).replace("SCALE(orders)", ""), "a.cell").program


def test_explain_shows_both_orders_and_the_verdict_is_that_of_the_worse():
    joins = loaded(PIPELINES[0].format("orders.values", RARE[0]), KEYED[0])
    text, verdicts = plans_text(joins), {x.name: str(x.cost) for x in cost_verdicts(joins)}
    assert "reads the keys with country == c in step with the query" in text
    assert "reads the rows with buyer in the matching buyers ordered by at desc" in text
    assert verdicts["h0"].startswith("reads orders until the page is full")
    assert verdicts["h1"].startswith("grows with the rows of buyers with id in")


@pytest.mark.parametrize("test", OTHERS[:6])
def test_a_filter_that_passes_rows_without_a_partner_adds_no_index(test):
    assert "buyer and" not in plans_text(loaded(PIPELINES[0].format("orders.values", test)))

"""A commit checks every rule: its cost, its reports, and the old violations that it accepts."""

from dataclasses import replace

import pytest
import trio

from somart import App, SomaError
from somart.core.operations.prometheus import _rules as rule_metrics
from somart.core.operations.status.node_overview import _with_rejections
from somart.core.txn.transaction import drive
from tests.runtime.rules.rule_backends import BACKENDS
from tests.runtime.schema.schema_programs import compiled

SHOP = """cell type Hold { quota: Int, seats: Int }
cell type Quota { id: Int, taken: Int, left: Int }
cell Shop {
    memory {
        quotas: Map<Int, Quota> [persistent]
        holds: Map<Int, Hold> [persistent]
    }
    SCALE(quotas, holds)
    RULES
    on sell(id: Int, seats: Int, counted: Int) {
        holds.set(next_id(), { quota: id, seats })
        let old = quotas[id] ?? { id, taken: 0, left: 0 }
        quotas.set(id, { ...old, taken: old.taken + counted })
    }
    on restock(id: Int, left: Int) { quotas.set(id, { id, taken: quotas[id]?.taken ?? 0, left }) }
    on sell_in_batches() { each 1 counted in [1, 0] { sell(1, 1, counted) } }
}"""
SUM = 'holds.values |> filter(h => h.quota == q.id) |> sum_by("seats")'
RULES = f"""rule "sum" for q in quotas {{ q.taken == ({SUM}) }}
    rule "left" for q in quotas {{ q.left >= 0 && q.left <= 100 }}"""


def local(rules):
    return App(compiled(SHOP.replace("SCALE(quotas, holds)", "").replace("RULES", rules)))


@pytest.mark.parametrize("backend", BACKENDS, indirect=True)
@pytest.mark.slow
def test_old_violations_block_only_writes_that_make_them_worse(backend):
    calls = [
        (True, "sell", 1, 2, 2),
        (False, "sell", 1, 1, 2),
        (True, "sell", 1, 1, 0),  # the counter is now off by 2 instead of 3
        (True, "restock", 2, -3),
        (False, "restock", 2, -4),
        (False, "restock", 2, 101),
        (False, "restock", 1, -1),
        (False, "sell", 3, 1, 0),
    ]

    async def test():
        async with backend.deploy(SHOP.replace("RULES", "")) as shop:
            await shop("sell", 1, 1, 4)
            await shop("restock", 2, -5)
        async with backend.deploy(SHOP.replace("RULES", RULES)) as shop:
            assert [(await shop.accepts(*call), *call) for _, *call in calls] == calls
            await shop.validate()
            assert """warning: rule "sum" does not hold for 1 stored row: quotas '1'""" in shop.log
            assert await shop.accepts("sell", 1, 2, 0)
            assert not await shop.accepts("sell", 1, 2, 0)

    trio.run(test)


RANGE_HELPERS = """
    on _at_most(low: Int, high: Int) -> Bool { low <= high }
    on _in_range(q: Quota) -> Bool { _at_most(0, q.left) && _at_most(q.left, 100) }
    on _is_outside(left: Int) -> Bool {
        if left > 50 { return left > 100 }
        return left < 0
    }
    on _by_returns(left: Int) -> Bool {
        if left < 0 { return false }
        let fits = left <= 100
        if fits { return true }
        false
    }"""
RANGE_CELL = """
cell Ranges {
    on is_below(low: Int, high: Int) -> Bool { _same(low) < high }
    on _same(n: Int) -> Int { n }
}"""


@pytest.mark.parametrize(
    "rule",
    [
        "for q in quotas { _in_range(q) }",
        "for q in quotas { !_is_outside(q.left) }",
        "for q in quotas { Ranges.is_below(-1, q.left) && !Ranges.is_below(100, q.left) }",
        "for q in quotas { !(q.left < 0 || q.left > 100) }",
        "!(quotas.values |> any(q => q.left < 0 || q.left > 100))",
        "!(quotas.values |> any(q => q.taken == 0 && !_in_range(q)))",
        "(quotas.values |> count(q => _is_outside(q.left))) == 0",
        "for q in quotas { (q.left >= 0 || q.taken > 0) && q.left <= 100 }",
        "for q in quotas { match q.taken { 1 -> true, _ -> _in_range(q) } }",
        "for q in quotas { _by_returns(q.left) }",
        "for q in quotas { if q.left < 0 { false } else { q.left <= 100 } }",
    ],
)
@pytest.mark.parametrize("backend", BACKENDS[:1], indirect=True)
def test_a_partial_repair_succeeds_through_helpers_and_negations(backend, rule):
    calls = [
        (False, 1, -6),
        (True, 1, -3),
        (False, 1, -4),
        (False, 1, 101),  # it is off by less, but violates the other comparison
        (False, 2, -1),
        (True, 1, 0),
        (False, 1, -1),
    ]
    source = SHOP.replace("RULES", f'rule "r" {rule} {RANGE_HELPERS}') + RANGE_CELL

    async def test():
        async with backend.deploy(SHOP.replace("RULES", "")) as shop:
            await shop("restock", 1, -5)
        async with backend.deploy(source) as shop:
            assert [(await shop.accepts("restock", *call), *call) for _, *call in calls] == calls

    trio.run(test)


@pytest.mark.parametrize(
    "condition",
    [
        "_fits(q)",
        f'({SUM}) <= q.left || to_string(q.id) == "0"',
        f'to_string(q.id) != "1" && ({SUM}) <= q.left',
        f"!(({SUM}) > q.left && {{ is_limited: true }}.is_limited)",
        "holds.values |> filter(h => h.quota == q.id) |> all(h => h.seats <= q.left)",
        "!(holds.values |> any(h => h.quota == q.id && h.seats > q.left))",
        "_fits_if_stocked(q)",
    ],
)
@pytest.mark.parametrize("backend", BACKENDS[:1], indirect=True)
def test_an_old_violation_does_not_excuse_a_growing_sum(backend, condition):
    calls = [(False, "resize", 500), (True, "resize", 4), (True, "resize", 0)]
    helpers = f"""on _fits(q: Quota) -> Bool {{ ({SUM}) <= q.left }}
        on _fits_if_stocked(q: Quota) -> Bool {{
            let next = quotas[q.id + 1]
            if ({SUM}) > q.left {{ return next != () && next.left > 0 }}
            true
        }}
        on resize(seats: Int) {{
            for id in holds.keys {{ holds.set(id, {{ quota: 1, seats }}) }}
        }}"""
    rule = f'rule "r" [scan] for q in quotas {{ {condition} }} {helpers}'

    async def test():
        async with backend.deploy(SHOP.replace("RULES", helpers)) as shop:
            await shop("sell", 1, 5, 0)
        async with backend.deploy(SHOP.replace("RULES", rule)) as shop:
            assert [(await shop.accepts(*call), *call) for _, *call in calls] == calls

    trio.run(test)


@pytest.mark.parametrize(
    ("annotation", "kind"), [("", "bug"), ("[proved]", "bug"), ("[enforced]", "enforced")]
)
def test_a_violation_is_a_bug_unless_the_rule_is_enforced(annotation, kind):
    app, lines = local(RULES.replace('"sum"', f'"sum" {annotation}')), []
    app.call_metrics.log = lines.append
    for handler, args in (("sell", [1, 1, 0]), ("sell_in_batches", [])):
        with pytest.raises(SomaError, match='rule "sum" violated') as caught:
            trio.run(app.invoke, "Shop", handler, args)
        assert caught.value.status == 409 or handler != "sell"
    bug = 'bug: it would have violated rule "sum", and was rolled back'
    line = f"error: Shop.%s: {bug}" if kind == "bug" else 'Shop.%s: rejected by rule "sum"'
    assert lines == [line % "sell", line % "sell_in_batches"]
    samples = next(rule_metrics(app)).samples
    assert [(x.labels["rule"], x.labels["kind"], x.value) for x in samples] == [
        ('rule "sum"', kind, 1)
    ] * 2
    (summary, _) = (_with_rejections(app, rule) for rule in app.rules.summaries())
    assert "1 call of Shop.sell;" in summary["text"]
    assert ("bug" in summary["text"]) == (kind == "bug")
    assert app.call_metrics.handlers["Shop", "sell"].failed == (kind == "bug")


@pytest.mark.parametrize(("annotation", "proofs"), [("[unchecked]", ()), ("[proved]", ["r"])])
def test_a_costly_check_can_be_skipped(annotation, proofs):
    spec = local(f'rule "r" {annotation} for q in quotas {{ ({SUM}) <= 1 }}').spec
    app = App(replace(spec, proofs=frozenset(proofs)))
    app.call("Shop", "sell", [1, 2, 2])
    assert not app.rules.at_commit


def rows_read_by_check(rule, size):
    """Return what the check of one more hold reads, beside `size` holds of its quota."""
    app = local(f'rule "r" {rule}')
    with app.transaction():
        drive(app.Shop.restock(1, 0))
        for _ in range(size):
            drive(app.Shop.sell(1, 1, 1))
    with app.transaction() as transaction:
        drive(app.Shop.sell(1, 1, 1))
        before = transaction.rows_read
        drive(app.rules.before_commit(transaction))
        return transaction.rows_read - before


@pytest.mark.parametrize(
    "rule",
    [
        f"for q in quotas {{ q.taken == ({SUM}) }}",
        f"for q in quotas {{ let held = {SUM}  q.left >= 0 && held - q.taken == 0 }}",
        "for (id, q) in quotas { q.taken == (holds.values |> count(h => h.quota == id)) }",
        "for q in quotas { _held(q) == q.taken }  on _held(q: Quota) { " + SUM + " }",
        'sum_by(holds.values, "seats") == sum_by(quotas.values, "taken")',
        "for h in holds, (id, q) in quotas where q.left > 0 && h.quota == id { h.seats > 0 }",
    ],
)
def test_the_check_does_not_read_the_other_children(rule):
    assert rows_read_by_check(rule, 50) == rows_read_by_check(rule, 5)


@pytest.mark.parametrize(
    "condition",
    [
        '(holds.values |> filter(o => o.quota == h.quota) |> sum_by("seats")) < 999',
        'let group = holds.values |> filter(o => o.quota == h.quota)  sum_by(group, "seats") < 999',
        "_held(h.quota) < 999 }  on _held(id: Int) { " + SUM.replace("q.id", "id"),
    ],
)
def test_an_aggregate_is_computed_once_for_all_rows_of_its_group(condition):
    assert rows_read_by_check(f"[scan] for h in holds {{ {condition} }}", 50) < 5 * 50


def test_a_pair_with_named_keys_reads_only_its_group():
    app = local(
        'rule "r" [scan] for (i, a) in holds, (j, b) in holds where i != j && a.quota == b.quota'
        " { a.seats != b.seats }"
    )
    with app.transaction():
        for quota in range(1000):
            drive(app.Shop.holds.set(quota, {"quota": quota, "seats": 1}))
    with app.transaction() as transaction:
        drive(app.Shop.holds.set(-1, {"quota": 7, "seats": 2}))
        drive(app.rules.before_commit(transaction))
        assert transaction.rows_read < 250


HOTEL = """cell type Booking { id: Int, room: Int?, start: Int, end: Int }
cell type Room { id: Int, is_dorm: Bool, status: String, keeper: String?, used: Int? }
cell Shop {
    memory { bookings: Map<Int, Booking> [persistent]  rooms: Map<Int, Room> [persistent] }
    SCALE(bookings, rooms)
    RULES
    on book(id: Int, room: Int?, start: Int, end: Int) {
        bookings.set(id, { id, room, start, end })
    }
    on prepare(id: Int, status: String, keeper: String?) {
        rooms.set(id, { id, is_dorm: false, status, keeper })
    }
    on within(count: Int) -> Bool { count <= 1 }
}"""
BOOKED = "bookings.values |> count(b => b.room == r.id)"
APART = "{ a.end <= b.start || b.end <= a.start }"
PAIR_CALLS = [(False, 3, 1, 2, 4), (True, 3, 1, 20, 21), (True, 3, 1, 30, 31), (True, 2, 2, 9, 12)]
LIMIT_CALLS = [(False, 3, 1, 20, 21), (True, 2, 1, 10, 12), (True, 3, 2, 0, 1), (False, 3, 1, 0, 1)]


@pytest.mark.parametrize(
    ("rule", "calls"),
    [
        (f"a in bookings, b in bookings where a.room == b.room && a.id < b.id {APART}", PAIR_CALLS),
        (
            f"(i, a) in bookings, (j, b) in bookings where a.room == b.room && i < j {APART}",
            PAIR_CALLS,
        ),
        (f"r in rooms {{ ({BOOKED}) <= 1 || r.is_dorm }}", LIMIT_CALLS),
        (f"r in rooms {{ r.is_dorm || ({BOOKED}) <= 1 }}", LIMIT_CALLS),
        (f"r in rooms {{ within({BOOKED}) }}", LIMIT_CALLS),
    ],
)
@pytest.mark.parametrize("backend", BACKENDS[:1], indirect=True)
def test_an_old_violation_excuses_no_further_pair_or_child(backend, rule, calls):
    async def test():
        async with backend.deploy(HOTEL.replace("RULES", "")) as shop:
            await shop("prepare", 1, "open", None)
            await shop("book", 1, 1, 0, 10)
            await shop("book", 2, 1, 9, 12)
        async with backend.deploy(HOTEL.replace("RULES", f'rule "r" [scan] for {rule}')) as shop:
            assert [(await shop.accepts("book", *call), *call) for _, *call in calls] == calls

    trio.run(test)


@pytest.mark.parametrize("rows", ["r in rooms", "(id, r) in rooms"])
@pytest.mark.parametrize("backend", BACKENDS[:1], indirect=True)
def test_a_violating_row_may_change_what_only_its_guard_reads(backend, rows):
    rule = f'rule "r" for {rows} where r.status != "closed" {{ contains(r.keeper ?? "", "@") }}'

    async def test():
        async with backend.deploy(HOTEL.replace("RULES", "")) as shop:
            await shop("prepare", 1, "open", None)
            await shop("prepare", 2, "closed", None)
        async with backend.deploy(HOTEL.replace("RULES", rule)) as shop:
            assert await shop.accepts("prepare", 1, "cleaning", None)
            assert not await shop.accepts("prepare", 1, "cleaning", "nobody")
            assert not await shop.accepts("prepare", 2, "open", None)

    trio.run(test)


@pytest.mark.parametrize(("rows", "key"), [("r in rooms", "r.id"), ("(id, r) in rooms", "id")])
def test_a_child_without_a_parent_checks_no_parent(rows, key):
    rule = f'rule "r" for {rows} {{ (r.used ?? 0) == ({BOOKED.replace("r.id", key)}) }}'
    app = App(compiled(HOTEL.replace("SCALE(bookings, rooms)", "").replace("RULES", rule)))
    with app.transaction():
        for room in range(50):
            drive(app.Shop.prepare(room, "open", None))
    with app.transaction() as transaction:
        drive(app.Shop.book(1, None, 0, 1))
        drive(app.rules.before_commit(transaction))
        assert transaction.rows_read < 5

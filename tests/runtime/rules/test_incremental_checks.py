"""The check at commit agrees with evaluating a rule as written."""

import random
from contextlib import suppress

import pytest

from somart import App, SomaError
from somart.core.rules.status import Status, advance
from somart.core.txn.transaction import drive
from tests.runtime.schema.schema_programs import compiled
from tests.support.soak_cases import soak_count

PROGRAM = """cell type Row { to: String, n: Int, other: String? }
cell Shop {
    memory {
        a: Map<String, Row> [persistent]
        b: Map<String, Row> [persistent]
        pairs: Map<(String, Int), Row> [persistent]
    }
    state life { initial: new  * -> open  * -> new }
    rule "r" [enforced] CONDITION
    on whole(_id: String) { CONDITION }
    on _known(row: Row) { let key = row.to  b.has(key) }
    on _total(to: String) { b.values |> filter(y => y.to == to) |> sum_by("n") }
    on _depth(key: String, left: Int) { left > 0 && (!b.has(key) || _depth(b[key].to, left - 1)) }
}"""
CONDITIONS = [
    "!a.has(_id) || b.has(a[_id].to)",
    "a.values |> all(x => b.has(x.to) && b[x.to].n >= x.n)",
    "(a.values |> all(x => !b.has(x.to))) && b.len <= 2",
    "!(a.values |> filter(x => x.n > 0) |> any(x => !a.has(x.to)))",
    "(a.values |> count(x => x.other != () && !b.has(x.other))) == 0",
    "a.values |> all(x => b.has(x.other))",
    'a.values |> all(x => b.has(x.other ?? "1"))',
    "a.values |> all(x => b.has(x.n))",
    "a.values |> map(x => x.to) |> all(k => b.has(k))",
    "a.values |> all(x => _known(x))",
    "a.values |> all(x => _depth(x.to, 3))",
    "a.values |> all(x => !b.has(x.to) || a.has(b[x.to].to))",
    "a.values |> all(x => (b.has(x.to) && idiv(1, x.n) > 0) || x.n + len(b[x.to] ?? []) < 2)",
    "a.values |> all(x => b[x.to] == () || to_json(b[x.to]) < to_json(x))",
    "a.values |> all(x => b.values |> any(y => y.to == x.to && y.n > 0))",
    "a.values |> all(x => pairs.has((x.to, x.n)))",
    'a.values |> all(x => get_status(x.to) == "open")',
    "a.keys |> all(k => b.has(k) || b.has(a[k].to))",
    "pairs.keys |> all(k => a.has(k[0]) || b.has(k[1]))",
    "(a.values |> count(x => x.to == _id && b.has(x.n))) <= (if b.has(_id) { 1 } else { 0 })",
    "a.values |> all(x => !(a.values |> any(y => x.other != () && y.other == x.other && y != x)))",
    "a.values |> all(x => !(b.values |> any(y => y.other == x.other && y.n >= x.n)))",
    "a.values |> all(x => x.n == 0 || !(b.values |> any(y => y.to == x.to && !a.has(y.n))))",
    "a.keys |> all(k => { let x = a[k]  b.keys |> all(j => j == k || b[j].n != x.n) })",
    "a.values |> all(x => (a.values |> filter(y => y.to == x.to && y.n == x.n) |> len()) < 2)",
    "a.values |> all(x => (b.values |> count(y => x.n == y.n && y.to == x.other)) == 0)",
    "a.values |> all(x => b.values |> any(y => y.to == x.to && y.n == x.n))",
    "a.values |> all(x => !(b.values |> any(y => y.other == x.other && y.n == x.n)))",
    "a.values |> all(x => !(b.values |> any(y => y.n == x.n && y.other == x.other)))",
    "a.keys |> all(k => !(b.keys |> any(j => { let y = b[j]  y.to == a[k].to && j != k })))",
    "a.values |> all(x => !(b.keys |> any(j => { let y = b[j]  x.other == j && y.n > x.n })))",
    "a.values |> all(x => !(b.keys |> any(j => { let y = b[j]  y.n == x.n && a.has(j) })))",
    "a.values |> all(x => (pairs.keys |> count(k => k[1] == x.n)) < 2)",
    'a.values |> all(x => (a.values |> filter(y => y.to == x.to) |> sum_by("n")) <= 2)',
    "a.values |> all(x => { let g = b.values |> filter(y => y.n == x.n)  len(g) + len(g) < 3 })",
    "a.values |> all(x => _total(x.to) <= 2)",
]
SUMS = [
    'a.values |> all(x => x.n == (b.values |> filter(y => y.to == x.to) |> sum_by("n")))',
    "a.keys |> all(k => a[k].n == (pairs.keys |> count(j => j[0] == k)))",
    "a.values |> all(x => x.n == (pairs.keys |> count(j => j[1] == x.n)))",
    "a.keys |> all(k => a[k].n == (a.values |> count(y => y.other == k)))",
    "a.values |> all(x => x.n == _total(x.to))",
    "a.values |> all(x => x.other == () || x.n + _total(x.to) == _total(x.other))",
    "a.values |> all(x => x.n < 2 && x.n == _total(x.to))",
    "a.values |> all(x => x.n == _total(x.to) && _total(x.to) < 2)",
    "a.values |> all(x => { let t = b.values |> count(y => y.to == x.to && y.n > x.n)  t == x.n })",
    "(a[_id]?.n ?? 0) == sum(b.values |> filter(y => y.to == _id) |> map(y => y.n))",
    'sum_by(a.values, "n") == sum_by(b.values, y => y.n)',
    "a.len == b.len",
]
KEYS = ["1", "2", "x", "null"]


def write(shop, chance):
    name, key = chance.choice(["a", "a", "b", "b", "pairs", "life"]), chance.choice(KEYS)
    if name == "life":
        return drive(shop.transition(key, chance.choice(["open", "new"])))
    key = [key, chance.randrange(3)] if name == "pairs" else key
    if chance.random() < 0.35:
        return drive(getattr(shop, name).delete(key))
    other = chance.choice([None, *KEYS])
    row = {"to": chance.choice(KEYS), "n": chance.randrange(3), "other": other}
    return drive(getattr(shop, name).set(key, row))


def succeeds(function, *args):
    with suppress(SomaError, ArithmeticError):
        return drive(function(*args)) in (True, None)
    return False


@pytest.mark.slow
@pytest.mark.parametrize("steps", [120, soak_count(10_000)])
@pytest.mark.parametrize("condition", CONDITIONS + SUMS)
def test_the_check_of_changes_agrees_with_full_evaluation(condition, steps):
    app, chance = App(compiled(PROGRAM.replace("CONDITION", condition))), random.Random(steps)
    outcomes, (constraint,) = set(), app.rules.constraints
    for step in range(steps):
        app.rules.status[constraint] = Status(done=chance.random() < 0.5)
        with app.transaction() as transaction:
            for _ in range(chance.randint(1, 3)):
                write(app.Shop, chance)
            holds = all(succeeds(app.Shop.whole, one) for one in [*KEYS, "unused"])
            assert succeeds(app.rules.check, transaction) == holds, step
            if condition != "a.len == b.len" or constraint.checks[0].has_stored_rows():
                assert drive(advance(constraint, Status(), 99)).is_valid == holds, step
            outcomes.add(holds)
            if not holds:
                transaction.restart()
    assert outcomes == {True, False}


def test_the_check_can_be_limited_to_one_row():
    app = App(compiled(PROGRAM.replace("CONDITION", "a.values |> all(x => x.n > 0)")))
    with app.transaction() as transaction:
        for n in (0, 1):
            drive(app.Shop.a.set(n, {"to": "", "n": n}))
        changes = ({app.Shop.a.table: [key]} for key in "01")
        assert [succeeds(app.rules.check, transaction, one) for one in changes] == [False, True]
        transaction.restart()


RACKS = """cell type Device { rack: Int?, unit: Int }
cell Shop {
    memory { devices: Map<Int, Device> [persistent] }
    rule "r" [enforced] for a in devices, b in devices where GUARD { a.unit != b.unit + 1 }
}"""
GROUP = 40


@pytest.mark.slow
@pytest.mark.parametrize(
    ("guard", "rack", "partners"),
    [
        ("a.rack != () && b.rack == a.rack", 1, GROUP),
        ("a.rack != () && b.rack == a.rack", None, 1),
        ("a.rack == b.rack && b.rack != ()", None, GROUP // 3),
        ("a.rack == b.rack", None, 3 * GROUP),
        ("a.unit > b.unit", 1, 3 * GROUP),
    ],
)
def test_a_write_reads_each_partner_of_its_row_a_few_times(guard, rack, partners):
    app = App(compiled(RACKS.replace("GUARD", guard)))
    with app.transaction():
        for key, home in enumerate([None, 1, 2] * GROUP):
            drive(app.Shop.devices.set(key, {"rack": home, "unit": 2 * key}))
    with app.transaction() as transaction:
        drive(app.Shop.devices.set(-1, {"rack": rack, "unit": -2}))
        assert succeeds(app.rules.check, transaction)
        assert 0 < transaction.rows_read <= 5 * partners


HOURS = """cell type Entry { user: Int, day: Date, hours: Int }
cell Shop {
    memory { entries: Map<Int, Entry> [persistent] }
    rule "r" [enforced] for e in entries {
        (entries.values |> filter(o => GUARD) |> sum_by("hours")) <= 24
    }
}"""


@pytest.mark.slow
@pytest.mark.parametrize(
    "guard", ["o.user == e.user && o.day == e.day", "e.day == o.day && e.user == o.user"]
)
def test_a_write_reads_only_the_group_that_all_equalities_select(guard):
    app = App(compiled(HOURS.replace("GUARD", guard)))
    with app.transaction():
        for key in range(GROUP):
            drive(app.Shop.entries.set(key, {"user": 0, "day": f"{2000 + key}-01-01", "hours": 20}))
            drive(app.Shop.entries.set(-key, {"user": key, "day": "2000-01-01", "hours": 20}))
    for hours, holds in [(4, True), (5, False)]:
        with app.transaction() as transaction:
            drive(app.Shop.entries.set(GROUP, {"user": 0, "day": "2000-01-01", "hours": hours}))
            assert succeeds(app.rules.check, transaction) == holds
            assert 0 < transaction.rows_read < GROUP / 2
            transaction.restart()

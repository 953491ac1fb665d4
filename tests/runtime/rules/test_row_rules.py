"""Rules over typed rows and over changes: their syntax, types and enforcement."""

import pytest
import trio

from somac.check import check
from somac.formatter import format_text
from somac.load import load_text
from somac.manifest import Manifest
from tests.runtime.rules.rule_backends import BACKENDS

SHOP = """cell type Bill { id: Int, customer: String, amount: Int, paid: Bool }
cell type Customer { name: String, limit: Int }

cell Shop {
    memory {
        bills: Map<Int, Bill> [persistent]
        customers: Map<String, Customer> [persistent]
        counts: Map<(String, Int), Int> [persistent]
    }
    SCALE(bills, customers)
    rule "positive" [enforced] for (id, bill) in bills where id > 0 { bill.amount > 0 }
    rule "within the limit" [enforced, scan]
        for bill in bills, (name, c) in customers where name == bill.customer {
            let left = c.limit - bill.amount
            left >= 0
        }
    rule "one open bill" [enforced, scan]
        for a in bills, b in bills where a.customer == b.customer && a.id != b.id {
            a.paid || b.paid
        }
    rule "final" [enforced] for old -> new in bills where old != () && old.paid { new == old }
    rule "starts open" [enforced]
        for old -> new in bills where old == () && new != () { !new.paid }
    rule "steps" [enforced] for (key, old -> new) in counts { new == (old ?? 0) + key[1] }
    on bill(id: Int, customer: String, amount: Int, paid: Bool) {
        bills.set(id, { id, customer, amount, paid })
    }
    on remove(id: Int) { bills.delete(id) }
    on limit(name: String, limit: Int) { customers.set(name, { name, limit }) }
    on add(n: Int) { counts.set(("a", 2), (counts[("a", 2)] ?? 0) + n) }
}
"""
LOCAL = SHOP.replace("    SCALE(bills, customers)\n", "")
CALLS = [
    (True, "limit", "ann", 5),
    (False, "bill", 1, "ann", 0, False),
    (True, "bill", 0, "bob", 0, False),
    (False, "bill", 1, "ann", 6, False),
    (False, "bill", 1, "ann", 5, True),
    (True, "bill", 1, "ann", 5, False),
    (False, "limit", "ann", 4),
    (False, "bill", 2, "ann", 1, False),
    (True, "bill", 1, "ann", 5, True),
    (True, "bill", 2, "ann", 1, False),
    (False, "bill", 1, "ann", 4, True),
    (False, "remove", 1),
    (True, "remove", 2),
    (True, "add", 2),
    (True, "add", 0),  # an equal row is no change
    (False, "add", 1),
    (True, "add", 2),
]


@pytest.mark.parametrize("backend", BACKENDS, indirect=True)
@pytest.mark.slow
def test_rows_pairs_and_changes_are_enforced(backend):
    async def test():
        async with backend.deploy(SHOP) as shop:
            assert [(await shop.accepts(*call), *call) for _, *call in CALLS] == CALLS
            assert set((await shop.validate()).values()) == {"holds"}

    trio.run(test)


@pytest.mark.parametrize("backend", ["raft", "postgres"], indirect=True)
@pytest.mark.slow
def test_only_one_of_concurrent_blind_writes_settles_a_row(backend):
    accepted = []

    async def pay(shop, amount):
        accepted.append(await shop.accepts("bill", 1, "ann", amount, True))

    async def test():
        async with backend.deploy(SHOP) as shop, trio.open_nursery() as nursery:
            await shop("bill", 1, "ann", 1, False)
            for amount in range(1, 6):
                nursery.start_soon(pay, shop, amount)

    trio.run(test)
    assert sorted(accepted) == [False] * 4 + [True]


def problems(source):
    loaded = load_text(source)
    return loaded.diagnostics or check(loaded.program, Manifest())


def test_the_rules_are_formatted_and_check_without_warnings():
    assert format_text(LOCAL.replace(" -> ", "->").replace("(id, bill)", "(id,bill)")).text == LOCAL
    assert [one.message for one in problems(LOCAL)] == []


@pytest.mark.parametrize(
    ("rule", "message"),
    [
        ("for b in bils { true }", "there is no slot 'bils'"),
        ("for b in bills { b.amout > 0 }", "has no field 'amout'"),
        ("for a -> b in bills { b.amount > 0 }", "`b` may be `()`"),
        ("for b in bills { b.id == _id }", "has no `_id`"),
        ("for b in bills { return true }", "cannot `return`"),
        ("for b in bills, b in bills { true }", "'b' is already in use"),
        ("for a in bills, b -> c in bills { true }", "only the first range"),
        ("for a in bills, b in bills, c in bills { true }", "more than two slots"),
        ("for a -> b in log { true }  memory { log: List<Int> }", "never change"),
        ("for b bills { true }", "expected 'in'"),
    ],
)
def test_a_mistake_is_reported_at_its_line(rule, message):
    [found] = problems(LOCAL.replace('rule "positive"', f'rule "r" {rule}\nrule "positive"'))
    assert message in found.message
    assert found.span.line == 10

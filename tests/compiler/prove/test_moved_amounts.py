"""Rules about amounts that loops and jobs move between slots, as in a ticket shop."""

import pytest

from tests.compiler.prove.shop_rules import REFUNDS, SEATS, finding_on

pytestmark = pytest.mark.slow

FAULTS = {
    "a second hold replaces the first": (
        SEATS,
        "seats: before + seats",
        "seats: 0 * before + seats",
    ),
    "one seat is released": (SEATS, "quota.taken - hold.seats", "quota.taken - 1"),
    "a hold outlives its release": (SEATS, "holds.delete((holder, hold.quota))", ""),
    "a failed refund stays booked": (REFUNDS, "_book(payment, -amount)", ""),
    "a refund replaces the total": (REFUNDS, "payment.refunded + amount", "amount"),
    "a repeated notice resets it": (REFUNDS, "!payments.has(id)", 'id != ""'),
}


@pytest.mark.parametrize("source", [SEATS, REFUNDS], ids=["seats", "refunds"])
def test_a_total_that_loops_move_is_proved(source):
    assert finding_on(source).verdict == "proved"


@pytest.mark.parametrize("name", FAULTS)
def test_a_wrong_amount_is_refuted_with_calls(name):
    source, old, new = FAULTS[name]
    finding = finding_on(source.replace(old, new))
    assert finding.verdict == "violated"
    assert finding.trace


@pytest.mark.parametrize(("bound", "verdict"), [("gt(0)", "proved"), ("ge(0)", "violated")])
def test_from_json_has_the_constraints_of_its_type(bound, verdict):
    source = f"""cell type Charge {{ id: String, amount: Int [{bound}] }}
    cell Payments {{
        memory {{ paid: Map<String, Int> [persistent] }}
        rule "r" for amount in paid {{ amount > 0 }}
        on receive(notice: String) {{
            let charge = from_json(notice, Charge)
            paid.set(charge.id, charge.amount)
        }}
    }}"""
    assert finding_on(source).verdict == verdict

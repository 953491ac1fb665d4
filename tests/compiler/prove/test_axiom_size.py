"""The axioms of a query grow in proportion to its terms."""

from somac.verify.prover.smt import terms as t
from somac.verify.prover.symbolic.axioms import axioms
from somac.verify.prover.symbolic.functions import rounded


def axioms_of_scale_rules(rows):
    amounts = [t.apply(t.Symbol("input", f"amount {row}"), "Real") for row in range(rows)]
    return len([*axioms([t.eq(x, rounded(x, 2, "half_up")) for x in amounts], {})])


def test_many_rounded_numbers_are_not_all_paired():
    assert 0 < axioms_of_scale_rules(100) <= 2 * axioms_of_scale_rules(50)

"""The short version of the campaign that compares exploring with running."""

import pytest

from tests.soak.rules_campaign import disagreement
from tests.support.soak_cases import ci_keeps


@pytest.mark.slow
@pytest.mark.parametrize("start", ci_keeps([0, 20], 0))
def test_the_explorer_agrees_with_exhaustive_runs(start: int) -> None:
    found = [disagreement(seed) for seed in range(start, start + 20)]
    assert not [said for said in found if said]
    assert found.count("") > 5, "most programs are small enough to be run in every way"

"""The HTTP fuzzer: a short fixed campaign in every run, a long one under `make soak`."""

import pytest

from tests.soak import fuzz_http


@pytest.mark.slow
def test_a_short_fuzz_run() -> None:
    tally = fuzz_http.campaign(lambda number: number < 250, seed=1)
    assert tally.connections == 250
    assert tally.answers > 250
    assert tally.refusals > 50

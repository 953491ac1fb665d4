"""The fuzzer of the bus: a short fixed campaign in every run, a long one under `make soak`."""

import pytest

from tests.soak import fuzz_bus


@pytest.mark.slow
def test_a_short_fuzz_run_against_the_bus() -> None:
    tally = fuzz_bus.campaign(lambda number: number < 120, seed=1)
    assert tally.attacks == 120
    assert 30 < tally.strangers < 90
    assert tally.lines > 30

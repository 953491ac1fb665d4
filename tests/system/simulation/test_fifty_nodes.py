"""Fifty nodes of the pricing example stay available with 24 dead, and reject writes with 25."""

import pytest

from somart.sim.client_operations import UNKNOWN
from tests.system.simulation.fifty_nodes import REFUSED, fifty


@pytest.mark.slow
def test_fifty_nodes_of_the_pricing_example() -> None:
    assert fifty(seed=26).keys() <= {UNKNOWN, REFUSED}

"""A short form of `overload.py`."""

import pytest

from tests.soak.overload import SHORT, problems


@pytest.mark.slow
def test_a_node_survives_ten_times_its_capacity():
    assert not problems(1, kinds=[SHORT], manifest="[serve]\nqueue_timeout = 0.5\n")

"""A short form of `overload.py`."""

import pytest

from tests.soak.overload import SHORT, problems
from tests.support.waiting import WAIT_SECONDS


@pytest.mark.slow
def test_a_node_survives_ten_times_its_capacity():
    manifest = "[serve]\nqueue_timeout = 0.5\n"
    assert not problems(1, kinds=[SHORT], manifest=manifest, patience=WAIT_SECONDS)

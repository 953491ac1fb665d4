"""A body means the same under every entry point, and a helper the same when it is generic."""

import pytest
from laws.entry_points import ENDINGS, EntryPointTrial

pytestmark = pytest.mark.slow


@pytest.mark.parametrize("seed", range(2 * len(ENDINGS)))
def test_a_body_has_the_same_effects_under_every_entry_point(seed):
    assert EntryPointTrial(seed).mismatch() == ""


def test_a_failure_stores_nothing_and_a_success_everything():
    assert EntryPointTrial(0).effects()["request"] == "[false, null, false, null]"
    assert EntryPointTrial(5).effects()["request"] == "[true, false, true, false]"

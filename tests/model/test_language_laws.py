"""A body means the same under every entry point, and a helper the same when it hides a type."""

import pytest
from laws.entry_points import ENDINGS, EntryPointTrial
from laws.generic_helpers import FORMS, GenericTrial
from laws.value_types import TYPES

pytestmark = pytest.mark.slow


@pytest.mark.parametrize("seed", range(2 * len(ENDINGS)))
def test_a_body_has_the_same_effects_under_every_entry_point(seed):
    assert EntryPointTrial(seed).mismatch() == ""


def test_a_failure_stores_nothing_and_a_success_everything():
    assert EntryPointTrial(0).effects()["request"] == "[false, null, false, null]"
    assert EntryPointTrial(5).effects()["request"] == "[true, false, true, false]"


@pytest.mark.parametrize("seed", range(len(TYPES)))
def test_making_a_helper_generic_changes_no_result_unless_check_reports_it(seed):
    assert GenericTrial(seed).mismatch("generic") == ""


@pytest.mark.parametrize("form", sorted(FORMS.keys() - {"generic"}))
@pytest.mark.parametrize("seed", range(len(TYPES)))
def test_hiding_a_type_changes_no_result_unless_check_reports_it(seed, form):
    assert GenericTrial(seed).mismatch(form) == ""


@pytest.mark.parametrize("form", FORMS)
def test_most_helpers_are_compared_and_not_excused(form):
    trial = GenericTrial(list(TYPES).index("String"))
    compared = trial.results(FORMS[form]).keys() & trial.results().keys()
    assert len(compared) > len(trial.helpers) / 2

"""A body means the same under every entry point, and a helper the same when it hides a type."""

from functools import cache

import pytest

from tests.system.model.laws.entry_points import ENDINGS, EntryPointTrial
from tests.system.model.laws.generic_helpers import FORMS, GENERIC_FORMS, LIMIT_FORMS, GenericTrial
from tests.system.model.laws.value_types import TYPES

pytestmark = pytest.mark.slow
generic_trial = cache(GenericTrial)  # all forms are compared with the same typed results


@pytest.mark.parametrize("seed", range(2 * len(ENDINGS)))
def test_a_body_has_the_same_effects_under_every_entry_point(seed):
    assert EntryPointTrial(seed).mismatch() == ""


def test_a_failure_stores_nothing_and_a_success_everything():
    assert EntryPointTrial(0).effects()["request"] == "[false, null, false, null]"
    assert EntryPointTrial(5).effects()["request"] == "[true, false, true, false]"


def seeds_in(forms):
    """Yield the seed of each type with each form.

    CI runs every form with two types, and every type in one form. `make soak` runs the other pairs.
    """
    for seed, name in enumerate(TYPES):
        for position, form in enumerate(forms):
            in_ci = name in ("String", "DateTime") or position == seed % len(forms)
            yield pytest.param(seed, form, marks=[] if in_ci else [pytest.mark.soak])


@pytest.mark.parametrize(("seed", "form"), list(seeds_in(GENERIC_FORMS | FORMS | LIMIT_FORMS)))
def test_hiding_a_type_changes_no_result_unless_check_reports_it(seed, form):
    assert generic_trial(seed).mismatch(form) == ""


@pytest.mark.parametrize("form", GENERIC_FORMS | FORMS)
def test_most_helpers_are_compared_and_not_excused(form):
    trial = generic_trial(list(TYPES).index("String"))
    compared = trial.results((GENERIC_FORMS | FORMS)[form]).keys() & trial.typed_results.keys()
    assert len(compared) > len(trial.helpers) / 2

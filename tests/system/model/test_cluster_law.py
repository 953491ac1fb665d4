"""Generated services respond alike on one node and on three, and the law notices when not."""

import pytest

from somac.check.storage import unshared_cells
from somart.cluster.member_links import MemberLinks
from tests.system.model.laws.cluster_trial import FORMS, TIMER_CELL, ClusterTrial

pytestmark = pytest.mark.slow


@pytest.mark.parametrize("seed", [FORMS.index("top_level"), FORMS.index("forgotten")])
def test_any_node_of_three_responds_like_a_single_node(seed):
    trial = ClusterTrial(seed)
    if mismatch := trial.mismatch():
        pytest.fail(trial.report(mismatch), pytrace=False)


def test_the_law_needs_shared_session_secrets(monkeypatch):
    monkeypatch.setattr(MemberLinks, "_send_keys", lambda *_: None)
    assert "authentication required" in ClusterTrial(0).mismatch()


def test_the_law_needs_the_error_for_an_unshared_cell(monkeypatch):
    monkeypatch.setattr(unshared_cells, "cluster_scale", lambda *_: None)
    assert "beats_were_apart" in ClusterTrial(0, forgotten=TIMER_CELL).mismatch()

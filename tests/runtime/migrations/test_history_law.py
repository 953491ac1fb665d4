"""Samples of the deploy law over histories (`history_law.py`)."""

import pytest

from tests.runtime.migrations.history_law import check_history_law
from tests.runtime.migrations.version_histories import Script

pytestmark = pytest.mark.slow

OVERTAKEN = Script(["correct the parent"], "copy from the parent", ["require the copy"])
COUNTED = Script(["count in the parent"], "move", [])


@pytest.mark.parametrize(
    ("backend", "script", "merge"),
    [
        ("single", OVERTAKEN, "merges in the wrong order"),
        ("postgres", COUNTED, "merges with one number twice"),
        ("raft", Script(["count in the parent"], "rename", []), "clean merges"),
    ],
    ids=["single", "postgres", "raft"],
)
def test_every_environment_ends_with_the_same_rows(backend, script, merge, request):
    server = request.getfixturevalue("postgres_server") if backend == "postgres" else None
    events = check_history_law(0, backend, server, script)
    assert events[merge]
    # In a cluster, the nodes may share the batches so that none reaches the fatal one.
    assert events["kills during a backfill"] or backend != "single"


@pytest.mark.soak
def test_the_law_finds_a_backfill_that_repeats_a_row_after_a_kill():
    with pytest.raises(AssertionError, match="the rows differ"):
        check_history_law(0, "single", script=COUNTED, is_faulty=True)

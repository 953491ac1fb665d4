"""Generated programs behave like the reference model on every backend."""

import ast
from dataclasses import replace
from pathlib import Path

import pytest

from somart.postgres.store.batches.range_deletions import DeletedRange
from somart.standalone.restore import _RestoreWriter
from tests.backends.postgres.shop_nodes import counted
from tests.support.postgres import needs_postgres
from tests.system.model.features import CONSTANT_FEATURES, FEATURES, TYPED_FEATURES
from tests.system.model.features.base import KEYS
from tests.system.model.features.cascades import Cascades
from tests.system.model.history_recorder import OK
from tests.system.model.model_backends import BACKENDS
from tests.system.model.model_trial import Trial
from tests.system.model.program_generator import Program

pytestmark = pytest.mark.slow

RAFT_SEEDS = (4, 12, 16, 20, 23, 9, 13, 17, 6)
SEEDS = {
    "raft-3": RAFT_SEEDS,
    "sqlite": [10, 1, 9, 6, 22],
    "remote-1": [10, 5],
    "postgres-1": [7, 1],
    "postgres-3": [19],
    "postgres-eventual": [26],
    "postgres-sharded": [19],
}
"""On PostgreSQL, seeds without an outage of all nodes, which can outlast a run in real time."""
TRIALS = [
    pytest.param(name, seed, marks=needs_postgres if name.startswith("postgres") else ())
    for name in BACKENDS
    for seed in SEEDS.get(name, [10])
]


@pytest.mark.parametrize(("backend", "seed"), TRIALS)
def test_the_model_explains_the_history(backend, seed):
    trial = Trial(BACKENDS[backend], seed)
    if mismatch := trial.mismatch():
        pytest.fail(trial.report(mismatch), pytrace=False)
    assert trial.history.forwarded or "forwarding" not in backend
    assert sum(call.status == OK for call in trial.history.calls) >= 20


@pytest.mark.parametrize(
    ("backend", "nodes", "seed"),
    [
        *[(name, 1, 10) for name in ("memory", "sqlite", "raft-1")],
        pytest.param("postgres-1", 1, 7, marks=needs_postgres),
        pytest.param("postgres-3", 3, 19, marks=needs_postgres),
        # It has no `[outside]` handler, which may see only a part of a commit to several shards.
        # A third node has no cache, and its reads of every shard would near the limit of CPU time.
        pytest.param("postgres-sharded", 2, 11, marks=needs_postgres),
    ],
)
def test_the_model_explains_cascades_by_range(backend, nodes, seed, monkeypatch):
    statements = counted(monkeypatch, DeletedRange, "statement")
    trial = Trial(replace(BACKENDS[backend], nodes=nodes), seed, kinds=(Cascades,))
    if mismatch := trial.mismatch():
        pytest.fail(trial.report(mismatch), pytrace=False)
    assert bool(statements) == backend.startswith("postgres")


def test_an_append_is_ordered_by_its_commit_although_the_handler_waits():
    assert not Trial(BACKENDS["eventual-1"], 20).mismatch()


def test_the_short_run_uses_every_feature():
    programs = [Program(seed, BACKENDS["raft-3"]) for seed in RAFT_SEEDS]
    used = {type(feature) for program in programs for feature in program.features.values()}
    assert used == {*FEATURES, *TYPED_FEATURES, *CONSTANT_FEATURES}


def test_the_model_imports_no_product_code():
    folder = Path(__file__).parent
    for path in [*(folder / "features").glob("*.py"), folder / "model_checker.py"]:
        for node in ast.walk(ast.parse(path.read_text())):
            if isinstance(node, ast.Import | ast.ImportFrom):
                assert "soma" not in ast.unparse(node), path


@pytest.mark.parametrize("backend", ["sqlite", "raft-1"])
def test_a_restore_that_loses_rows_is_detected(backend, monkeypatch):
    take = _RestoreWriter.take

    def skip_keys(writer, line):
        if line[1] not in KEYS:
            take(writer, line)

    monkeypatch.setattr(_RestoreWriter, "take", skip_keys)
    assert Trial(BACKENDS[backend], 10).mismatch().startswith("restore:")

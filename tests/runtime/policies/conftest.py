"""Fixtures for backends, and for observing and breaking straight-line code."""

import pytest


@pytest.fixture
def backend(request, tmp_path):
    """The backend that the test's indirect parameter names."""
    from tests.runtime.rules.rule_backends import Backend

    fixture = {"postgres": "database_url", "shards": "shard_urls"}.get(request.param)
    return Backend(request.param, tmp_path, fixture and request.getfixturevalue(fixture))


@pytest.fixture
def policy_faults_run(monkeypatch, tmp_path):
    """Lets commands accept the errors of `ALSO_VERIFIED`, to show what such a program would do."""
    from somac.check import check
    from tests.runtime.policies.policy_findings import ALSO_VERIFIED

    def tolerant_check(*arguments, **options):
        return tuple(one for one in check(*arguments, **options) if one.code not in ALSO_VERIFIED)

    for user in (
        "build_commands.build",
        "pipeline.compile_pipeline",
        "source_commands.check",
        "verify_commands.verify",
    ):
        monkeypatch.setattr(f"somac.cli.{user}.check", tolerant_check)
    monkeypatch.setenv("SOMA_CACHE_DIR", str(tmp_path / "cache"))


@pytest.fixture
def straight_runs(monkeypatch):
    """The handler of each run in straight-line code, and whether its result needed no check."""
    from somart.core.txn.slots.snapshots import Snapshot
    from somart.core.txn.transaction import CURRENT

    runs, clear = [], Snapshot.clear

    def ending(snapshot):
        runs.append((CURRENT.get().cause.handler, CURRENT.get().has_exact_result))
        clear(snapshot)

    monkeypatch.setattr(Snapshot, "clear", ending)
    return runs


@pytest.fixture
def plant(monkeypatch):
    """Plants one of `straight_line_faults.FAULTS` in the programs that the test compiles."""
    from tests.runtime.schema.schema_programs import compiled

    monkeypatch.setattr("tests.runtime.rules.rule_backends.compiled", compiled.__wrapped__)
    return lambda fault: monkeypatch.setattr(*fault)

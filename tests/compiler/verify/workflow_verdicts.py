"""The verdict on whether a workflow terminates."""

import pytest

from somac.check import check
from somac.frontend.diagnostics import Severity
from somac.load import load_text
from somac.verify.model_checker import verify
from somac.verify.scheduler import liveness_verdicts
from somart.core.protocols.capabilities import delivers
from tests.compiler.verify.verify_programs import manifest_of


def program_of(source, tolerated=()):
    loaded = load_text(source, "shop.cell")
    assert loaded.program, loaded.diagnostics
    diagnostics = check(loaded.program, manifest_of(""))
    errors = [x for x in diagnostics if x.severity is Severity.ERROR]
    assert not (messages := [x.message for x in errors if x.code not in tolerated]), messages
    return loaded.program


@pytest.fixture
def termination(monkeypatch):
    """Return the prover's verdict, without a search for a counterexample."""
    monkeypatch.setattr(liveness_verdicts._Judge, "_search", lambda *_, **__: None)

    def verdict(source, toml="", tolerated=()):
        program, manifest = program_of(source, tolerated), manifest_of(toml)
        report = verify([program], manifest, delivers)
        return liveness_verdicts.with_liveness(report, program, manifest).verdicts[-1]

    return verdict

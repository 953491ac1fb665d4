"""What `soma verify` finds in a program with policies."""

from pathlib import Path

from somac.check import check
from somac.cli.pipeline.compile_pipeline import read
from somac.frontend.diagnostics import Severity
from somac.frontend.program import Program
from somac.manifest import Manifest
from somac.verify.search import SearchBudget
from tests.support.policy_verdicts import policy_verdicts

BUDGET = SearchBudget(0.15)
ALSO_VERIFIED = {"W123", "W129", "W134", "W257", "E611", "E613"}
"""The errors for the plain forms of faults that the verifier must find by itself too."""


def loaded(path: Path) -> tuple[Program, Manifest]:
    unit = read(str(path))
    assert unit is not None
    found = check(unit.program, unit.manifest)
    errors = (one for one in found if one.severity is Severity.ERROR)
    assert not (messages := [x.message for x in errors if x.code not in ALSO_VERIFIED]), messages
    return unit.program, unit.manifest


def findings(path: Path, budget: SearchBudget = BUDGET) -> list[str]:
    """Return the sentences of all that does not pass, and check that no proof is contradicted."""
    results, warnings, *_ = policy_verdicts(*loaded(path), budget)
    violated = (proof for x, proof in results if x.status == "fail" and "is hidden" in x.sentence)
    assert not any(proof.proved for proof in violated)
    reported = (*(found for found, _ in results), *warnings)
    return [f"{found.status}: {found.sentence}" for found in reported if found.status != "pass"]

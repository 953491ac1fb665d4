"""Mutation testing: the tests detect bugs that are injected into consensus."""

import pytest

from tests.backends.raft.mutant_detectors import HUNTS
from tests.backends.raft.mutants import MUTANTS


@pytest.mark.parametrize("name", HUNTS)
@pytest.mark.slow
def test_detectors_pass_on_correct_code(name: str) -> None:
    """The control: with the same checks and seeds, unmutated code passes."""
    HUNTS[name]()


@pytest.mark.parametrize("name", MUTANTS)
@pytest.mark.soak
def test_an_injected_bug_is_found(name: str, monkeypatch: pytest.MonkeyPatch) -> None:
    mutant = MUTANTS[name]
    mutant.apply(monkeypatch)
    for hunt in mutant.hunts:
        try:
            HUNTS[hunt]()
        except Exception:  # of any kind: it is found
            return
    pytest.fail(f"nothing has noticed: {name}")

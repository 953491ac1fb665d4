"""Scripted scenarios from Ongaro's Raft thesis, with their expected traces.

After an intended change, run with UPDATE_GOLDEN=1 and review the diff.
"""

import os
from pathlib import Path

import pytest

from tests.backends.raft.raft_scenarios import retrace

SCENARIOS = sorted((Path(__file__).parent / "scenarios").glob("*.txt"))


@pytest.mark.parametrize("path", SCENARIOS, ids=lambda path: path.stem)
def test_scenario(path: Path) -> None:
    text = path.read_text()
    found = retrace(text)
    if os.environ.get("UPDATE_GOLDEN"):
        path.write_text(found)
    assert found == text


def test_each_section_has_a_scenario() -> None:
    names = " ".join(path.stem for path in SCENARIOS)
    for section in ("3.4", "3.5", "3.6.1", "3.6.2", "3.10", "4.1", "4.2.1", "4.2.3", "4.3"):
        assert f"{section}-" in names
    for section in ("5", "6.2", "6.4", "9.6", "10.2.1"):
        assert f"{section}-" in names

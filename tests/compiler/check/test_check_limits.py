"""File-level diagnostics, and the speed of checking."""

import cProfile
import pstats
from pathlib import Path

from somac.check import check
from somac.frontend.base import limits
from somac.load import load, load_text
from somac.manifest import Manifest
from tests.support.paths import ROOT

BUDGET_CALLS = 72_000
"""About 18 ms. Calls are counted because a time would depend on the machine and its load."""


def test_a_file_that_cannot_be_read(tmp_path: Path) -> None:
    assert [d.code for d in load(tmp_path / "absent.cell").diagnostics] == ["E030"]


def test_a_file_that_is_too_large() -> None:
    loaded = load_text(" " * (limits.FILE_CHARACTERS + 1))
    assert [d.code for d in loaded.diagnostics] == ["E021"]


def test_checking_the_pricing_example_is_fast() -> None:
    program = load(ROOT / "examples" / "pricing" / "app.cell").program
    assert program is not None
    check(program, Manifest())  # warm the process's caches
    with cProfile.Profile() as profile:
        check(program, Manifest())
    assert pstats.Stats(profile).total_calls <= BUDGET_CALLS

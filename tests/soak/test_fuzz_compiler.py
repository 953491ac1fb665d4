"""The compiler's fuzzer: a short fixed campaign in every run, a long one under `make soak`."""

from pathlib import Path

import pytest

from tests.soak import fuzz_compiler


@pytest.mark.slow
def test_a_short_fuzz_run(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    tally = fuzz_compiler.campaign(lambda number: number < 240, seed=5)
    assert tally.programs == 240
    assert tally.compiled > 15
    assert tally.values > 0
    assert tally.errors > 0

"""No handler of the benchmarks executes more bytecodes than its budget."""

import json
import subprocess
import sys

import pytest

from tests.support.paths import ROOT

BENCH = ROOT / "bench"
TOLERANCE = 1.03


@pytest.mark.slow
@pytest.mark.skipif(sys.version_info[:2] != (3, 15), reason="the budgets are for Python 3.15")
def test_handlers_stay_within_their_budgets():
    """After an intended change, run `python bench/bytecodes.py > bench/bytecodes.json`."""
    counts = json.loads(subprocess.check_output([sys.executable, BENCH / "bytecodes.py"]))
    budgets = json.loads((BENCH / "bytecodes.json").read_text())
    assert counts.keys() == budgets.keys()
    assert not {name: n for name, n in counts.items() if not 0 < n <= budgets[name] * TOLERANCE}

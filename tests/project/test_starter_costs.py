"""No request of the product starter causes more work than its budget."""

import json
import os
import subprocess
import sys

import pytest

from tests.support.paths import ROOT
from tests.support.ports import free_port
from tests.support.postgres import PROGRAMS, needs_postgres

STARTER = ROOT / "bench" / "starter"
BYTECODE_TOLERANCE = 1.03


def is_within(measure, count, budget):
    if not measure.endswith("bytecodes"):
        return 0 < count <= budget
    # Other versions of Python have other bytecodes.
    return sys.version_info[:2] != (3, 15) or 0 < count <= budget * BYTECODE_TOLERANCE


@pytest.mark.slow
@needs_postgres
@pytest.mark.skipif(sys.platform != "linux", reason="the benchmarks require Linux")
def test_requests_stay_within_their_budgets_embedded_and_on_postgres():
    """After an intended change, write the output of `counts.py` to `budgets.json`."""
    ports = ["--port", str(free_port()), "--node-ports", str(free_port()), str(free_port())]
    environment = os.environ | {"PGBIN": str(PROGRAMS), "SOMA": ""}
    command = [sys.executable, STARTER / "counts.py", *ports]
    counts = json.loads(subprocess.check_output(command, env=environment))
    budgets = json.loads((STARTER / "budgets.json").read_text("utf-8"))
    assert counts.keys() == budgets.keys()
    violations = [
        f"{operation}: {count} {measure}, with a budget of {budgets[operation][measure]}"
        for operation, row in counts.items()
        for measure, count in row.items()
        if not is_within(measure, count, budgets[operation][measure])
    ]
    assert violations == []

"""A package that a released version built with `--runtime shared` runs on this runtime."""

import json
import subprocess
import sys
from pathlib import Path

import pytest

RECORDED = Path(__file__).parent / "v0.2.0" / "shared-runtime"
CALLS = """
import json, trio
from queries.program import PROGRAM
from somart import App, StandaloneEngine

async def main():
    app = (PROGRAM.app_class or App)(PROGRAM, StandaloneEngine(None))
    cells = [(cell, handler) for cell in ("Local", "Shared") for handler in ("fill", "read")]
    print(json.dumps([await app.invoke(*one, []) for one in cells]))

trio.run(main)
"""
TRIP = """
from app.program import PROGRAM
from somart.testing import TestApp

with TestApp(PROGRAM, None) as app:
    app.stub("POST https://bank.example/*", {"status": 200})
    app.Trips.begin("t")
    for days in (1, 3):
        app.clock.move(days=days)
        print(app.Trips.stage("t"))
"""


@pytest.mark.slow
def test_its_queries_give_the_recorded_results(tmp_path):
    subprocess.run(["tar", "xf", RECORDED / "package.tar.xz"], cwd=tmp_path, check=True)
    found = subprocess.check_output([sys.executable, "-c", CALLS], cwd=tmp_path)
    assert json.loads(found) == json.loads((RECORDED / "results.json").read_text())


@pytest.mark.slow
def test_its_workflows_wait_and_compensate(tmp_path):
    package = Path(__file__).parent / "v0.4.0" / "shared-runtime" / "package.tar.xz"
    subprocess.run(["tar", "xf", package], cwd=tmp_path, check=True)
    stages = subprocess.check_output([sys.executable, "-c", TRIP], cwd=tmp_path, text=True)
    assert stages.split() == ["waiting", "failed"]

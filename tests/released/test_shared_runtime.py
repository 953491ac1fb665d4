"""A package that Soma 0.2.0 built with `--runtime shared` runs on this runtime."""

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


@pytest.mark.slow
def test_its_queries_give_the_recorded_results(tmp_path):
    subprocess.run(["tar", "xf", RECORDED / "package.tar.xz"], cwd=tmp_path, check=True)
    found = subprocess.check_output([sys.executable, "-c", CALLS], cwd=tmp_path)
    assert json.loads(found) == json.loads((RECORDED / "results.json").read_text())

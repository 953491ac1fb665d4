"""A package that a released version built with `--runtime shared` runs on this runtime."""

import json
import subprocess
import sys
from pathlib import Path
from typing import ClassVar

import pytest

import somart
from somart.client import BaseAsyncClient, BaseClient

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


def unpack(version, folder):
    package = Path(__file__).parent / f"v{version}" / "shared-runtime" / "package.tar.xz"
    subprocess.run(["tar", "xf", package], cwd=folder, check=True)


@pytest.mark.slow
@pytest.mark.parametrize("version", ["0.2.0", "0.5.0", "0.6.0"])
def test_its_queries_give_the_recorded_results(version, tmp_path):
    unpack(version, tmp_path)
    found = subprocess.check_output([sys.executable, "-c", CALLS], cwd=tmp_path)
    assert json.loads(found) == json.loads((RECORDED / "results.json").read_text())


@pytest.mark.slow
@pytest.mark.parametrize("version", ["0.4.0", "0.5.0", "0.6.0"])
def test_its_workflows_wait_and_compensate(version, tmp_path):
    unpack(version, tmp_path)
    stages = subprocess.check_output([sys.executable, "-c", TRIP], cwd=tmp_path, text=True)
    assert stages.split() == ["waiting", "failed"]


def test_the_names_that_generated_code_of_0_5_uses_keep_their_meaning():
    class Door(somart.Cell):
        soma_name = "Door"
        soma_handler_facts: ClassVar = {"open": {"answers": ("404",)}}
        door = somart.MachineDecl("door", "shut", (somart.Arrow("shut", "open"),))

        @somart.handler("open")
        def open(self):
            raise somart.ops.refused(404, "no door")

        @somart.after(5, state="open", digest="d", moves=True)
        def _after_1(self, _id):
            pass

    assert somart.api.Arrow is somart.TransitionSpec
    assert Door.soma_handlers["open"].responses == ("404",)
    assert [timer.moves for timer in Door.soma_timers] == [True]
    assert somart.ops.refused(404, "no door").status == 404
    assert BaseClient._ask is BaseClient._request
    assert BaseAsyncClient._ask_async is BaseAsyncClient._request_async

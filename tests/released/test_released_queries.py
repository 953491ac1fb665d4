"""Queries read the same indexes and rows as in 0.6.0, whichever version has compiled them."""

import json
import subprocess
from itertools import product
from pathlib import Path

import pytest
import trio

from somart import App
from somart.core.context.call_context import PYTHON, SYSTEM, Identity, call_scope
from somart.core.model.released_plans import released_terms
from tests.support.programs import compile_text, imported_package

pytestmark = pytest.mark.slow

FOLDER = Path(__file__).parent / "v0.6.0" / "shared-runtime"


@pytest.fixture(scope="module")
def recorded():
    recording = json.loads((FOLDER / "policies.json").read_text("utf-8"))
    recording["calls"]["searched(1)"][1] -= 1  # 0.6.0 loaded the match in order to count it
    return recording


@pytest.fixture(scope="module")
def released(tmp_path_factory):
    folder = tmp_path_factory.mktemp("released")
    subprocess.run(["tar", "xf", FOLDER / "policies.tar.xz"], cwd=folder, check=True)
    with imported_package(folder, "policies.program") as module:
        yield module.PROGRAM


@pytest.fixture(scope="module")
def current():
    return compile_text((FOLDER / "policies.cell").read_text("utf-8"), "2028")


async def observed(spec):
    """Return the result and the number of rows read for each call, and the stored index names."""
    calls = {}
    with App(spec) as app:
        cell = app.cells["Docs"]
        await app.invoke("Docs", "fill", [], caller=SYSTEM)
        names = [name for name, info in cell.soma_handlers.items() if len(info.params) == 1]
        for name, team in product(names, (1, 2)):
            with call_scope("Docs", name, PYTHON, Identity("ann")) as context:
                result = await app.run(cell, True, getattr(cell, name), [team])
            calls[f"{name}({team})"] = [result, context.rows_read]
        slots = (getattr(cell, name).local for name in cell.soma_slots)
        indexes = {slot.name: [x.index.text for x in slot.indexes.values()] for slot in slots}
    return {"calls": calls, "indexes": indexes}


@pytest.mark.parametrize("compiler", ["released", "current"])
def test_results_reads_and_index_names_are_the_recorded_ones(compiler, recorded, request):
    assert trio.run(observed, request.getfixturevalue(compiler)) == recorded


@pytest.mark.parametrize("handler", ["listed", "searched", "added", "scanned"])
def test_both_forms_of_a_read_plan_decode_to_the_same_terms(released, current, handler):
    text, _ = released.cells[0].soma_handlers[handler].read_plan
    decode, _ = current.cells[0].soma_handlers[handler].read_plan
    assert repr(released_terms(text)) == repr(decode())

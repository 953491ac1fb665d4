"""Queries give the results of 0.2.0, and read the same indexes and rows as in 0.6.0."""

import json
from itertools import product
from pathlib import Path

import pytest
import trio

from somart import App, StandaloneEngine
from somart.core.context.call_context import PYTHON, SYSTEM, Identity, call_scope
from tests.support.programs import compile_file

pytestmark = pytest.mark.slow

FOLDER = Path(__file__).parent / "v0.6.0" / "queries"


@pytest.fixture(scope="module")
def recorded():
    recording = json.loads((FOLDER / "policies.json").read_text("utf-8"))
    recording["calls"]["searched(1)"][1] -= 1  # 0.6.0 loaded the match in order to count it
    return recording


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


def test_results_reads_and_index_names_are_the_recorded_ones(recorded):
    assert trio.run(observed, compile_file(FOLDER / "policies.cell")) == recorded


def test_local_and_shared_queries_give_the_recorded_results():
    folder = Path(__file__).parent / "v0.2.0" / "queries"
    spec = compile_file(folder / "queries.cell")

    async def results():
        with App(spec, StandaloneEngine(None)) as app:
            calls = product(("Local", "Shared"), ("fill", "read"))
            return [await app.invoke(cell, handler, []) for cell, handler in calls]

    assert json.loads(json.dumps(trio.run(results))) == json.loads(
        (folder / "results.json").read_text()
    )

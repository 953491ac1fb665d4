"""What `versioned` adds to an insertion and an update, beside a plain slot in the same run.

    python bench/row_history.py [DATABASE_URL]

Each write is a call with a transaction of its own, on a data directory or on an empty PostgreSQL
database. Reports the CPU time of this process, which other load on the machine affects least.
"""

import sys
import tempfile
import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from statistics import median

import trio

from somac.codegen import generate
from somac.codegen.in_memory import modules_of
from somac.load import load_text
from somac.manifest import Manifest
from somart import App, ProgramSpec
from somart.core.backends.sqlite.engine import StandaloneEngine
from somart.core.node.database_url import DatabaseUrl
from somart.postgres.database_node import DatabaseSettings, store_of

PROGRAM = """
cell type Lease { id: Int, org: Int, unit: String, person: String, starts: Date, rent: Decimal }
cell Shop {
    memory { plain: Map<Int, Lease>  kept: Map<Int, Lease> [versioned] }
    on lease(id: Int, rent: Int) -> Lease {
        { id, org: 1, unit: "1b", person: "Ann Roux", starts: today(), rent: decimal(rent) }
    }
    on put_plain(id: Int, rent: Int) { plain.set(id, lease(id, rent)) }
    on put_kept(id: Int, rent: Int) { kept.set(id, lease(id, rent)) }
    on past(id: Int, limit: Int) { kept.history(id, limit) }
}
"""
ROUNDS, CALLS = 5, 200


@asynccontextmanager
async def opened(spec: ProgramSpec, url: str | None) -> AsyncIterator[App]:
    if url is None:
        with (
            tempfile.TemporaryDirectory() as folder,
            App(spec, StandaloneEngine(Path(folder))) as app,
        ):
            yield app
        return
    store = store_of(spec, DatabaseSettings(DatabaseUrl.of(url), None, None, 1 << 24))
    with App(spec, store) as app:
        async with store.running(app.events):
            yield app


async def microseconds(app: App, handler: str, calls: list[list[int]]) -> float:
    start = time.process_time()
    for args in calls:
        await app.invoke("Shop", handler, args)
    return (time.process_time() - start) / len(calls) * 1e6


async def measure(url: str | None) -> None:
    spec = modules_of(generate(load_text(PROGRAM).program, Manifest(), runtime="somart")).load()
    times: dict[str, list[float]] = {}
    async with opened(spec, url) as app:
        for first in range(0, ROUNDS * CALLS, CALLS):
            for rent, write in enumerate(("insert", "update")):
                calls = [[key, rent] for key in range(first, first + CALLS)]
                for slot in ("plain", "kept"):
                    cost = await microseconds(app, f"put_{slot}", calls)
                    times.setdefault(f"{write}, {slot}", []).append(cost)
        await microseconds(app, "put_kept", [[0, rent] for rent in range(100)])
        times["history of 100 changes"] = [await microseconds(app, "past", [[0, 100]] * 50)]
    for name, costs in times.items():
        print(f"{name:24}{median(costs):8.0f} µs")


if __name__ == "__main__":
    trio.run(measure, sys.argv[1] if sys.argv[1:] else None)

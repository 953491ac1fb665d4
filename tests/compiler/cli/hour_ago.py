"""A queue program whose failures began an hour ago and are continuing."""

import time
from pathlib import Path

from somac.cli.pipeline.compile_pipeline import compile_in_memory, read_runnable
from somart import App, StandaloneEngine
from somart.core.http.auth.api_keys import new_key

QUEUE = """
cell Queue [public] {
    memory { jobs: Map<String, Map<String, String>> [persistent] }
    state job {
        initial: queued
        queued -> running -> completed
        running -> failed -> queued
        queued -> cancelled
    }
    on submit(id: String, what: String) { jobs.set(id, { what: what })  id }
    on claim(id: String) { transition(id, "running") }
    on complete(id: String) { transition(id, "completed") }
    on share(n: Int) { 100 / n }
    on charge(id: String) { later pay(id) [tries(1)] }
    on pay(id: String) { require id == "paid" else 402 "no money on {id}" }
    every 1s { let _ = _sweep(0) }
    on _sweep(n: Int) { 1 / n }
}
"""
MANIFEST = '[package]\nname = "queue"\n[auth]\nkeys = "file:api.keys"\n'
MARKUP = "<b id=forged>print</b> the invoice"
HOUR_MS = 3_600_000


def write_program(folder: Path) -> str:
    """Write the program and return an operator's key."""
    (folder / "queue.cell").write_text(QUEUE)
    (folder / "soma.toml").write_text(MANIFEST)
    shown, key = new_key("ann", ("operator",))
    (folder / "api.keys").write_text(key.line() + "\n")
    (folder / "api.keys").chmod(0o600)
    return shown


def live_an_hour_ago(folder: Path) -> None:
    """Create old data: jobs 1 to 9 finished quickly, 4711 still runs, 4712 was never claimed."""
    unit = read_runnable(str(folder / "queue.cell"))
    assert unit is not None
    now = [int(time.time() * 1000) - HOUR_MS]
    engine = StandaloneEngine(folder / "data", clock=lambda: now[0])
    with App(compile_in_memory(unit), engine) as app:
        for job in (*range(1, 10), 4711, 4712):
            app.call("Queue", "submit", [str(job), MARKUP])
            for step in {4711: ["claim"], 4712: []}.get(job, ["claim", "complete"]):
                now[0] += 2_000
                app.call("Queue", step, [str(job)])

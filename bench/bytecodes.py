"""Prints, as JSON, the bytecodes that each handler of Conduit and the TPC-C-like workload executes.

The counts depend on the version of Python, but not on time. `tests/project/test_bytecodes.py`
compares them with the budgets in `bytecodes.json`, which is this script's output.
"""

import json
import os
import re
import shutil
import sys
import tempfile
from functools import partial
from pathlib import Path
from statistics import median_low
from types import SimpleNamespace

import trio

from somac.cli.pipeline.compile_cache import load_compiled
from somart import App
from somart.core.executor.call_queue import Permit
from somart.core.http.access.exchange import Driver, Exchange
from somart.core.http.messages.message import Request
from somart.core.http.servers.application import SiteOptions, served_cell
from somart.core.http.servers.inline_calls import InlineCalls
from somart.core.operations.access_log import ServerLog
from somart.core.operations.site import Site
from somart.core.txn.transaction import drive

HERE = Path(__file__).resolve().parent
sys.path += [str(HERE / "tpcc"), str(HERE / "conduit")]

import mix  # noqa: E402
import workload  # noqa: E402

CALLS = 7
READ_CLOCKS = "preempt.py", "call_metrics.py"


def count(call):
    total = 0

    def trace(frame, event, _argument):
        nonlocal total
        if event == "call":
            if frame.f_code.co_filename.endswith(READ_CLOCKS):
                return None
            frame.f_trace_opcodes, frame.f_trace_lines = True, False
        total += event == "opcode"
        return trace

    sys.settrace(trace)
    try:
        call()
    finally:
        sys.settrace(None)
    return total


def start(program, slots="[persistent]"):
    """Return an app of a program without its `scale` sections, and with these slot properties."""
    with tempfile.TemporaryDirectory() as folder:
        shutil.copytree(program.parent, folder, dirs_exist_ok=True)
        for file in Path(folder).rglob("*.cell"):
            source = re.sub(r"scale \{.*\}", "", file.read_text())
            file.write_text(source.replace("[persistent]", slots))
        return App(load_compiled(str(Path(folder, program.name))).spec())


def transactions():
    # With shared slots, each `app.call` would also count the start of an event loop.
    app = start(HERE / "tpcc" / "tpcc.cell", slots="[persistent, local]")
    sizes = SimpleNamespace(warehouses=1, items=100, customers=30)
    for table, rows in workload.Population(sizes).rows.items():
        names = workload.COLUMNS[table].split()
        app.call(
            "Supplier", "load_rows", [table, [dict(zip(names, r, strict=False)) for r in rows]]
        )
    terminal = workload.Terminal(1, sizes)
    for kind in workload.MIX:
        names = app.lookup("Supplier", kind)[0].params
        calls = ([*map(getattr(terminal, kind)().get, names)] for _ in range(CALLS))
        yield kind, [count(partial(app.call, "Supplier", kind, args)) for args in calls]


def parsed(request):
    head, _, body = request.partition(b"\r\n\r\n")
    first, *lines = head.split(b"\r\n")
    headers = {name.lower(): value for name, value in (line.split(b": ") for line in lines)}
    return Request(*first.decode().split()[:2], headers, body)


def pages():
    """Count from the parsed request to the response, with routing and authentication."""
    os.environ["CONDUIT_SECRET"] = mix.SECRET
    app, sizes = start(HERE.parent / "examples" / "conduit" / "main.cell"), (10, 100)
    with app.transaction():
        for name, rows in mix.data(*sizes).items():
            slot = getattr(app.Users if name in ("users", "follows") else app.Articles, name)
            for row in rows:
                key = row["id"] if "id" in row else [row["key_1"], row["key_2"]]
                drive(slot.set(key, row.get("value", row)), "a write")
                drive(app.Articles.next_id())  # new rows get ids above these
    site = Site(app, served_cell(app.spec), SiteOptions(), ServerLog(requests=False))
    site.open()

    inline, permit = InlineCalls(site), Permit(site.limits.queue_seconds)

    def respond(request):
        exchange = Exchange(request, permit, Driver.INLINE)
        assert inline.finish(exchange, inline.start(inline.admit(exchange)), None).status < 300

    for kind in mix.MIX:
        requests = mix.requests(kind, CALLS, {kind: 1}, *sizes, anonymous=0)
        for request in requests:  # this verifies the tokens
            trio.run(site.respond, Exchange(parsed(request)))
        yield kind, [count(partial(respond, parsed(request))) for request in requests]


if __name__ == "__main__":
    counts = {kind: median_low(calls) for kind, calls in (*transactions(), *pages())}
    print(json.dumps(counts, indent=2))

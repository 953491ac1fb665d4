"""One side of `bench/beside.py`: the benchmarks of one version, a round whenever it is asked for.

`version.py FOLDER GROUP` runs under the Python of the worktree FOLDER, in an empty working folder,
and uses that worktree's own `bench/`. It prints the names of the group's cases as JSON. For each
name that it reads it prints what one round has cost, in microseconds of CPU.
"""

from __future__ import annotations

import gc
import json
import os
import subprocess
import sys
import time
from collections.abc import Callable
from contextlib import ExitStack, redirect_stdout
from functools import partial
from io import StringIO
from itertools import count
from pathlib import Path
from typing import Any

Cases = dict[str, Callable[[], float]]

TYPED = Path(__file__).resolve().parents[1] / "typed.cell"
SECONDS = 0.25
"""Of a round of requests. The speed of a shared machine changes less within a short pair."""
CLUSTER_SECONDS = 0.75
"""Nodes do much only now and then, and the system counts their time in steps of 10 ms."""


def timed(work: Callable[..., object], *args: object) -> Callable[[], float]:
    def once() -> float:
        gc.collect()
        begin = time.process_time()
        work(*args)
        return (time.process_time() - begin) * 1e6

    return once


def code(_: ExitStack) -> Cases:
    import run

    from somac.cli.compile_pipeline import compile_in_memory, read_runnable

    spec: Any = compile_in_memory(read_runnable(str(run.HERE / "pure.cell")))
    pure = spec.app_class(spec).Pure
    return {
        "fib(24)": timed(pure.fib, 24),
        "while loop": timed(pure.loop, 200_000),
        "build records": timed(pure.records, run.RECORDS),
        "own records": timed(pure.summary, run.RECORDS),
        "records from outside": timed(pure.select_rows, run.records(run.RECORDS)),
    }


def compiler(_: ExitStack) -> Cases:
    import run

    from somac.cli.check import check_outcome, check_program

    def unchanged() -> None:
        os.environ["SOMA_CACHE_DIR"] = "cache"
        check_program(run.PRICING)
        os.environ["SOMA_CACHE_DIR"] = os.devnull

    return {
        "check, in process": timed(check_outcome, run.PRICING, False),
        "check, nothing changed": timed(unchanged),
        "check, from the shell": lambda: run.shell_milliseconds("check", run.PRICING) * 1_000,
        "build, from the shell": lambda: run.build_milliseconds() * 1_000,
    }


def storage(stack: ExitStack) -> Cases:
    import memory
    import trio

    spec = memory.ProgramSpec("bench", (memory.Store,))
    app = stack.enter_context(memory.App(spec, memory.StandaloneEngine(Path("data"))))
    values = count(0, 1_000_000)
    return {
        "ephemeral get": timed(app.call, "Store", "gets", [memory.EPHEMERAL_OPS]),
        "ephemeral set": timed(app.call, "Store", "sets", [memory.EPHEMERAL_OPS]),
        "durable set": timed(lambda: memory.one_client(app, next(values))),
        "durable set, one task": timed(lambda: trio.run(memory.clients, app, 1, 300, next(values))),
        "group commit": timed(lambda: trio.run(memory.clients, app, 32, 100, next(values))),
    }


def proofs(_: ExitStack) -> Cases:
    import verifying

    small = verifying.ModelBounds(2, 2)
    ordinary = verifying.ordinary()
    return {
        "15 states, all properties": timed(lambda: [ordinary() for _ in range(20)]),
        "chain of 10,000": timed(verifying.chain(10_000)),
        "verify a chain, from the shell": lambda: verifying.command_line(5_000) * 1_000,
        "explorer": timed(verifying.grid(25)),
        "ring of 1,000": timed(lambda: [verifying.decide(1_000) for _ in range(20)]),
        "replicas, eventual": timed(verifying.replicated, "eventual", small),
        "replicas, strong": timed(verifying.replicated, "strong", small),
        "scale sections": timed(verifying.scaled(50)),
    }


def http(stack: ExitStack) -> Cases:
    import serving

    def once(server: Any, kind: str) -> float:
        server.measure(SECONDS, kind)
        return float(1e6 / server.per_cpu[-1])

    options = ("-p", "PORT", "--quiet", "--data")
    plain = stack.enter_context(serving.running("plain", "soma_app.py", "grouped", *options, "a"))
    soma = str(Path(sys.executable).with_name("soma"))
    typed = stack.enter_context(serving.running("typed", soma, "serve", str(TYPED), *options, "b"))
    return {
        "JSON POST": partial(once, plain, "add"),
        "durable put": partial(once, plain, "put"),
        "JSON POST, with types": partial(once, typed, "add"),
        "durable put, with types": partial(once, typed, "put"),
    }


def bus(stack: ExitStack) -> Cases:
    import bus as theirs
    import trio

    command = [sys.executable, theirs.__file__, "serve"]
    server = stack.enter_context(subprocess.Popen(command, stdout=subprocess.PIPE, text=True))
    stack.callback(server.terminate)
    port = int(theirs._line(server))

    def once(role: str, make: Any, window: int) -> float:
        load, before = theirs.Load(make, window, SECONDS), theirs.cpu_seconds(server.pid)
        trio.run(load.run, port, role, None)
        return float((theirs.cpu_seconds(server.pid) - before) * 1e6 / load.answered)

    return {
        f"{name}, {window}": partial(once, role, make, window)
        for name, role, make, sealed in theirs.KINDS
        for window in (1, 128)
        if not sealed
    }


def three_nodes(cell: str, kinds: tuple[str, ...], stack: ExitStack) -> Cases:
    import cluster
    import processes

    nodes = stack.enter_context(processes.nodes(processes.HERE / f"{cell}.cell", Path.cwd()))
    port = (processes.leader_of(nodes) if cell == "strong" else nodes[0]).port

    def once(kind: str, clients: int) -> float:
        asked = port + processes.BUS_ABOVE_HTTP if kind == "bus-put" else port
        sample = cluster.load(kind, kind, nodes, str(asked), clients, CLUSTER_SECONDS)
        assert not sample.errors, sample
        return float(sample.cpu)

    return {
        f"{cell} {kind}, {clients}": partial(once, kind, clients)
        for kind in kinds
        for clients in ((1, 64) if kind == "http-put" else (64,))
    }


GROUPS: dict[str, Callable[[ExitStack], Cases]] = {
    "code": code,
    "compiler": compiler,
    "storage": storage,
    "proofs": proofs,
    "http": http,
    "bus": bus,
    "strong": partial(three_nodes, "strong", ("http-put", "http-add", "http-read", "bus-put")),
    "eventual": partial(three_nodes, "eventual", ("http-put",)),
}


def main(folder: Path, group: str) -> None:
    import somart

    if not Path(somart.__file__).is_relative_to(folder):
        raise SystemExit(f"the Python of {folder} has another version: {somart.__file__}")
    sys.path.insert(0, str(folder / "bench"))
    answers = sys.stdout
    with ExitStack() as stack, redirect_stdout(StringIO()):
        cases = GROUPS[group](stack)
        print(json.dumps(list(cases)), file=answers, flush=True)
        for line in sys.stdin:
            print(cases[line.strip()](), file=answers, flush=True)


if __name__ == "__main__":
    main(Path(sys.argv[1]), sys.argv[2])

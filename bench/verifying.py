"""Verification time for typical state machines and for very long chains.

Run it directly or with `make bench`. If installed, pyModelChecking and Spin (Debian: `spin`, `gcc`)
check the same formula on the same graph. Chains are measured in CPU time, the rest in wall-clock
time.

With `--commands` it measures whole `soma verify` processes, on a pipe and on a terminal (where the
command also explores calls): the examples with a cold and a warm cache, and twenty cells compared
with one. `verify_loop.py` measures whole services.
"""

import argparse
import contextlib
import functools
import gc
import importlib
import os
import pty
import re
import resource
import shutil
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

sys.path.insert(0, str(Path(__file__).resolve().parents[1]))

from somac.frontend import nodes as n
from somac.frontend.program import Program
from somac.frontend.source import Source
from somac.manifest import Manifest
from somac.verify.model_checker import verify
from somac.verify.model_checker.checks.distribution import distribution_block
from somac.verify.model_checker.logic.ctl import parse
from somac.verify.model_checker.logic.kripke import Kripke
from somac.verify.model_checker.logic.model_checker import CtlChecker
from somac.verify.model_checker.logic.state_space import explore
from somac.verify.model_checker.logic.witness_paths import TraceFinder
from somac.verify.model_checker.replicas import cluster_model
from somac.verify.model_checker.replicas.replica_model import (
    HistoryObserver,
    LogSystem,
    MergeSystem,
    ModelBounds,
    SafetyMonitor,
)

ROUNDS = 5
WIDEST_PEER = 100  # states; the peer's time grows faster than Soma's
RING_FOR_SPIN = 1000  # states; gcc's time grows with the model


def milliseconds(work: Callable[[], object], rounds: int = ROUNDS) -> float:
    """Return the median wall-clock time of `work`."""
    times = []
    for _ in range(rounds):
        started = time.perf_counter()
        work()
        times.append((time.perf_counter() - started) * 1000)
    return statistics.median(times)


def own(work: Callable[[], object], rounds: int = ROUNDS) -> float:
    """Return the minimum CPU milliseconds of `work`, which other processes barely affect."""
    times = []
    for _ in range(rounds):
        gc.collect()
        started = time.process_time()
        work()
        times.append((time.process_time() - started) * 1000)
    return min(times)


def command_line(size: int) -> float:
    """Return the total CPU milliseconds of `somac verify` on a chain."""
    with tempfile.TemporaryDirectory() as folder:
        arrows = "\n".join(f"s{i} -> s{i + 1}" for i in range(size))
        (Path(folder) / "app.cell").write_text(f"cell A {{ state m {{\n{arrows}\n}} }}", "utf-8")
        toml = f'[package]\nname = "app"\n[verify]\neventually = ["s{size}"]\nnever = ["s1"]\n'
        (Path(folder) / "soma.toml").write_text(toml, "utf-8")
        before = resource.getrusage(resource.RUSAGE_CHILDREN)
        words = [sys.executable, "-m", "somac", "verify", "app.cell"]
        done = subprocess.run(words, cwd=folder, capture_output=True, timeout=120, check=False)
        after = resource.getrusage(resource.RUSAGE_CHILDREN)
    if f"{size + 1} states" not in done.stdout.decode():
        raise SystemExit("verify failed")
    return (after.ru_utime - before.ru_utime + after.ru_stime - before.ru_stime) * 1000


EXAMPLES = ("pricing-paper", "jobqueue-paper", "chat", "pricing", "jobqueue")
CELL = """cell C{0} {{
    memory {{ log: Map<String, String> [persistent] }}
    state m{0} {{ new -> paid -> sent -> done  paid -> refunded  new -> cancelled }}
    scale {{ replicas: 3 consistency: eventual }}
}}
"""


def command(path: Path, cache: Path, terminal: bool = False) -> float:
    """Return the total CPU milliseconds of `soma verify` on a file."""
    before = resource.getrusage(resource.RUSAGE_CHILDREN)
    words = [sys.executable, "-m", "somac", "verify", str(path)]
    environment = {k: v for k, v in os.environ.items() if k != "PYTHONDONTWRITEBYTECODE"}
    environment["SOMA_CACHE_DIR"] = str(cache)
    root = Path(__file__).resolve().parents[1]
    if terminal:
        said = on_terminal(words, root, environment)
    else:
        done = subprocess.run(
            words, cwd=root, env=environment, capture_output=True, timeout=300, check=False
        )
        said = done.stdout + done.stderr
    after = resource.getrusage(resource.RUSAGE_CHILDREN)
    if (b"Other checks passed" if terminal else b"passed") not in said:
        raise SystemExit(f"verify failed: {said.decode()}")
    return (after.ru_utime - before.ru_utime + after.ru_stime - before.ru_stime) * 1000


def on_terminal(words: list[str], folder: Path, environment: dict[str, str]) -> bytes:
    """Run a command on a pseudo-terminal and return its output."""
    ours, theirs = pty.openpty()
    with subprocess.Popen(
        words, cwd=folder, env=environment, stdin=theirs, stdout=theirs, stderr=theirs
    ):
        os.close(theirs)
        said = b""
        with contextlib.suppress(OSError):  # the child has closed the terminal
            while more := os.read(ours, 65536):
                said += more
    os.close(ours)
    return said


def measured(path: Path, folder: Path, terminal: bool = False) -> tuple[float, float]:
    """Return the minimum times with a cold cache and for an unchanged program."""
    name = f"{path.parent.name}-{path.stem}-{terminal}"
    caches = [folder / f"{name}-{number}" for number in range(3)]
    cold = min(command(path, cache, terminal) for cache in caches)
    return cold, min(command(path, cache, terminal) for cache in caches)


def commands() -> None:
    """Measure `soma verify` on a terminal and on a pipe."""
    root = Path(__file__).resolve().parents[1] / "examples"
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        command(root / "jobqueue" / "app.cell", folder / "bytecode")
        for example in EXAMPLES:
            for terminal in (False, True):
                cold, warm = measured(root / example / "app.cell", folder, terminal)
                where = f"{example} on a {'terminal' if terminal else 'pipe'}"
                row(f"{where}, without a cache", cold)
                row(f"{where}, unchanged", warm)
        times = []
        for count in (1, 20):
            path = folder / f"cells{count}.cell"
            path.write_text("".join(CELL.format(number) for number in range(count)), "utf-8")
            times.append(measured(path, folder)[0])
        row("20 eventual cells of one shape against one", times[1], times[0])


def row(name: str, ours: float, other: float | None = None) -> None:
    compared = "" if other is None else f"{other:>12.2f}{ours / other:>8.2f}"
    print(f"{name:<46}{ours:>10.2f}{compared}", flush=True)


def programme(arrows: list[tuple[str, str]]) -> Program:
    machine = n.Machine("m", None, (), "s0", tuple(n.Transition(a, b) for a, b in arrows))
    return Program(Source("a.cell", ""), (), (n.Cell("cell", "A", (machine,)),))


def ordinary() -> Callable[[], object]:
    """Return a workload with 15 states, 30 transitions and one property of each kind."""
    arrows = [(f"s{i}", f"s{(i + 1) % 15}") for i in range(15)]
    arrows += [(f"s{i}", f"s{(i * 7 + 3) % 14}") for i in range(15)]
    demands = {
        "eventually": ["s3"],
        "never": ["s14", "gone"],
        "always": ["s0"],
        "after": {"s1": {"eventually": ["s2"], "never": ["s0"]}},
        "ctl": {"leads": "AG(s1 -> AF(s2 | s3))", "can": "EF s9"},
    }
    program, manifest = programme(arrows), Manifest(verify=demands)
    return lambda: verify([program], manifest, lambda _: False)


def chain(size: int) -> Callable[[], object]:
    """Return a workload that finds a safety and a liveness counterexample on a chain."""
    names = [f"s{i}" for i in range(size)]
    last = size - 1

    def work() -> object:
        graph = Kripke(names, [*((i + 1,) for i in range(last)), ()])
        checker = CtlChecker(graph)
        safety, liveness = parse(f"AG !s{last}"), parse("AF nowhere")
        assert not checker.holds(safety)
        explainer = TraceFinder(checker)
        trace = explainer.counter_example(safety)
        assert len(trace.states) == size
        return explainer.counter_example(liveness)

    return work


def ring(size: int) -> tuple[list[str], list[list[int]]]:
    """Return the states and successors of a ring in which every seventh state has a self-loop."""
    loops = set(range(0, size, 7))
    successors = [[(i + 1) % size, *([i] if i in loops else [])] for i in range(size)]
    return [f"s{i}" for i in range(size)], successors


def decide(size: int) -> bool:
    names, successors = ring(size)
    return CtlChecker(Kripke(names, successors)).holds(parse("AF s50"))


def against_pymodelchecking() -> None:
    """Check the same formula on the same ring with pyModelChecking."""
    # Its parser imports these modules by the names that they had before Python 3.15.
    sys.modules.update(sre_parse=re._parser, sre_constants=re._constants)
    try:
        peer = importlib.import_module("pyModelChecking")
        ctl = importlib.import_module("pyModelChecking.CTL")
    except ImportError:
        print("pyModelChecking is not installed: no comparison")
        return
    size = WIDEST_PEER
    names, successors = ring(size)
    edges = [(i, target) for i, targets in enumerate(successors) for target in targets]
    theirs = peer.Kripke(R=edges, L={i: {names[i]} for i in range(size)})
    formula = ctl.A(ctl.F(ctl.AtomicProposition("s50")))
    if (0 in ctl.modelcheck(theirs, formula)) != decide(size):
        raise SystemExit("pyModelChecking disagrees")
    ours = milliseconds(lambda: decide(size))
    other = milliseconds(lambda: ctl.modelcheck(theirs, formula))
    row(f"AF on a ring of {size} (other: pyModelChecking)", ours, other)


def promela(size: int) -> str:
    """Return the ring as a Promela model for Spin."""
    _, successors = ring(size)
    steps = [
        f"  :: d_step {{ s == {source} -> s = {target} }}"
        for source, targets in enumerate(successors)
        for target in targets
    ]
    body = "\n".join(steps)
    return f"int s = 0;\nactive proctype m() {{ do\n{body}\n  od }}\nltl met {{ <> (s == 50) }}\n"


def against_spin() -> None:
    """Check the same formula on the same ring with Spin, timed with and without compilation."""
    if shutil.which("spin") is None or shutil.which("gcc") is None:
        print("spin and gcc are not both installed: no comparison")
        return
    size = RING_FOR_SPIN
    with tempfile.TemporaryDirectory() as folder:
        (Path(folder) / "ring.pml").write_text(promela(size), "utf-8")

        def command(*words: str) -> str:
            done = subprocess.run(words, cwd=folder, capture_output=True, text=True, timeout=120)
            return done.stdout

        def prepare() -> None:
            command("spin", "-a", "ring.pml")
            command("gcc", "-O1", "-w", "-o", "pan", "pan.c")

        made = milliseconds(prepare, 1)
        holds = "errors: 0" in command("./pan", "-a", "-m1000000")
        ran = milliseconds(lambda: command("./pan", "-a", "-m1000000"))
    if holds != decide(size):
        raise SystemExit("Spin disagrees")
    ours = milliseconds(lambda: decide(size))
    row(f"AF on a ring of {size} (other: Spin's run)", ours, ran)
    row("  (other: Spin with generating and compiling)", ours, made + ran)


def scaled(replicas: int) -> Callable[[], object]:
    """Return a workload that checks the arithmetic of a `scale` section."""
    scale = n.Scale((n.ScaleEntry("replicas", replicas), n.ScaleEntry("tolerance", 2)))
    cell = n.Cell("cell", "A", (scale,))
    return lambda: [distribution_block(cell, lambda _: False) for _ in range(1000)]


def grid(size: int) -> Callable[[], object]:
    """Return a workload that explores three counters, incremented one at a time."""

    def steps(state: tuple[int, int, int]) -> Iterator[tuple[str, tuple[int, int, int]]]:
        a, b, c = state
        if a < size - 1:
            yield "a", (a + 1, b, c)
        if b < size - 1:
            yield "b", (a, b + 1, c)
        if c < size - 1:
            yield "c", (a, b, c + 1)

    def work() -> object:
        found = explore([(0, 0, 0)], steps)
        assert found.states == size**3
        return found

    return work


def replicated(level: str, setting: ModelBounds) -> None:
    """Explore two or three replicas of a machine with 8 states, 12 transitions and one property."""
    ring = [[1], [2], [3], [4, 1], [5, 7], [6, 2], [7], [0, 4]]
    graph = Kripke([f"s{i}" for i in range(8)], ring)

    def walk() -> int:
        observer = HistoryObserver(graph, [SafetyMonitor(0, 5)])
        system: Any
        if level == "strong":
            system = LogSystem(observer, setting)
        else:
            system = MergeSystem(observer, setting, level == "causal")
        found: Any = explore(system.initial(), system.steps, system.breaks)
        assert found.complete
        return int(found.states)

    states = walk()
    what = "2 and a client" if setting.client else str(setting.replicas)
    row(f"replicas: {what}, {level}, {states:,} states", own(walk))


def replicas() -> None:
    for level in ("eventual", "causal", "strong"):
        replicated(level, ModelBounds(2, 3))
        replicated(level, ModelBounds(3, 2))
        replicated(level, ModelBounds(2, 2, client=True))
    for level in ("eventual", "strong"):
        states, _ = cluster_model.check_membership(level)
        walk = functools.partial(cluster_model.check_membership.__wrapped__, level)
        row(f"the cluster itself, {level}: {states:,} states", own(walk))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--large", action="store_true", help="also a chain of 1,000,000 states")
    parser.add_argument("--commands", action="store_true", help="only `soma verify` as a process")
    arguments = parser.parse_args()
    large = arguments.large
    print(f"{'':<46}{'ours (ms)':>10}{'other (ms)':>12}{'ratio':>8}")
    if arguments.commands:
        commands()
        return
    row("15 states, 30 transitions, all properties", milliseconds(ordinary()))
    short = own(chain(10_000), 9)
    row("chain of 10,000 with counter-examples", short)
    long = own(chain(100_000))
    row("chain of 100,000 against ten times 10,000", long, 10 * short)
    row("`somac verify` of a chain of 100,000", command_line(100_000))
    row("explorer: 125,000 states of three counters", milliseconds(grid(50), 3))
    replicas()
    against_pymodelchecking()
    against_spin()
    few, many = milliseconds(scaled(50)), milliseconds(scaled(5_000))
    row("1,000 scale sections, 5,000 against 50 replicas", many, few)
    if large:  # the process's peak memory is an upper bound for this workload
        row("chain of 1,000,000 with counter-examples", own(chain(1_000_000), 1))
        mebibytes = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss / 1024
        row("memory for it, in MiB", mebibytes)


if __name__ == "__main__":
    main()

"""Rule exploration compared with Quint: time to find a bug, and steps per second.

Run it directly or with `make bench`. Install Quint with `npm install @informalsystems/quint`, and
put it on the PATH or set QUINT. Quint's simulator samples steps at random, with repetition, while
Soma's explorer visits each once. Quint runs the models in `bench/quint`; Soma runs the programs.
All times are CPU seconds, and the time to find a bug includes process startup.
"""

import os
import resource
import shutil
import subprocess
import sys
import time
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1]))

from somac.load import load
from somac.manifest import load_manifest
from somac.verify.search.explorer import ProgramExplorer
from somac.verify.search.model.search_budget import SearchBudget

HERE = Path(__file__).resolve().parent
CASES = HERE.parent / "tests" / "compiler" / "verify" / "rules"
PROBLEMS = ("refunds", "shipped", "leaders")
STEPS = 10
SAMPLES = 3000


def spent(command: list[str], expected: int) -> float:
    """Return the CPU time of a command, which must exit with the status `expected`."""
    before = resource.getrusage(resource.RUSAGE_CHILDREN)
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    after = resource.getrusage(resource.RUSAGE_CHILDREN)
    if done.returncode != expected:
        raise RuntimeError(f"{' '.join(command)}: {done.stdout}{done.stderr}")
    return after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime


def soma(problem: str) -> tuple[float, float, float]:
    """Return the seconds to find the bug, and steps and new states per second without the bug."""
    folder = CASES / problem
    bug = spent([sys.executable, "-m", "somac", "verify", str(folder / "bug.cell")], 1)
    program = load(folder / "right.cell").program
    (manifest, _) = load_manifest(folder / "right.cell")
    assert program is not None
    place = ProgramExplorer(program, manifest)
    begin = time.thread_time()
    found = place.search_exhaustively(SearchBudget(seconds=2, states=10**9), count=4)
    seconds = time.thread_time() - begin
    place.world.close()
    return bug, found.calls / seconds, found.states / seconds


def quint(tool: str, problem: str) -> tuple[float, float]:
    """Return the seconds to find the bug, and steps per second in the correct model."""
    model = str(HERE / "quint" / f"{problem}.qnt")
    run = [
        tool,
        "run",
        model,
        "--backend",
        "typescript",
        "--invariant",
        "holds",
        "--verbosity",
        "1",
    ]
    run += ["--max-steps", str(STEPS), "--seed", "1", "--max-samples"]
    bug = spent([*run, str(SAMPLES)], 1)
    begin = spent([*run, "1", "--step", "guarded"], 0)
    all_ = spent([*run, str(SAMPLES), "--step", "guarded"], 0)
    return bug, SAMPLES * STEPS / (all_ - begin)


def main() -> None:
    tool = os.environ.get("QUINT") or shutil.which("quint")
    print(f"{'':10} {'Soma: to the bug':>17} {'steps/s':>9} {'states/s':>9}", end="")
    print(f" {'Quint: to the bug':>18} {'steps/s':>9}" if tool else "   (no Quint here)")
    for problem in PROBLEMS:
        bug, steps, states = soma(problem)
        print(f"{problem:10} {bug:15.2f} s {steps:9,.0f} {states:9,.0f}", end="")
        if tool:
            other, speed = quint(tool, problem)
            print(f" {other:16.2f} s {speed:9,.0f}", end="")
        print()


if __name__ == "__main__":
    main()

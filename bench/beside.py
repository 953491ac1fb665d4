"""The benchmarks that version 0566303 had: this version beside another one, in the same run.

`python bench/beside.py FOLDER [GROUP…] [--pairs N]`: FOLDER is a worktree of the other version,
after `make venv` there. Each version runs its own benchmarks (`peers/version.py`), in many pairs of
short rounds, first the one and first the other in turn. A figure is the median of the pairs' ratios
of CPU time, above 1 where this version is quicker. With it comes the range in which the true median
lies with 95 %: where that includes the goal, more pairs are needed.

`python bench/beside.py FOLDER --count` has valgrind count the instructions of a request to
`typed.cell`, without the kernel's. A busy machine changes nothing in that.
"""

from __future__ import annotations

import argparse
import json
import math
import os
import re
import statistics
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import chdir, contextmanager
from pathlib import Path

from figures import Figure, print_table
from histories import call_together
from peers.load import Client
from peers.version import GROUPS, TYPED
from serving import CLIENTS, PEERS, started

OURS = Path(__file__).resolve().parents[1]
GOAL = 0.95
COUNTED_ROUNDS = 20
ENVIRONMENT = {
    "PYTHONHASHSEED": "0",
    "PYTHONPATH": "",
    "SOMA_CACHE_DIR": os.devnull,
    # Both have their bytecode, as installed packages do, and neither worktree is written to.
    "PYTHONDONTWRITEBYTECODE": "",
    "PYTHONPYCACHEPREFIX": str(OURS / ".venv" / "bytecode"),
}
COUNTED = """import math; from somart.base import limits; from somac.cli import main
limits.INLINE_COMMIT_SECONDS = limits.SWEEP_SECONDS = math.inf  # any disk seems slow under valgrind
main()"""


def python_of(folder: Path) -> str:
    return str(folder / ".venv" / "bin" / "python")


class Side:
    """The process that measures for one version."""

    def __init__(self, process: subprocess.Popen[str]) -> None:
        assert process.stdin is not None
        assert process.stdout is not None
        self._questions, self._answers = process.stdin, process.stdout
        self.cases: list[str] = json.loads(self._answers.readline())

    def cost(self, case: str) -> float:
        print(case, file=self._questions, flush=True)
        return float(self._answers.readline())


@contextmanager
def side(folder: Path, group: str) -> Iterator[Side]:
    """It works in an empty folder: `python -m somac` takes the version in the working folder."""
    command = [python_of(folder), str(PEERS / "version.py"), str(folder), group]
    with tempfile.TemporaryDirectory(dir=".") as empty:
        process = subprocess.Popen(
            command,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            cwd=empty,
            env=os.environ | ENVIRONMENT,
            text=True,
        )
        with process:
            yield Side(process)


def compare(case: str, ours: Side, theirs: Side, pairs: int) -> Figure:
    costs: dict[Side, list[float]] = {ours: [], theirs: []}
    for number in range(1 + pairs):  # the first pair warms up
        for one in (ours, theirs) if number % 2 else (theirs, ours):
            costs[one].append(one.cost(case))
    own, other = costs[ours][1:], costs[theirs][1:]
    ratios = sorted(b / a for a, b in zip(own, other, strict=True))
    low, high = range_of_median(ratios)
    verdict = ", undecided" if low < GOAL <= high else ""
    detail = f"{statistics.median(own):,.1f} against {statistics.median(other):,.1f} µs"
    detail = f"{low:.2f} to {high:.2f}{verdict}; {detail}"
    return Figure(case, statistics.median(ratios), GOAL, at_most=False, detail=detail)


def range_of_median(ordered: list[float]) -> tuple[float, float]:
    """Each sample lies below the true median as a coin shows heads, whatever their distribution."""
    number, outside = len(ordered), 0
    while sum(math.comb(number, below) for below in range(outside + 2)) <= 0.025 * 2**number:
        outside += 1
    return ordered[outside], ordered[-1 - outside]


def instructions(folder: Path) -> dict[str, float]:
    """Of one request, by its kind."""
    found = {}
    with tempfile.TemporaryDirectory() as empty, chdir(empty):
        command = ["env", *map("=".join, ENVIRONMENT.items()), "valgrind", "--tool=callgrind"]
        command += ["--instr-atstart=no", "--callgrind-out-file=counted", python_of(folder)]
        command += ["-c", COUNTED, "serve", str(TYPED), "-p", "PORT", "--quiet"]
        with started(folder.name, command, patience=300) as server:
            for dump, kind in enumerate(("add", "put"), 1):
                clients = [Client(server.port, number, kind) for number in range(CLIENTS)]
                for orders in (("--instr=on", "--zero"), ("--dump",)):  # the first rounds warm up
                    for _ in range(COUNTED_ROUNDS):
                        call_together(server, clients)
                    for order in orders:
                        control = ["callgrind_control", order, str(server.process.pid)]
                        subprocess.run(control, check=True, capture_output=True)
                (total,) = re.findall(r"^totals: (\d+)", Path(f"counted.{dump}").read_text(), re.M)
                found[kind] = int(total) / COUNTED_ROUNDS / CLIENTS
            server.process.kill()
    return found


def count(other: Path) -> Iterator[Figure]:
    ours, theirs = instructions(OURS), instructions(other)
    for kind, name in (("add", "JSON POST"), ("put", "durable put")):
        detail = f"{ours[kind]:,.0f} against {theirs[kind]:,.0f} instructions"
        yield Figure(name, theirs[kind] / ours[kind], GOAL, at_most=False, detail=detail)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("folder", type=lambda name: Path(name).resolve())
    parser.add_argument("groups", nargs="*", metavar="GROUP", help=", ".join(GROUPS))
    parser.add_argument("--pairs", type=int, default=21, help="six at least")
    parser.add_argument("--count", action="store_true")
    found = parser.parse_args()
    if found.count:
        print_table(count(found.folder))
        return
    for group in found.groups or GROUPS:
        with side(OURS, group) as ours, side(found.folder, group) as theirs:
            print_table(compare(case, ours, theirs, found.pairs) for case in ours.cases)


if __name__ == "__main__":
    main()

"""`soma verify` in the edit loop: cold, and after an edit of one condition.

    python bench/verify_loop.py [--against CHECKOUT] [--program FILE OLD NEW]...

It prints the CPU seconds of all processes, and the elapsed seconds. With `--against`, another
checkout of Soma verifies the same programs in the same run.
"""

import argparse
import os
import resource
import shutil
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from typing import NamedTuple

ROOT = Path(__file__).resolve().parents[1]
PROGRAMS = [
    ("examples/shop/main.cell", "sale_starts < sale_end", "sale_starts <= sale_end"),
    ("bench/proofs/warehouse/main.cell", "quantity > line.shipped", "quantity > line.shipped + 1"),
    ("bench/proofs/leave/main.cell", "days + balance.carried >=", "days + balance.carried >"),
    ("examples/helpdesk/main.cell", "change.assignee == () ||", "change.assignee != () &&"),
]
"""The entry file of each program, a condition in one of its handlers, and its replacement."""


class Run(NamedTuple):
    cpu: float
    elapsed: float


def cpu_of_children() -> float:
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


def verify(checkout: Path, entry: Path, cache: Path) -> Run:
    environment = {**os.environ, "PYTHONPATH": str(checkout), "SOMA_CACHE_DIR": str(cache)}
    environment.pop("PYTHONDONTWRITEBYTECODE", None)
    cpu, start = cpu_of_children(), time.perf_counter()
    command = [sys.executable, "-m", "somac", "verify", entry.name]
    done = subprocess.run(
        command, cwd=entry.parent, env=environment, capture_output=True, text=True
    )
    if done.returncode:
        raise SystemExit(f"verify of {entry} failed:\n{done.stdout}{done.stderr}")
    return Run(cpu_of_children() - cpu, time.perf_counter() - start)


def measure(checkout: Path, entry: Path, old: str, new: str) -> tuple[Run, Run]:
    """Return a cold run on a copy of a program, and one after the edit."""
    with tempfile.TemporaryDirectory() as name:
        folder, cache = Path(name) / "program", Path(name) / "cache"
        shutil.copytree(entry.parent, folder)
        cold = verify(checkout, folder / entry.name, cache)
        [file] = [path for path in folder.rglob("*.cell") if old in path.read_text("utf-8")]
        file.write_text(file.read_text("utf-8").replace(old, new, 1), "utf-8")
        if any(folder.glob("*.access.toml")):  # the edit may change a recorded condition
            command = [sys.executable, "-m", "somac", "access", "--write"]
            environment = os.environ | {"PYTHONPATH": str(checkout)}
            subprocess.run(command, cwd=folder, env=environment, check=True, capture_output=True)
        return cold, verify(checkout, folder / entry.name, cache)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--against", type=Path, metavar="CHECKOUT")
    parser.add_argument("--program", nargs=3, action="append", metavar=("FILE", "OLD", "NEW"))
    arguments = parser.parse_args()
    print(f"{'':<22}{'cold CPU':>10}{'elapsed':>10}{'edit CPU':>10}{'elapsed':>10}")
    for file, old, new in arguments.program or PROGRAMS:
        entry = ROOT / file
        checkouts = {entry.parent.name: ROOT, "  the other checkout": arguments.against}
        for title, checkout in checkouts.items():
            if checkout is not None:
                cold, edited = measure(checkout.resolve(), entry, old, new)
                figures = "".join(f"{seconds:>10.1f}" for seconds in (*cold, *edited))
                print(f"{title:<22}{figures}", flush=True)


if __name__ == "__main__":
    main()

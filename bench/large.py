"""Ten million jobs (`jobs.cell`) on a node with 512 MiB, compared with ten thousand.

Both nodes run under `ulimit -v`, which does not count the page cache. Calls are therefore timed
twice: with a warm cache, and with the large node's files evicted before each round, which is
harsher than a cgroup of that size. Several minutes of load come first, so that the node's own cache
is full and the states of claimed jobs have outgrown it. Meanwhile another process syncs a small
file on the same disk, to tell disk stalls from pauses in the node.

Usage: python bench/large.py [--data FOLDER] [--minutes N] [ROWS]
"""

import argparse
import os
import random
import select
import statistics
import tempfile
import time
from concurrent.futures import ProcessPoolExecutor
from contextlib import ExitStack
from pathlib import Path
from typing import NamedTuple

import jobs
from processes import Server

FEW = 10_000
MEMORY_MIB = 512
CLIENTS = 4
ROUNDS = 40
CALLS = 25
PAUSE_MS = 100
PROBE_SECONDS = 0.01


class Slow(NamedTuple):
    """A slow call, with the milliseconds that the event loop spent running and waiting for a core.

    The remainder is disk time, or the client's own wait for a core.
    """

    taken: float
    question: str
    second: float
    computed: float
    kept_waiting: float
    sent: float


class Wait(NamedTuple):
    """A slow sync of the probe, timed by the monotonic clock.

    It includes the KiB that all processes have written to the disk since the previous sync.
    """

    begin: float
    end: float
    written: int


def main(rows: int, minutes: float, kept: Path | None) -> None:
    jobs.as_installed()
    with ExitStack() as stack:
        folders = [stack.enter_context(jobs.place(kept, number)) for number in (FEW, rows)]
        for folder, number in zip(folders, (FEW, rows), strict=True):
            if not (folder / "data").exists():
                jobs.fill_ours(folder / "data", number)
            (folder / "used").touch()
        uncache(folders[1] / "data")
        begin = time.monotonic()
        large = stack.enter_context(jobs.node(folders[1], MEMORY_MIB))
        ready, computed = time.monotonic() - begin, jobs.busy(large.pid) / 1e9
        print(f"{rows:,} jobs: ready after {ready:.2f} s, {computed:.2f} s of CPU time", flush=True)
        with ProcessPoolExecutor(1) as beside:
            waits = beside.submit(probe, folders[0], minutes * 60)
            calls, slow = load(large, rows, minutes * 60)
            tell_pauses(calls, minutes * 60, slow, waits.result())
        small = stack.enter_context(jobs.node(folders[0], MEMORY_MIB))
        print(f"\n{'µs (of CPU)':12}{FEW:>14,}{rows:>22,}{'from the disk':>22}")
        for question in jobs.QUESTIONS:
            compare(question, small, large, rows, folders[1] / "data")
        status = Path(f"/proc/{large.pid}/status").read_text().split()
        most = [int(status[status.index(name) + 1]) // 1024 for name in ("VmHWM:", "VmPeak:")]
        print(f"\nat most {most[0]} MiB of memory, and {most[1]} of address space")


def uncache(folder: Path) -> None:
    """Evict the files in a directory from the page cache."""
    for path in folder.iterdir():
        with path.open("rb") as file:
            os.fdatasync(file.fileno())
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


def account_of(node: Server) -> Path:
    """Return the `schedstat` file (run and wait times) of a node's handler thread."""
    others = [p for p in Path(f"/proc/{node.pid}/task").iterdir() if p.name != str(node.pid)]
    accounts = [path / "schedstat" for path in others]  # the first thread only waits for signals
    return max(accounts, key=lambda path: int(path.read_text().split()[0]))


def probe(folder: Path, seconds: float) -> list[Wait]:
    """Repeatedly write and sync one byte, and return the slow syncs."""

    def written() -> int:
        return int(Path("/proc/vmstat").read_text().partition("pgpgout")[2].split()[0])

    found, last = [], time.monotonic() + seconds
    with tempfile.TemporaryFile(dir=folder) as file:
        while time.monotonic() < last:
            before = written()
            time.sleep(PROBE_SECONDS)
            begin = time.monotonic()
            os.pwrite(file.fileno(), b"x", 0)
            os.fdatasync(file.fileno())
            if (end := time.monotonic()) - begin > PROBE_SECONDS:
                found.append(Wait(begin, end, written() - before))
    return found


def load(node: Server, rows: int, seconds: float) -> tuple[int, list[Slow]]:
    """Run closed-loop clients with random queries; return the number of calls and the slow ones."""
    chance, calls, longest = random.Random(), 0, list[Slow]()
    lines = {line.socket: line for line in (jobs.Line(node.port) for _ in range(CLIENTS))}
    asked: dict[jobs.Line, tuple[str, float, bytes]] = {}
    with open(account_of(node), "rb", buffering=0) as account:

        def ask(line: jobs.Line) -> None:
            question = chance.choice(jobs.QUESTIONS)
            data = jobs.arguments(question, chance, rows)
            asked[line] = question, time.monotonic(), os.pread(account.fileno(), 100, 0)
            line.send(question, data)

        begin = time.monotonic()
        for line in lines.values():
            ask(line)
        while asked:
            for ready in select.select(list(lines), [], [])[0]:
                lines[ready].receive()
                now, calls = time.monotonic(), calls + 1
                question, sent, before = asked.pop(lines[ready])
                if (taken := (now - sent) * 1000) > PAUSE_MS / 10:
                    after = os.pread(account.fileno(), 100, 0).split()
                    spent = [(int(after[n]) - int(before.split()[n])) / 1e6 for n in (0, 1)]
                    longest.append(Slow(taken, question, sent - begin, spent[0], spent[1], sent))
                if now < begin + seconds:
                    ask(lines[ready])
    return calls, longest


def tell_pauses(calls: int, seconds: float, longest: list[Slow], waits: list[Wait]) -> None:
    """Print the slowest calls, and the one that used the most CPU time in the node."""
    late = sum(one.taken > PAUSE_MS for one in longest)
    print(f"{calls:,} calls of {CLIENTS} clients in {seconds:.0f} s, {late} above {PAUSE_MS} ms")
    by_second = {int(one.second): one for one in sorted(longest)}  # one pause affects all clients
    shown = sorted(by_second.values(), reverse=True)[:5]
    for one in [*shown, *sorted(longest, key=lambda one: one.computed)[-1:]]:
        print(
            f"  {one.taken:4.0f} ms, {one.question} after {one.second:.0f} s: the node computed "
            f"{one.computed:.0f} ms and waited {one.kept_waiting:.0f} for a core; "
            f"{_probed(one, waits)}",
            flush=True,
        )


def _probed(call: Slow, waits: list[Wait]) -> str:
    end = call.sent + call.taken / 1000
    during = [(w.end - w.begin, w.written) for w in waits if w.begin < end and w.end > call.sent]
    if not during:
        return "the probe was not held up"
    seconds, written = max(during)
    return f"the probe waited {seconds * 1000:.0f} ms, with {written} KiB written"


def compare(question: str, small: Server, large: Server, rows: int, data: Path) -> None:
    """Print a query's median latency at the client, and the node's CPU time per call."""
    chance = random.Random()
    sides = [(small, FEW, False), (large, rows, False), (large, rows, True)]
    found: list[tuple[list[float], list[float]]] = [([], []) for _ in sides]
    for cold in (False, True):  # separately, because evicted pages stay evicted
        if not cold:
            jobs.recache(data)
        for _ in range(ROUNDS):
            for (node, number, uncached), (times, computed) in zip(sides, found, strict=True):
                if uncached != cold:
                    continue
                if cold:
                    uncache(data)
                calls = [jobs.arguments(question, chance, number) for _ in range(CALLS + 1)]
                computed.append(one_by_one(node, question, calls, times))
    medians = [(statistics.median(times), statistics.median(cpu)) for times, cpu in found]
    shown = [f"{taken:.0f} ({cpu:.0f})" for taken, cpu in medians]
    ratios = [f"{taken / medians[0][0]:7.2f}x" for taken, _ in medians]
    print(f"{question:12}{shown[0]:>14}{shown[1]:>14}{ratios[1]}{shown[2]:>14}{ratios[2]}")


def one_by_one(
    node: Server, question: str, calls: list[dict[str, object]], times: list[float]
) -> float:
    """Append each call's microseconds to `times`, and return the node's CPU time per call.

    The first call opens the connection and is not recorded.
    """
    line = jobs.Line(node.port)
    with line.socket:
        line.send(question, calls[0])
        line.receive()
        before = jobs.busy(node.pid)
        for data in calls[1:]:
            begin = time.perf_counter()
            line.send(question, data)
            line.receive()
            times.append((time.perf_counter() - begin) * 1e6)
        return (jobs.busy(node.pid) - before) / 1000 / (len(calls) - 1)


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--data", type=Path)
    parser.add_argument("--minutes", type=float, default=15)
    parser.add_argument("rows", type=int, nargs="?", default=10_000_000)
    given = parser.parse_args()
    main(given.rows, given.minutes, given.data)

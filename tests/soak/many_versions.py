"""Measures the time and memory needed to restart a node with many keys in an eventual cell.

    python -m tests.soak.many_versions [keys]

Prints the measurements, and exits with 1 if the node has lost a key.
"""

import random
import statistics
import sys
import tempfile
import threading
import time
from pathlib import Path

from tests.soak.many_keys import CELL, MILLION, WAIT_SECONDS, MeasuredNode, fill

SAMPLE = 2_000


def started(folder: Path) -> MeasuredNode:
    """The node when it is ready and has taken a write, which needs the versions."""
    begin, pause = time.monotonic(), threading.Event()
    node = MeasuredNode(folder, "n1", None)
    try:
        while not node.is_ready():
            if time.monotonic() - begin > WAIT_SECONDS:
                raise SystemExit("the node does not become ready")
            pause.wait(0.02)
        ready = time.monotonic() - begin
        node.connection.ask("/put", {"key": "first", "value": "write"})
    except BaseException:
        node.stop()
        raise
    print(f"ready after {ready:.1f} s, first write after {time.monotonic() - begin:.1f} s")
    return node


def use(node: MeasuredNode, keys: int) -> int:
    """Reads and writes keys at random; gives how many were not as they had been written."""
    wrong, reads, writes = 0, [], []
    for number in random.Random(1).sample(range(keys), min(keys, SAMPLE)):
        begin = time.monotonic()
        wrong += node.connection.ask(f"/look/key{number}")[1] != {"result": f"value{number}"}
        between = time.monotonic()
        node.connection.ask("/put", {"key": f"key{number}", "value": f"value{number}"})
        reads.append(between - begin)
        writes.append(time.monotonic() - between)
    read, write = (statistics.median(times) * 1_000 for times in (reads, writes))
    print(f"p50 of a read {read:.2f} ms, of a write {write:.2f} ms; {wrong} wrong; {node.sizes()}")
    return wrong


def main(keys: int) -> int:
    with tempfile.TemporaryDirectory(prefix="soma-versions-") as name:
        folder = Path(name)
        (folder / "big.cell").write_text(CELL, "utf-8")
        node = started(folder)
        try:
            print(f"{keys:,} keys written in {fill([node], keys):.0f} s; {node.sizes()}")
        finally:
            node.stop()
        node = started(folder)
        try:
            return 1 if use(node, keys) else 0
        finally:
            node.stop()


if __name__ == "__main__":
    sys.exit(main(int(sys.argv[1]) if len(sys.argv) > 1 else MILLION))

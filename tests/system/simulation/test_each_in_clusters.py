"""In clusters under faults, each step of an `each` is atomic and happens at most once.

An error reports accurately how many items were stored.
"""

import json
import re
from pathlib import Path
from typing import Any

import pytest

from somac.cli import run_command

pytestmark = pytest.mark.slow

ITEMS, SIZE = 30, 3
SEEDS = (3, 5, 9, 13)
PROGRAM = """
cell Import {{
    memory {{ rows: Map<String, Int> [persistent]  counts: Map<String, Int> [persistent] }}
    scale {{ replicas: 3, consistency: {consistency}, tolerance: 1 }}
    on load(key: Int) {{
        each 3 i in range(0, 30) {{
            rows.set("{{key}}.{{i}}", key)
            counts.set("all", (counts.get("all") ?? 0) + 1)
        }}
        counts.get("all")
    }}
    on look() {{ [rows.len, counts.get("all") ?? 0] }}
}}
"""
Call = dict[str, Any]


def calls_of(
    folder: Path, consistency: str, seed: int, faults: str = "all"
) -> tuple[list[Call], list[Call]]:
    """Return the results of `load` and `look` in a run, which must pass."""
    program, history = folder / f"{consistency}.cell", folder / "calls.jsonl"
    program.write_text(PROGRAM.format(consistency=consistency), encoding="utf-8")
    words = f"--nodes 3 --minutes 2 --calls 60 --faults {faults} --seed {seed} --history {history}"
    assert run_command(["simulate", str(program), *words.split()]) == 0
    lines = [json.loads(line) for line in history.read_text("utf-8").splitlines()[1:]]
    named = {"Import.load": [], "Import.look": []}  # type: dict[str, list[Call]]
    for line in lines:
        named[line["operation"][0]].append(line)
    return named["Import.load"], named["Import.look"]


def stored(call: Call) -> tuple[int, int]:
    """How many items a call has stored: at least, and at most."""
    if call["outcome"] != "unknown":
        return (ITEMS, ITEMS) if call["outcome"] == "ok" else (0, 0)
    told = re.match(
        r"each i: (\d+) of 30 items are stored, items .* (failed|may be)", str(call.get("error"))
    )
    if told is None:
        return 0, ITEMS
    return int(told[1]), int(told[1]) + (SIZE if told[2] == "may be" else 0)


def test_under_strong_consistency_the_count_is_exact(tmp_path: Path) -> None:
    partial = 0
    for seed in SEEDS:
        loads, looks = calls_of(tmp_path, "strong", seed)
        partial += sum(0 < stored(call)[0] < ITEMS for call in loads)
        for look in looks:
            if look["outcome"] != "ok":
                continue
            done = [c for c in loads if c["ended"] is not None and c["ended"] < look["began"]]
            begun = [call for call in loads if call["began"] <= look["ended"]]
            rows, count = look["result"]
            assert rows % SIZE == count % SIZE == 0
            assert sum(stored(c)[0] for c in done) <= count <= sum(stored(c)[1] for c in begun)
    assert partial, "faults have met an import"


def test_eventual_replicas_see_complete_batches(tmp_path: Path) -> None:
    """This holds only while all are connected: a node that was away catches up row by row."""
    for seed in range(1, 4):
        _, looks = calls_of(tmp_path, "eventual", seed, "none")
        seen = [look["result"] for look in looks if look["outcome"] == "ok"]
        assert all(rows % SIZE == count % SIZE == 0 for rows, count in seen)
        assert max(seen) > [ITEMS, ITEMS]

"""A long-running search reports progress, stops on request and bounds its memory."""

import os
import pty
import re
import signal
import subprocess
from pathlib import Path

import pytest

from somac.load import load_text
from somac.manifest import Manifest
from somac.verify.search import ExplorationMonitor, SearchBudget, explore
from tests.support import forked
from tests.support.commands import SOMA

COUNTER = """cell Counter {
    memory { counts: Map<String, Int> [persistent] }
    rule "no more than %d" (counts.get(_id) ?? 0) <= %d
    on add(id: String) { counts.set(id, (counts.get(id) ?? 0) + 1) }
}
"""


@pytest.mark.slow
def test_it_reports_progress_and_ctrl_c_prints_partial_results(tmp_path: Path) -> None:
    path = tmp_path / "app.cell"
    path.write_text(COUNTER % (1_000_000, 1_000_000), "utf-8")
    ours, theirs = pty.openpty()
    process = forked.Popen(
        [*SOMA, "verify", "--deep", "--full", str(path)],
        stdout=subprocess.PIPE,
        stderr=theirs,
        env={**os.environ, "SOMA_CACHE_DIR": str(tmp_path)},
    )
    os.close(theirs)
    shown = ""
    while not re.search(r"[1-9]\d* steps deep", shown):
        shown += os.read(ours, 4096).decode()
    process.send_signal(signal.SIGINT)
    out, _ = process.communicate(timeout=120)
    while "are partial" not in shown:
        shown += os.read(ours, 4096).decode()
    os.close(ours)
    assert "exploring (Ctrl-C to stop): " in shown
    assert "interrupted after " in shown
    assert "no more than 1000000 — no violation in all " in out.decode()
    assert process.returncode == 130
    cached = set(tmp_path.glob("check-*.json")) - set(tmp_path.glob("check-models-*"))  # proofs
    assert not cached  # a partial result must not be cached


def broken(most: int, monitor: ExplorationMonitor) -> list[int]:
    """Return the step counts of the rule's counterexamples."""
    program = load_text(COUNTER % (most, most)).program
    assert program is not None
    found = explore(program, Manifest(), SearchBudget(5, monitor=monitor)).findings
    return [len(one.calls) for one in found if one.status == "fail"]


def test_at_the_memory_limit_it_switches_to_random_search() -> None:
    """The stored states cover only the first quarter of the trace."""
    assert broken(30, ExplorationMonitor(memory=10**12)) == [31]
    [steps] = broken(30, ExplorationMonitor(memory=1))
    assert steps >= 31


def test_interrupted_exploration_returns_partial_results() -> None:
    monitor = ExplorationMonitor(stopped=True)
    assert broken(0, monitor) == [1]
    assert broken(30, monitor) == []
    assert monitor.states < 10


def test_a_deep_run_ends_when_every_property_is_violated() -> None:
    program = load_text(COUNTER % (1, 1)).program
    assert program is not None
    monitor = ExplorationMonitor()
    night = SearchBudget(8 * 3600, states=100_000, depth=100_000, monitor=monitor, is_deep=True)
    assert [one.status for one in explore(program, Manifest(), night).findings] == ["fail"]
    assert monitor.states < 1_000

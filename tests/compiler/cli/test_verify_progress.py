"""On a terminal, `soma verify` shows its work, and Ctrl-C prints the verdicts so far."""

import os
import pty
import signal
import subprocess
import sys
import termios
import threading

import pytest

from tests.compiler.cli.pseudo_terminal import Terminal

SOURCE = """cell Counter {
    memory { counts: Map<String, Int> [persistent]  slow: Map<String, Int> [persistent] }
    rule "positive" for n in counts { n > 0 }
    rule "at most one" for n in counts { n <= 1 }
    rule "endless" for n in slow { n == 0 }
    on add(id: String) { counts.set(id, (counts[id] ?? 0) + 1) }
    on put(id: String) { slow.set(id, if sha256(id) == "" { 1 } else { 0 }) }
}
"""
WITH_ENDLESS_SEARCH = """
import threading
from somac.cli import main
from somac.verify.scheduler.rule_search import RuleSearch
def last_rounds(*_):
    threading.Event().wait()
last_rounds.__module__, last_rounds.__qualname__ = RuleSearch.__module__, "RuleSearch.last_rounds"
RuleSearch.last_rounds = last_rounds
main()
"""


@pytest.mark.slow
def test_ctrl_c_prints_the_verdicts_so_far_and_keeps_the_cache(tmp_path):
    (tmp_path / "app.cell").write_text(SOURCE, "utf-8")
    ours, theirs = pty.openpty()
    termios.tcsetwinsize(theirs, (24, 200))
    shown = Terminal()
    reader = threading.Thread(target=shown.read, args=(ours,))
    process = subprocess.Popen(
        [sys.executable, "-c", WITH_ENDLESS_SEARCH, "verify", str(tmp_path / "app.cell")],
        stdout=theirs,
        stderr=theirs,
        start_new_session=True,
        env={**os.environ, "SOMA_CACHE_DIR": str(tmp_path / "cache"), "TERM": "xterm"},
    )
    os.close(theirs)
    reader.start()
    try:
        shown.wait_for("violated: at most one")
        shown.wait_for("searching for counterexamples; 1 proved; 1 violated")
    finally:
        os.killpg(process.pid, signal.SIGINT)
    assert process.wait(60) == 130
    reader.join()  # It ends once no worker has the terminal either.
    os.close(ours)
    after = shown.received.decode().partition("interrupted while")[2]
    assert "violated: at most one" in after
    assert "proved: positive" in after
    assert "endless" not in after
    assert "Traceback" not in shown.received.decode()
    assert [*(tmp_path / "cache").glob("check-*")] == [*(tmp_path / "cache").glob("check-models-*")]
    assert [*(tmp_path / "cache").glob("check-models-*")]

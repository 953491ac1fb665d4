"""Long commands show their progress on a terminal, and none in a pipe."""

import os
import pty
import re
import sys
import termios
import threading
from contextlib import contextmanager, redirect_stderr, redirect_stdout

import pytest

from somac.cli import run_command
from somart.operator_commands import status_line, terminal
from tests.compiler.cli.pseudo_terminal import ERASE, Terminal
from tests.support.commands import SOMA
from tests.support.nodes import Server

IMPORT = """
cell Rows {
    memory { rows: Map<String, Int> [persistent] }
    scale { replicas: 1 }
    on put(id: String) { rows.set(id, 1) }
    on _load() {
        each 500 n in range(0, 20000) {
            rows.set("row {n}", n)
            if n == 5000 { print("halfway") }
        }
        rows.len
    }
}
"""


@contextmanager
def on_terminal(columns: int = 200):
    ours, theirs = pty.openpty()
    termios.tcsetwinsize(theirs, (24, columns))
    found = Terminal()
    reader = threading.Thread(target=found.read, args=(ours,))
    reader.start()
    try:
        with open(theirs, "w", encoding="utf-8") as tty, redirect_stdout(tty), redirect_stderr(tty):
            yield found
    finally:
        reader.join()
        os.close(ours)


@pytest.fixture(autouse=True)
def eager(tmp_path, monkeypatch):
    """Draws the line at once and often, so that short commands stand in for long ones."""
    monkeypatch.setattr(terminal, "PROGRESS_AFTER_SECONDS", 0)
    monkeypatch.setattr(status_line, "UPDATE_SECONDS", 0.001)
    monkeypatch.setenv("TERM", "xterm")
    monkeypatch.setenv("SOMA_CACHE_DIR", str(tmp_path / "cache"))
    monkeypatch.chdir(tmp_path)
    (tmp_path / "app.cell").write_text(IMPORT)
    interval = sys.getswitchinterval()
    sys.setswitchinterval(0.0005)
    yield
    sys.setswitchinterval(interval)


@pytest.fixture
def shows(capsys):
    """Run a command on a terminal and then in a pipe. `{}` in a word differs between the two."""

    def check(command: str, *patterns: str) -> None:
        with on_terminal() as shown:
            assert run_command(command.format("a").split()) == 0
        for pattern in patterns:
            assert re.search(f"{pattern} … \\d+ s", shown.received.decode()), shown.received[-2000:]
        assert run_command(command.format("b").split()) == 0
        piped = capsys.readouterr()
        assert piped.err == ""
        assert "…" not in shown.screen() + piped.out
        assert shown.screen().count("\n") == piped.out.count("\n") > 0

    return check


@pytest.mark.slow
def test_build(shows):
    shows("build app.cell -o dist-{}", r"building: formatted \d of \d modules")


@pytest.mark.slow
def test_simulate(shows):
    command = "simulate app.cell --nodes 1 --minutes 1 --faults none --seeds 2 --calls 60"
    shows(command, r"simulating seed 2 \(2 of 2\): [1-9]\d* of 60 calls")


@pytest.mark.slow
def test_import_backup_and_restore(shows, tmp_path):
    shows("run app.cell _load", r"each: [1-9][\d,]+ of 20,000 items stored")
    serve = [*SOMA, "serve", "app.cell"]
    server = Server(serve, tmp_path, tmp_path / ".soma_data")
    try:
        bus = server.bus
        verifying = r"verifying the backup: 0 MiB \([1-9]\d*%\)"
        shows(f"backup {bus} -o backup-{{}}", "backing up: 0 MiB", verifying)
    finally:
        assert server.stop() == 0
    shows("restore backup-a --data data-{}", verifying, r"restoring: 0 MiB \([1-9]\d*%\)")


@pytest.mark.slow
def test_deep_verification_is_quiet_in_a_pipe(soma, cell):
    """test_verify_deep.py has the terminal."""
    source = """cell Switch {
        memory { flags: Map<String, Int> [persistent] }
        rule "0 or 1" (flags.get(_id) ?? 0) <= 1
        on flip(id: String) { flags.set(id, 1 - (flags.get(id) ?? 0)) }
    }"""
    done = soma("verify", "--deep", cell(source))
    assert done.code == 0
    assert "\r" not in done.err + done.out


def test_output_and_nested_blocks_share_the_status_line():
    with on_terminal(columns=20) as shown, terminal.progress("outer"):
        shown.wait_for("outer …")
        with terminal.progress("a text that is wider than the terminal"):
            shown.wait_for(f"a text that is wide{ERASE}")
        print("a result")
        terminal.print_error("a reason")
        shown.wait_for(f"a reason\r\n{ERASE}outer …")
    assert shown.screen() == "a result\nerror: a reason\n"


def test_dumb_terminal_gets_no_status_line(monkeypatch):
    monkeypatch.setenv("TERM", "dumb")
    with on_terminal():
        before = sys.stderr
        with terminal.progress("working"):
            assert sys.stderr is before

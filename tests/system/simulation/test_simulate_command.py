"""`soma simulate`: its output, its exit code, and the command that reproduces a failure."""

import json
import re
import shlex
import socket
from pathlib import Path

import pytest

from somac.cli import run_command
from somart.sim.client_operations import ClientOperation
from somart.sim.history_file import HistoryError, read_history, write_operations
from tests.support.paths import TESTS
from tests.system.simulation.history_checker import find_history_violations

CELLS = Path(__file__).parent / "cells"

BROKEN = """
cell Doors {
    memory { notes: Map<String, Int> [persistent, eventual] }
    state door {
        initial: open
        open -> shut
        shut -> open
    }
    scale { replicas: 3, consistency: eventual }
    on shut(id: String) { transition(id, "shut") }
    on open(id: String) { transition(id, "open") }
}
"""


@pytest.mark.slow
def test_a_passing_run(capsys: pytest.CaptureFixture[str]) -> None:
    words = ["--nodes", "3", "--minutes", "2", "--seed", "3", "--calls", "40"]
    words += ["--seeds", "2", "--faults", "all"]
    assert run_command(["simulate", str(CELLS / "counters.cell"), *words]) == 0
    printed = capsys.readouterr().out.splitlines()
    assert [line.split(": ")[1] for line in printed[:2]] == ["ok", "ok"]
    assert printed[2] == "2 seeds: 2 passed, 0 failed"


@pytest.mark.slow
def test_nodes_use_the_timeouts_of_the_manifest(tmp_path: Path, capsys) -> None:
    program = tmp_path / "doors.cell"
    program.write_text(BROKEN)

    def simulated(cluster: str) -> tuple[int, str]:
        (tmp_path / "soma.toml").write_text(f'[package]\nname = "doors"\n[cluster]\n{cluster}')
        words = ["--nodes", "2", "--minutes", "0.5", "--calls", "0", "--faults", "none"]
        code = run_command(["simulate", str(program), *words])
        return code, "".join(capsys.readouterr())

    usual, quick = (
        int(re.search(r"(\d+) messages", simulated(cluster)[1])[1])
        for cluster in ("", "heartbeat_ms = 200")
    )
    assert quick > 2 * usual
    code, said = simulated("heartbeat_ms = 2000\ndead_ms = 1000")
    assert code != 0
    assert "dead_ms" in said


@pytest.mark.slow
def test_an_id_of_a_conflicted_attempt_may_be_reused(
    capsys: pytest.CaptureFixture[str],
) -> None:
    program = TESTS / "programs" / "jobqueue" / "app.cell"
    words = ["--nodes", "3", "--seed", "2", "--minutes", "2", "--calls", "150"]
    assert run_command(["simulate", str(program), *words]) == 0, capsys.readouterr().out


@pytest.mark.slow
def test_a_violation_is_minimized(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    program = tmp_path / "two doors.cell"
    program.write_text(BROKEN)
    (tmp_path / "soma.toml").write_text(
        '[package]\nname = "doors"\n[verify.after.shut]\nnever = ["open"]\n'
    )
    words = ["simulate", str(program), "--nodes", "2", "--minutes", "1", "--calls", "60"]
    assert run_command(words) == 1
    printed = capsys.readouterr().out
    assert "FAILED" in printed
    assert "verified property broken: door" in printed
    replay = re.search(r"replay: soma (simulate .*)", printed)
    assert replay is not None
    picks = re.search(r"--only (\S+)", replay[1])
    assert picks is not None
    assert picks[1].count("c") <= 2, "two calls are enough"
    assert run_command(shlex.split(replay[1])) == 1
    assert "verified property broken: door" in capsys.readouterr().out


@pytest.mark.parametrize(
    ("words", "message"),
    [
        (["--faults", "flood"], "unknown fault 'flood'; expected one of: partition, oneway"),
        (["--only", "x3"], "--only: 'x3' is neither a fault (f3) nor a call (c7, c7-9)"),
        (["--nodes", "0"], "--nodes must be between 1 and 200"),
        (["--seeds", "0"], "--seeds must be at least 1"),
        (["--calls", "-5"], "--calls must not be negative"),
        (["--minutes", "nan"], "--minutes must be greater than 0"),
        (["--minutes", "inf"], "--minutes must be greater than 0"),
        (["--only", "c4,c99999"], "--only: there is no call c99999; valid calls: c0-299"),
        (["--only", "f0", "--faults", "none"], "--only: seed 1 has no fault f0; it has 0"),
        (["--history", "calls.jsonl", "--seeds", "2"], "--history records a single run"),
    ],
)
def test_usage_errors(words: list[str], message: str, capsys: pytest.CaptureFixture[str]) -> None:
    assert run_command(["simulate", str(CELLS / "counters.cell"), *words]) == 2
    printed = capsys.readouterr()
    assert message in printed.err
    assert printed.out == ""


TWO = """
cell House {
    state door {
        initial: open
        open -> shut
    }
    state lamp {
        initial: dark
        dark -> lit
    }
    on light(id: String) { transition(id, "lit") }
}
"""


@pytest.mark.parametrize(
    ("section", "broken"),
    [("verify.door", False), ("verify.lamp", True), ("verify", True)],
)
def test_properties_apply_only_to_their_own_state_machine(
    section: str, broken: bool, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    program = tmp_path / "house.cell"
    program.write_text(TWO)
    (tmp_path / "soma.toml").write_text(
        f'[package]\nname = "house"\n[{section}]\nnever = ["lit"]\n[{section}.after.dark]\n'
        'never = ["lit"]\n'
    )
    words = ["--nodes", "1", "--minutes", "0.2", "--calls", "3", "--faults", "none"]
    assert run_command(["simulate", str(program), *words]) == int(broken)
    assert ("verified property broken: lamp" in capsys.readouterr().out) == broken


def test_the_calls_of_a_run_are_written_as_a_history(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    file = tmp_path / "calls.jsonl"
    words = ["--nodes", "2", "--minutes", "0.5", "--calls", "6", "--faults", "none"]
    words += ["--history", str(file)]
    assert run_command(["simulate", str(CELLS / "counters.cell"), *words]) == 0
    assert f"history: 6 calls written to {file}" in capsys.readouterr().err
    history = read_history(file.read_text().splitlines())
    assert history.model == "calls"
    assert [call.process for call in history.calls] == list(range(6))
    assert all(call.operation[0].startswith("Counters.") for call in history.calls)
    with pytest.raises(HistoryError, match="no such model: calls"):
        find_history_violations(history)


def test_a_history_records_failed_and_indeterminate_calls() -> None:
    done = ClientOperation(1, "n1", "A", "f", ("x", {"k": 1}), 10)
    done.end(12, "ok", {"a": [1, None]})
    failed = ClientOperation(2, "n2", "A", "f", (), 11)
    failed.end(13, "error", "no quorum")
    lines = [
        json.loads(line)
        for line in write_operations([done, failed, ClientOperation(3, "n1", "A", "f", (), 14)])
    ]
    assert lines[1]["operation"] == ["A.f", "x", {"k": 1}]
    assert [line["outcome"] for line in lines[1:]] == ["ok", "fail", "unknown"]
    assert [line["ended"] for line in lines[1:]] == [12, 13, None]
    assert [line["result"] for line in lines[1:]] == [{"a": [1, None]}, None, None]
    assert lines[2]["error"] == "no quorum"


def test_a_history_that_cannot_be_written_is_an_error(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    words = ["--nodes", "1", "--minutes", "0.1", "--calls", "1", "--history", str(tmp_path)]
    assert run_command(["simulate", str(CELLS / "counters.cell"), *words]) == 2
    assert f"--history: cannot write '{tmp_path}'" in capsys.readouterr().err


@pytest.mark.slow
def test_a_simulation_writes_no_file_and_opens_no_connection(tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    with socket.create_server(("127.0.0.1", 0)) as listener:
        listener.setblocking(False)
        (tmp_path / "app.cell").write_text(f"""cell Desk {{
            memory {{ saved: Map<Int, Bool> }}
            scale {{ replicas: 3, consistency: strong }}
            on save(id: Int) [effects] {{
                write_file("note.txt", "text")?
                write_csv("rows.csv", [{{ id }}])?
                fail(409, "read {{read_file("note.txt")}} again")
            }}
            on mark(id: Int) {{ saved.set(id, true) }}
            on connect() [effects] {{ link("127.0.0.1:{listener.getsockname()[1]}") }}
        }}""")
        words = ["--nodes", "3", "--minutes", "1", "--calls", "20", "--faults", "none", "--trace"]
        assert run_command(["simulate", "app.cell", *words]) == 0
        trace = capsys.readouterr().out
        assert "read text again" in trace
        assert "`link` opens no connection in a simulation" in trace
        with pytest.raises(BlockingIOError):
            listener.accept()
    assert [path.name for path in tmp_path.iterdir()] == ["app.cell"]

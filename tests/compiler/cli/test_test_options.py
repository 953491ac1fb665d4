"""`soma test`: assertion locations, cell selection and JUnit output."""

import os
import signal
import subprocess
from contextlib import suppress
from pathlib import Path
from xml.etree import ElementTree

import pytest

from somac.cli.run_commands import cell_tests
from somac.cli.run_commands.cell_tests import CellTestOptions
from tests.support.commands import SOMA

PROGRAM = """cell Main {
    on twice(n: Int) { n * 2 }
    on fail() { 1 / 0 }
}
cell test Numbers {
    test "right" { assert twice(2) == 4 }
    test "wrong" { assert twice(2) == 5 }
    test "error" { assert fail() == 1 }
}
cell test Others {
    test "\\u{1}<&>" { assert twice(1) == 1 }
}
"""


@pytest.fixture
def path(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> str:
    monkeypatch.chdir(tmp_path)
    (tmp_path / "app.cell").write_text(PROGRAM.replace("\\u{1}", "\x01"), "utf-8")
    return "app.cell"


def test_failure_reports_its_location(path: str, capfd: pytest.CaptureFixture[str]) -> None:
    assert cell_tests.test_program(CellTestOptions(path, only="numb")) == 1
    out, err = capfd.readouterr()
    assert out.endswith("3 tests: 1 passed, 2 failed\n")
    assert err.splitlines() == [
        '         app.cell:7: test "wrong" { assert twice(2) == 5 }',
        "         left:  4",
        "         right: 5",
        '         app.cell:8: test "error" { assert fail() == 1 }',
        "           at app.cell:3:17: on fail() { 1 / 0 }",
        'app.cell:7: test "wrong"',
        'app.cell:8: test "error"',
    ]


def test_filter_without_a_matching_cell(path: str, capfd: pytest.CaptureFixture[str]) -> None:
    assert cell_tests.test_program(CellTestOptions(path, only="orders")) == 1
    assert "available: Numbers, Others" in capfd.readouterr().err


def test_junit_report(path: str, tmp_path: Path) -> None:
    """Characters that XML cannot hold must not make the file unreadable."""
    assert (
        cell_tests.test_program(CellTestOptions(path, junit=tmp_path / "out" / "results.xml")) == 1
    )
    root = ElementTree.parse(tmp_path / "out" / "results.xml").getroot()
    assert (root.attrib["tests"], root.attrib["failures"]) == ("4", "3")
    assert [suite.attrib["name"] for suite in root] == ["Numbers", "Others"]
    first, second, third = root[0]
    assert (first.attrib["name"], first.attrib["line"]) == ('test "right"', "6")
    assert first.find("failure") is None
    failure = second.find("failure")
    assert failure is not None
    assert failure.text is not None
    assert failure.text.splitlines()[1:] == ["left:  4", "right: 5"]
    failure = third.find("failure")
    assert failure is not None
    assert failure.attrib["message"] == "ERROR: division by zero"
    assert root[1][0].attrib["name"] == 'test "\ufffd<&>"'


@pytest.mark.slow
def test_watch_reruns_after_a_change(path: str, tmp_path: Path) -> None:
    process = subprocess.Popen(
        [*SOMA, "test", path, "--watch", "--filter", "Numbers"],
        cwd=tmp_path,
        env=os.environ | {"PYTHONUNBUFFERED": "1"},
        stdout=subprocess.PIPE,
        text=True,
    )
    assert process.stdout is not None
    try:
        while "2 failed" not in process.stdout.readline():
            assert process.poll() is None
        (tmp_path / path).write_text(PROGRAM.replace("== 5", "== 4"), "utf-8")
        while "1 failed" not in process.stdout.readline():
            assert process.poll() is None
    finally:
        process.kill()
        process.communicate(timeout=30)


@pytest.mark.slow
@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM])
def test_a_stopped_watcher_leaves_no_test_running(tmp_path, number):
    (tmp_path / "app.cell").write_text(
        'cell A { on spin() { print("started")  while true { } } }\n'
        'cell test T { test "t" { assert spin() == () } }'
    )
    command = [*SOMA, "test", "app.cell", "--watch"]
    environment = os.environ | {"PYTHONUNBUFFERED": "1"}
    with subprocess.Popen(
        command, cwd=tmp_path, env=environment, stdout=subprocess.PIPE, start_new_session=True
    ) as watcher:
        try:
            assert any(b"started" in line for line in watcher.stdout)
            watcher.send_signal(number)
            watcher.communicate(timeout=60)  # the pipe ends only once the child has ended too
        finally:
            with suppress(ProcessLookupError):
                os.killpg(watcher.pid, signal.SIGKILL)

"""Programs and the output that the language specification requires.

Each `cases/<area>/<name>.cell` has a `<name>.toml` that lists commands to run in order in one
directory, and their expected results. A command is `run`, `test`, `check`, `verify`, `fix` or
`serve` with its arguments. The file name is inserted after the command.

A case about what faulty code does at run time lists the codes that `check` reports for it in
`errors`, and its commands then run without the checker.
"""

import json
import os
import subprocess
import sys
import tomllib
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest

from somac.cli.commands import invoke
from somac.cli.pipeline.compile_pipeline import CompilationUnit, read

CASES = Path(__file__).parent / "cases"
PROCESS_SECONDS = 30


@dataclass(frozen=True)
class Outcome:
    """A command's output and exit code."""

    stdout: str
    stderr: str
    code: int


def collect() -> list[Any]:
    """Return one parameter per case. Cases that start processes are marked slow."""
    found = []
    for path in sorted(CASES.glob("*/*.cell")):
        expected = tomllib.loads(path.with_suffix(".toml").read_text(encoding="utf-8"))
        slow = any(run.get("process") or run["args"][0] == "serve" for run in expected["run"])
        marks = [pytest.mark.slow] if slow else []
        name = f"{path.parent.name}/{path.stem}"
        found.append(pytest.param(path, expected, id=name, marks=marks))
    return found


@pytest.mark.parametrize(("path", "expected"), collect())
def test_case(path, expected, tmp_path, monkeypatch, capsys):
    folder = tmp_path / "case"
    write_case(path, expected, folder)
    monkeypatch.chdir(folder)
    monkeypatch.setenv("SOMA_CACHE_DIR", str(tmp_path / "cache"))
    if "errors" in expected:
        assert sorted({error.code for error in read(path.name).errors}) == expected["errors"]
        monkeypatch.setattr(CompilationUnit, "errors", ())
    for run in expected["run"]:
        command, *arguments = run["args"]
        argv = [command, path.name, *arguments]
        if command == "serve":
            from tests.system.conformance.serving_cases import check_served

            check_served(argv, run["request"], folder)
        elif run.get("process"):
            compare(run, in_own_process(argv, folder))
        else:
            code = invoke(argv)
            compare(run, Outcome(*capsys.readouterr(), code))


def write_case(path: Path, expected: dict[str, Any], folder: Path) -> None:
    """Write the program of a case and its other files into a new folder."""
    folder.mkdir()
    (folder / path.name).write_bytes(path.read_bytes())
    for name, text in expected.get("files", {}).items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text, encoding="utf-8")


def in_own_process(argv: list[str], folder: Path) -> Outcome:
    """Run a command as a subprocess."""
    done = subprocess.run(
        [sys.executable, "-m", "somac", *argv],
        cwd=folder,
        capture_output=True,
        encoding="utf-8",
        timeout=PROCESS_SECONDS,
        env={**os.environ, "PYTHONIOENCODING": "utf-8"},
        check=False,
    )
    return Outcome(done.stdout, done.stderr, done.returncode)


def compare(run: dict[str, Any], outcome: Outcome) -> None:
    """Check stdout (exactly, by substring or as a JSON subset), stderr and the exit code."""
    said = f"exit {outcome.code}, stderr:\n{outcome.stderr}"
    if "stdout" in run:
        assert outcome.stdout == run["stdout"], said
    for part in run.get("stdout_contains", ()):
        assert part in outcome.stdout, said
    if "json" in run:
        assert outcome.stdout, said
        contains(json.loads(outcome.stdout), json.loads(run["json"]), "$")
    for part in run.get("stderr_contains", ()):
        assert part in outcome.stderr
    assert outcome.code == run.get("exit", 0), said


def contains(got: Any, wanted: Any, where: str) -> None:
    """Assert that `got` equals `wanted`, except that objects may have extra members."""
    if isinstance(wanted, dict):
        assert isinstance(got, dict), where
        for key, value in wanted.items():
            assert key in got, f"{where}.{key} of {got}"
            contains(got[key], value, f"{where}.{key}")
    elif isinstance(wanted, list):
        assert isinstance(got, list), where
        assert len(got) == len(wanted), f"{where}: {got}"
        for index, value in enumerate(wanted):
            contains(got[index], value, f"{where}[{index}]")
    else:
        assert got == wanted, where

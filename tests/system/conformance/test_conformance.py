"""Programs and the output that the language specification requires.

Each `cases/<area>/<name>.cell` has a `<name>.toml` that lists commands to run in order in one
directory, and their expected results. A command is `run`, `test`, `check`, `parse`, `describe`,
`props` or `serve` with its arguments. The file name is inserted after the command.

The specification describes programs without an edition. Each case also runs in the latest edition,
where only the behaviours that `differences.toml` lists for it may change its results.
"""

from __future__ import annotations

import json
import os
import subprocess
import sys
import tomllib
from dataclasses import dataclass
from pathlib import Path
from typing import Any
from unittest.mock import patch

import pytest

from somac.autofix.edition_upgrade import with_edition
from somac.cli.commands import invoke
from somart.core.base.editions import LATEST, behaviours_of

CASES = Path(__file__).parent / "cases"
DIFFERENCES = tomllib.loads(CASES.with_name("differences.toml").read_text(encoding="utf-8"))
PROCESS_SECONDS = 30
MAIN = """
import runpy
from somart.core.base.editions import LATEST, behaviours_of
vars(behaviours_of(LATEST)).update({})
runpy.run_module("somac", run_name="__main__")
"""
WITHOUT_FILE = {"props", "explain"}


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


@pytest.fixture
def run_case(tmp_path_factory, monkeypatch, capsys):
    """Return a function that checks a case in a new directory, with some behaviours turned off."""

    def check(path, expected, edition, without=()):
        folder = tmp_path_factory.mktemp("case")
        write_case(path, expected, edition, folder)
        monkeypatch.chdir(folder)
        monkeypatch.setenv("SOMA_CACHE_DIR", str(folder.with_suffix(".cache")))
        disabled = dict.fromkeys(without, False)
        capsys.readouterr()
        with patch.dict(vars(behaviours_of(LATEST)), disabled):
            for run in expected["run"]:
                argv = command_line(run["args"], path.name)
                if argv[0] == "serve":
                    from tests.system.conformance.serving_cases import check_served

                    check_served(argv, run["request"], folder)
                elif run.get("process"):
                    compare(run, in_own_process(argv, folder, disabled))
                else:
                    code = invoke(argv)
                    compare(run, Outcome(*capsys.readouterr(), code))

    return check


every_case = pytest.mark.parametrize(("path", "expected"), collect())


@every_case
def test_case(run_case, path, expected):
    run_case(path, expected, None)


@every_case
def test_case_in_the_latest_edition(run_case, path, expected):
    differences = DIFFERENCES.get(path.parent.name, {}).get(path.stem, [])
    run_case(path, expected, LATEST, without=differences)
    if differences:
        with pytest.raises(AssertionError) as difference:
            run_case(path, expected, LATEST)
        assert "internal error" not in str(difference.value)


def test_differences_name_cases_and_behaviours():
    for area, cases in DIFFERENCES.items():
        for name, behaviours in cases.items():
            assert (CASES / area / f"{name}.cell").exists()
            assert set(behaviours) <= vars(behaviours_of(LATEST)).keys()


def write_case(path: Path, expected: dict[str, Any], edition: str | None, folder: Path) -> None:
    """Write the program of a case, its other files, and the edition."""
    (folder / path.name).write_bytes(path.read_bytes())
    files = dict(expected.get("files", {}))
    if edition:
        manifest = files.get("soma.toml", f'[package]\nname = "{path.stem}"\n')
        files["soma.toml"] = with_edition(manifest, edition)
    for name, text in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text, encoding="utf-8")


def command_line(args: list[str], file_name: str) -> list[str]:
    """Return `args` with the file name inserted after the command."""
    if args[0] in WITHOUT_FILE:
        return list(args)
    return [args[0], file_name, *args[1:]]


def in_own_process(argv: list[str], folder: Path, behaviours: dict[str, bool]) -> Outcome:
    """Run a command as a subprocess."""
    done = subprocess.run(
        [sys.executable, "-c", MAIN.format(behaviours), *argv],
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

"""The Makefile, the CI script and the package data match the repository."""

import os
import re
import shutil
import subprocess
import tomllib

import pytest
from packaging.requirements import Requirement
from packaging.utils import canonicalize_name

from somac import __version__
from tests.support.durations import TURNS
from tests.support.paths import ROOT

TARGETS = ["help", "venv", "lock", "demo", "quick", "test", "lint", "bench", "soak", "docs"]
TARGETS += ["test-slow", "turn", "durations"]


@pytest.mark.slow
def test_make_help_lists_every_target() -> None:
    done = subprocess.run(["make", "help"], cwd=ROOT, capture_output=True, text=True, timeout=60)
    listed = re.findall(r"^  make ([\w-]+)\s+\S", done.stdout, re.MULTILINE)
    assert set(TARGETS) <= set(listed)


@pytest.mark.slow
@pytest.mark.parametrize("target", TARGETS)
def test_every_target_can_be_made(target: str) -> None:
    """A dry run: the recipe exists and its prerequisites do."""
    done = subprocess.run(
        ["make", "-n", target], cwd=ROOT, capture_output=True, text=True, timeout=60
    )
    assert done.returncode == 0, done.stderr


def turn_of(folder, *variables):
    """Return the turn that `make turn` announces in a folder, and check that it runs it."""
    environment = {"PATH": os.environ["PATH"]}  # an outer make passes its own `TURN` down
    command = ["make", "-n", "-f", ROOT / "Makefile", "-o", ".venv/.ready", "turn", *variables]
    recipe = subprocess.check_output(command, cwd=folder, env=environment, text=True, timeout=60)
    (turn,) = set(re.findall(r"(?:turn |TURN=)(\d+)", recipe))
    assert f"turn {turn} of {TURNS}" in recipe
    assert f"--turn {turn}" in recipe
    return int(turn)


@pytest.mark.slow
def test_commits_select_every_turn_and_any_turn_can_be_repeated(tmp_path):
    assert turn_of(tmp_path) == 1
    environment = {"PATH": os.environ["PATH"]}
    for role in ("AUTHOR", "COMMITTER"):  # fixed values give fixed hashes
        environment[f"GIT_{role}_NAME"] = "test"
        environment[f"GIT_{role}_EMAIL"] = "test@example.com"
        environment[f"GIT_{role}_DATE"] = "2027-01-01T00:00:00Z"
    subprocess.run(["git", "init", "-q"], cwd=tmp_path, env=environment, check=True)
    selected = set()
    for _ in range(5 * TURNS):
        commit = ["git", "commit", "-q", "--allow-empty", "-m", "Change"]
        subprocess.run(commit, cwd=tmp_path, env=environment, check=True)
        selected.add(turn_of(tmp_path))
    assert selected == set(range(1, TURNS + 1))
    assert {turn_of(tmp_path, f"TURN={turn}") for turn in selected} == selected


def test_the_workflow_runs_every_turn():
    workflow = (ROOT / ".github" / "workflows" / "ci.yml").read_text("utf-8")
    turns = re.findall(r"- test-slow TURN=(\d+)", workflow)
    assert list(map(int, turns)) == list(range(1, TURNS + 1))


@pytest.mark.slow
def test_the_ci_script_is_executable() -> None:
    script = ROOT / ".ci" / "run"
    assert os.access(script, os.X_OK)
    assert subprocess.run(["bash", "-n", script], timeout=60).returncode == 0


@pytest.mark.slow
@pytest.mark.skipif(not shutil.which("actionlint"), reason="needs the command `actionlint`")
def test_the_workflow_is_valid():
    subprocess.run(["actionlint", ".github/workflows/ci.yml"], cwd=ROOT, check=True, timeout=60)


def test_the_lock_pins_every_declared_dependency():
    """`make lock` repairs a failure. An option such as `--index-url` does not parse here."""
    lines = (ROOT / "requirements-dev.txt").read_text("utf-8").splitlines()
    pins = [Requirement(line) for line in lines if not line.startswith("#")]
    assert all(str(pin.specifier).startswith("==") for pin in pins)
    versions = {pin.name: str(pin.specifier).removeprefix("==") for pin in pins}
    project = tomllib.loads((ROOT / "pyproject.toml").read_text("utf-8"))["project"]
    for group in (project["dependencies"], *project["optional-dependencies"].values()):
        for declared in map(Requirement, group):
            assert versions[canonicalize_name(declared.name)] in declared.specifier, declared


def test_the_version_is_written_once():
    sources = [ROOT / "pyproject.toml", *ROOT.glob("somac/**/*.py"), *ROOT.glob("somart/**/*.py")]
    declaring = [path for path in sources if f'= "{__version__}"' in path.read_text("utf-8")]
    assert declaring == [ROOT / "somart" / "core" / "base" / "version.py"]


def test_both_commands_are_installed() -> None:
    project = tomllib.loads((ROOT / "pyproject.toml").read_text("utf-8"))["project"]
    assert project["scripts"] == {"somac": "somac.cli:main", "soma": "somac.cli:main"}
    assert project["license"] == "MIT"
    assert (ROOT / "LICENSE").exists()


def test_generated_packages_need_what_the_runtime_needs() -> None:
    from somac.codegen.runtime_vendoring import REQUIREMENTS

    project = tomllib.loads((ROOT / "pyproject.toml").read_text("utf-8"))["project"]
    login = project["optional-dependencies"]["login"]
    # Only the simulator, which no package has, needs an upper bound on trio.
    own = {re.sub(r"^(trio[^,]*),<.*", r"\1", line) for line in project["dependencies"]}
    assert set(REQUIREMENTS.values()) <= {*own, *login}


COVERED = re.compile(r"`(tests/[\w./*-]+)`")


def test_the_map_of_the_language_names_tests_that_exist() -> None:
    text = (ROOT / "docs" / "contributing" / "language-tests.md").read_text("utf-8")
    missing = [name for name in set(COVERED.findall(text)) if not list(ROOT.glob(name))]
    assert not missing
    rows = [line for line in text.splitlines() if re.match(r"\| (?!Subject)", line)]
    assert len(rows) >= 60
    assert all("`tests/" in row or "Not part of Soma" in row for row in rows)

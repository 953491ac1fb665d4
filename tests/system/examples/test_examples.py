"""The examples: they check clean, their tests pass, they build to clean packages, they serve."""

import re
import subprocess
import sys
from pathlib import Path

import pytest

from somac.cli import run_command
from tests.support.paths import ROOT
from tests.support.programs import build_package
from tests.support.soak_cases import ci_keeps

EXAMPLES = sorted(path.parent.name for path in (ROOT / "examples").glob("*/app.cell"))
OLDER = [
    f"../tests/programs/{name}"
    for name in ("appointments", "chat", "inventory", "jobqueue", "jobs", "kv", "orders", "pricing")
]
LINES_MAX = {"pricing": 150, "jobqueue": 120, "chat": 90}


def app(name: str) -> str:
    return str(ROOT / "examples" / name / "app.cell")


@pytest.fixture(autouse=True)
def _own_folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("SOMA_CACHE_DIR", str(tmp_path / "cache"))


def test_all_examples_exist() -> None:
    assert EXAMPLES == [
        "agent",
        "appointments",
        "chat",
        "jobqueue",
        "jobqueue-paper",
        "orders",
        "pricing",
        "pricing-paper",
    ]


@pytest.mark.parametrize(("name", "lines"), LINES_MAX.items())
def test_examples_meet_the_sizes_in_the_paper(name: str, lines: int) -> None:
    assert len(Path(app(name)).read_text("utf-8").splitlines()) <= lines


@pytest.mark.parametrize("name", EXAMPLES)
def test_an_example_is_complete(name: str) -> None:
    folder = ROOT / "examples" / name
    assert {"app.cell", "soma.toml", "README.md"} <= {path.name for path in folder.iterdir()}


@pytest.mark.parametrize("name", EXAMPLES + OLDER)
def test_it_checks_without_errors(name: str, capsys: pytest.CaptureFixture[str]) -> None:
    assert run_command(["check", app(name)]) == 0
    out, err = capsys.readouterr()
    assert not [line for line in out.splitlines() if line.startswith("error")]
    has_strong_shard = name.endswith(("/jobqueue", "/pricing", "pricing-paper"))
    assert out.count("needs several PostgreSQL databases") == has_strong_shard
    assert err == ""


@pytest.mark.slow
@pytest.mark.parametrize("name", EXAMPLES + OLDER)
def test_its_own_tests_pass(name: str, capsys: pytest.CaptureFixture[str]) -> None:
    code = run_command(["test", app(name)])
    out, _ = capsys.readouterr()
    assert code == 0, out
    assert re.search(r"\n(\d+) tests: \1 passed, 0 failed\n$", out)


@pytest.mark.parametrize("name", ["pricing", "jobqueue", "chat"])
def test_state_machines_are_used_by_the_handlers(name: str) -> None:
    """Every state but the initial one is the target of some literal transition."""
    from somac.frontend import nodes as n
    from somac.frontend.program import sections
    from somac.load import load

    program = load(app(name)).program
    assert program is not None
    machine = sections(program.live[0], n.Machine)[0]
    text = Path(app(name)).read_text("utf-8")
    used = set(re.findall(r'transition\([^()]*,\s*"(\w+)"\)', text))
    assert {t.target for t in machine.transitions} <= used | {machine.initial}


def test_an_executed_trade_is_never_cancelled() -> None:
    """The sound reading of [verify.after.executed] never = ["cancelled"], on the graph."""
    from somac.frontend import nodes as n
    from somac.frontend.program import sections
    from somac.load import load

    program = load(app("pricing")).program
    assert program is not None
    machine = sections(program.live[0], n.Machine)[0]
    reached, todo = set(), ["executed"]
    while todo:
        state = todo.pop()
        for arrow in machine.transitions:
            if arrow.source in (state, "*") and arrow.target not in reached:
                reached.add(arrow.target)
                todo.append(arrow.target)
    assert "settled" in reached
    assert "cancelled" not in reached


@pytest.mark.slow
@pytest.mark.parametrize("name", ci_keeps(EXAMPLES + OLDER, "orders", "agent"))
def test_the_example_package_passes_linters(name: str, tmp_path: Path, mypy_cache: str) -> None:
    """mypy --strict, ruff and black pass with the package's own settings.

    Two packages are checked with their runtime: one with cluster support and one without.
    """
    dist = tmp_path / "dist"
    build_package(app(name), dist)
    tools = [["ruff", "check", "."], ["black", "--check", "-q", "."]]
    if name in ("pricing", "../tests/programs/inventory"):
        tools.append(["mypy", "--strict", "--cache-dir", mypy_cache, "-p", "app"])
    else:
        tools[1] += ["--force-exclude", "/_somart/"]
    for tool in tools:
        done = subprocess.run(
            [sys.executable, "-m", *tool], cwd=dist, capture_output=True, text=True, timeout=240
        )
        assert done.returncode == 0, f"{tool}\n{done.stdout}{done.stderr}"


@pytest.mark.soak
@pytest.mark.parametrize("name", ["appointments", "chat", "jobqueue", "orders", "pricing"])
def test_it_verifies(name: str) -> None:
    assert run_command(["verify", app(name)]) == 0

"""The Python generated from a broad sample of programs passes the linters.

Each tool runs once on the whole sample, with the settings that a package ships with.
"""

import os
import re
import subprocess
import sys
import tomllib
from pathlib import Path
from random import Random

import pytest

from somac.codegen import generate
from somac.codegen.package import format_module
from somac.load import load
from somac.manifest import Manifest
from tests.support.paths import ROOT, TESTS
from tests.system.simulation.random_pipelines import FORMS, RandomQuery, program_text

CASES = TESTS / "system" / "conformance" / "cases"
EVERY = 7  # sampling interval; cases are sorted by area, so every area is covered
MODULES_AT_LEAST = 100


def write_package(path: Path, folder: Path) -> int:
    """Write a program's formatted modules, if it compiles, and return their number."""
    loaded = load(path)
    if loaded.program is None:
        return 0
    generated = generate(loaded.program, Manifest(), runtime="somart")
    modules = (*generated.modules, generated.client)
    folder.mkdir()
    (folder / "__init__.py").write_text("", "utf-8")
    for module in modules:
        (folder / module.filename).write_text(format_module(module.text), "utf-8")
    return len(modules)


@pytest.fixture(scope="module")
def packages(tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder = tmp_path_factory.mktemp("packages")
    written = 0
    for path in sorted(CASES.glob("*/*.cell"))[::EVERY]:
        name = re.sub(r"\W", "_", f"p_{path.parent.name}_{path.stem}")
        written += write_package(path, folder / name)
    for key in ("String", "Int"):
        rng, source = Random(key), tmp_path_factory.mktemp("queries") / "app.cell"
        handlers = [RandomQuery(rng).handlers(f"q{at}", rng.choice(FORMS)) for at in range(50)]
        source.write_text(program_text(handlers, key), "utf-8")
        assert write_package(source, folder / f"p_queries_{key.lower()}")
    assert written >= MODULES_AT_LEAST
    return folder


def run(folder: Path, *command: str) -> str:
    """Run a tool on the packages and return its complaints, or an empty string."""
    done = subprocess.run(
        [sys.executable, *command],
        cwd=folder,
        env={**os.environ, "MYPYPATH": str(ROOT)},
        capture_output=True,
        text=True,
        timeout=120,
        check=False,
    )
    return "" if done.returncode == 0 else done.stdout + done.stderr


def shipped_rules() -> str:
    """The lint rules in the pyproject.toml of a generated package."""
    text = (ROOT / "templates" / "pyproject.toml.j2").read_text("utf-8")
    section = text[text.index("[tool.ruff.lint]") :]
    section = section[: section.index("\n\n")]
    rules: list[str] = tomllib.loads(section)["tool"]["ruff"]["lint"]["select"]
    return ",".join(rules)


@pytest.mark.slow
def test_generated_code_compiles_without_warnings(packages: Path) -> None:
    assert run(packages, "-W", "error", "-m", "compileall", "-q", ".") == ""


@pytest.mark.slow
def test_ruff_passes(packages: Path) -> None:
    settings = ["--isolated", "--no-cache", "--line-length=100", "--target-version=py315"]
    assert run(packages, "-m", "ruff", "check", *settings, f"--select={shipped_rules()}", ".") == ""


@pytest.mark.slow
def test_mypy_passes(packages: Path, mypy_cache: str) -> None:
    names = sorted(path.name for path in packages.iterdir() if path.is_dir())
    listed = [part for name in names if name.startswith("p_") for part in ("-p", name)]
    assert run(packages, "-m", "mypy", "--strict", "--cache-dir", mypy_cache, *listed) == ""


@pytest.mark.slow
def test_formatting_is_stable(packages: Path) -> None:
    for path in sorted(packages.glob("p_*/*.py"))[::5]:
        text = path.read_text("utf-8")
        assert not text or format_module(text) == text, path.name

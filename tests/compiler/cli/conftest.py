"""Fixtures for the command-line tests: running commands and building packages."""

import os
from collections.abc import Callable
from pathlib import Path

import pytest

from tests.support.commands import Done, run_python, run_soma


@pytest.fixture(scope="session")
def cache(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return tmp_path_factory.mktemp("cache")


@pytest.fixture
def run_pytest() -> Callable[[Path], Done]:
    """Return a function that runs the tests in a directory, without third-party plugins."""
    command = ["pytest", "-q", "-p", "no:cacheprovider", "."]
    env = {**os.environ, "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    return lambda folder: run_python("-m", *command, cwd=folder, env=env)


@pytest.fixture
def soma(tmp_path: Path, cache: Path) -> Callable[..., Done]:
    """Return a function that runs `soma …` in its own process, in the test's directory."""

    def call(*args: str | Path, stdin: str = "") -> Done:
        env = {**os.environ, "SOMA_CACHE_DIR": str(cache), "NO_COLOR": "1"}
        return run_soma(*args, cwd=tmp_path, env=env, stdin=stdin)

    return call


@pytest.fixture
def cell(tmp_path: Path) -> Callable[..., Path]:
    """Return a function that writes a file of the test's project."""

    def write(text: str, name: str = "app.cell") -> Path:
        path = tmp_path / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text, "utf-8")
        return path.relative_to(tmp_path)

    return write

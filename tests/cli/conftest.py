"""Fixtures for the command-line tests: running commands and building packages."""

from __future__ import annotations

import os
from collections.abc import Callable, Iterator
from contextlib import closing
from dataclasses import dataclass
from pathlib import Path

import pytest
from fork_server import ForkServer

ROOT = Path(__file__).resolve().parents[2]
Soma = Callable[..., "Done"]


@dataclass(frozen=True)
class Done:
    """A command's output and exit code."""

    out: str
    err: str
    code: int


@pytest.fixture(scope="session")
def cache(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return tmp_path_factory.mktemp("cache")


@pytest.fixture(scope="session")
def fork_server() -> Iterator[ForkServer]:
    with closing(ForkServer()) as server:
        yield server


@pytest.fixture
def run_pytest(fork_server: ForkServer) -> Callable[[Path], Done]:
    """Return a function that runs the tests in a directory, without third-party plugins."""
    command = ["pytest", "-q", "-p", "no:cacheprovider", "."]
    env = {**os.environ, "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    return lambda folder: Done(*fork_server.run(command, folder, env))


@pytest.fixture
def soma(tmp_path: Path, cache: Path, fork_server: ForkServer) -> Soma:
    """Return a function that runs `soma …` in its own process, in the test's directory."""

    def call(*args: str | Path, stdin: str = "") -> Done:
        env = {**os.environ, "SOMA_CACHE_DIR": str(cache), "NO_COLOR": "1"}
        return Done(*fork_server.run(["somac", *map(str, args)], tmp_path, env, stdin))

    return call


@pytest.fixture
def cell(tmp_path: Path) -> Callable[..., Path]:
    """Return a function that writes a source file to the test's directory."""

    def write(text: str, name: str = "app.cell") -> Path:
        path = tmp_path / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text, "utf-8")
        return path.relative_to(tmp_path)

    return write

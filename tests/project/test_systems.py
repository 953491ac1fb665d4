"""Soma needs nothing that only Linux has, and one module knows the differences."""

import re
import subprocess
import sys
from types import SimpleNamespace

import pytest

from somart.core.backends.tables.sqlite_connection import connect
from somart.core.base import system
from somart.core.base.atomic_files import write_atomic
from tests.support.paths import ROOT

PLATFORM_TEST = re.compile(r"sys\.platform|os\.name\b|import (resource|readline|termios|pwd)\b")

IMPORT_ALL = """
import importlib, pkgutil, somac, somart
from somart.core.base import system
assert not any([system.IS_UNIX, system.HAS_EPOLL, system.REOPEN_SIGNALS, system.peak_bytes()])
for package in (somac, somart):
    for module in pkgutil.walk_packages(package.__path__, package.__name__ + "."):
        if not module.name.endswith("__main__"):
            importlib.import_module(module.name)
"""

PYTHON_HANDLERS = """cell A {
    on thread(x: Float) -> Float [python("math:sqrt"), pure]
    on process(x: Float) -> Float [python("math:sqrt"), pure, process]
}
"""


def python(folder, *words):
    command = [sys.executable, *words]
    return subprocess.run(command, cwd=folder, capture_output=True, text=True, timeout=200)


def test_only_one_module_checks_the_platform():
    sources = (path for name in ("somac", "somart") for path in (ROOT / name).rglob("*.py"))
    asking = [path.name for path in sources if PLATFORM_TEST.search(path.read_text("utf-8"))]
    assert asking == ["system.py"]


@pytest.mark.slow
@pytest.mark.usefixtures("without_unix")
def test_every_module_can_be_imported_without_unix(tmp_path):
    done = python(tmp_path, "-c", IMPORT_ALL)
    assert done.returncode == 0, done.stderr


@pytest.mark.slow
@pytest.mark.usefixtures("without_unix")
def test_unix_only_features_report_an_error(tmp_path):
    (tmp_path / "app.cell").write_text(PYTHON_HANDLERS)
    assert python(tmp_path, "-m", "somac", "run", "app.cell", "thread", "4").stdout == "2.0\n"
    for words in (["run", "app.cell", "process", "4"], ["serve", "app.cell", "--workers", "2"]):
        done = python(tmp_path, "-m", "somac", *words)
        assert "needs Linux or macOS" in done.stdout + done.stderr


def test_macos_uses_full_fsync(tmp_path, monkeypatch):
    assert connect(str(tmp_path / "a.db")).execute("PRAGMA fullfsync").fetchall() == [(1,)]
    commands = []
    fcntl = SimpleNamespace(F_FULLFSYNC=51, fcntl=lambda _, command: commands.append(command))
    monkeypatch.setattr(system, "optional_module", lambda _: fcntl)
    write_atomic(tmp_path / "file", b"content")
    assert commands == [51, 51]  # the file and its directory

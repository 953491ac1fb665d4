"""Fixtures that serve successive versions of a program with files."""

import subprocess
import sys

import pytest

from tests.runtime.http.drive_nodes import Drive


@pytest.fixture(autouse=True)
def project(tmp_path, monkeypatch):
    (tmp_path / "soma.toml").write_text('[package]\nname = "app"\nedition = "2028"\n')
    monkeypatch.chdir(tmp_path)


def start(folder, text, url=None, name="node"):
    program = folder / f"{name}.cell"
    program.write_text(text)
    options = () if url else ("--data", str(folder / "data"))
    return Drive(folder, name, url, *options, program=program)


def failure_of(*words):
    command = [sys.executable, "-m", "somac", *words]
    ended = subprocess.run(command, capture_output=True, text=True, timeout=60, check=False)
    assert ended.returncode != 0, ended.stdout
    return ended.stdout + ended.stderr


def failed_start(folder, text):
    (folder / "next.cell").write_text(text)
    return failure_of("serve", "next.cell", "-p", "0", "--data", "data")

"""Fixtures that serve successive versions of a program with files."""

import pytest

from tests.runtime.http.drive_nodes import Drive
from tests.support.commands import run_soma


@pytest.fixture(autouse=True)
def project(tmp_path, monkeypatch):
    (tmp_path / "soma.toml").write_text('[package]\nname = "app"\n')
    monkeypatch.chdir(tmp_path)


def start(folder, text, url=None, name="node"):
    program = folder / f"{name}.cell"
    program.write_text(text)
    options = () if url else ("--data", str(folder / "data"))
    return Drive(folder, name, url, *options, program=program)


def failure_of(*words):
    ended = run_soma(*words)
    assert ended.code != 0, ended.out
    return ended.out + ended.err


def failed_start(folder, text):
    (folder / "next.cell").write_text(text)
    return failure_of("serve", "next.cell", "-p", "0", "--data", "data")

"""A project of several files, on which commands run in this process."""

import json
from pathlib import Path

import pytest

from somac.check import check
from somac.load import load
from somac.manifest import load_manifest
from tests.support.commands import call_soma, soma_output

MANIFEST = '[package]\nname = "app"\nentry = "main.cell"\n'


class Project:
    def write(self, files, manifest=""):
        Path("soma.toml").write_text(MANIFEST + manifest)
        for name, text in files.items():
            Path(name).parent.mkdir(parents=True, exist_ok=True)
            Path(f"{name}.cell").write_text(text)
        return self

    def diagnostics(self):
        loaded = load("main.cell")
        if loaded.program is None:
            return loaded.diagnostics
        return check(loaded.program, load_manifest("main.cell")[0])

    def codes(self):
        return [diagnostic.code for diagnostic in self.diagnostics()]

    def attempt(self, *words):
        """Return the exit code, the output and the errors of a command."""
        return call_soma(*words)

    def soma(self, *words):
        return soma_output(*words)

    def run(self, handler="run"):
        return json.loads(self.soma("run", "main.cell", handler))


@pytest.fixture
def project(tmp_path, monkeypatch):
    (tmp_path / "app").mkdir()
    monkeypatch.chdir(tmp_path / "app")
    return Project()

"""`serve --watch` checks and compiles each edit once, and misses none."""

import os
from pathlib import Path
from unittest.mock import Mock, patch

import pytest

from somac.check import passes
from somac.cli import run_command
from somac.cli.base.file_watcher import FileWatcher
from somac.cli.pipeline import compile_pipeline
from somac.cli.run_commands.serve_reload import Reloader
from somac.load import load

SHOP = "cell Shop { on price() { 1 } }\n"


class InProcessServer:
    """Runs the child's command up to the point where it would serve."""

    def __init__(self):
        self.started = Mock(return_value=0)

    def exit_code(self):
        return None if self.started.called else 0

    def replace(self, command, environment):
        with (
            patch.dict(os.environ, environment),
            patch("somart.core.node.process.serve_program", self.started),
        ):
            return run_command(command[command.index("serve") :]) == 0


@pytest.fixture(autouse=True)
def project(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("SOMA_CACHE_DIR", os.path.join(os.devnull, "unwritable"))
    monkeypatch.setattr("somac.cli.base.file_watcher.POLL_SECONDS", 0)
    Path("lib").mkdir()
    Path("lib/shop.cell").write_text(SHOP)
    Path("app.cell").write_text("use lib")


@pytest.mark.parametrize("edition", ["", 'edition = "2027"', 'edition = "2028"'])
def test_a_reload_checks_compiles_and_warns_once(edition, monkeypatch, capsys):
    Path("soma.toml").write_text(f'[package]\nname = "shop"\n{edition}')
    server = InProcessServer()
    reloader = Reloader("app.cell", ["app.cell"], server, Path("program.json"))
    files = reloader.reload()
    checks = Mock(wraps=passes.Checker)
    compilations = Mock(wraps=compile_pipeline.compile_modules)
    monkeypatch.setattr(passes, "Checker", checks)
    monkeypatch.setattr(compile_pipeline, "compile_modules", compilations)
    repeated = "" if edition else "on f() { 2 }"
    Path("lib/new.cell").write_text(f"cell New {{ on f() {{ 1 }} {repeated} }}")
    server.started.reset_mock()

    reloader.reload(files.changed())

    assert (checks.call_count, compilations.call_count) == (1, 1)
    assert "New" in server.started.call_args.args[0].evidence
    printed = capsys.readouterr().err
    assert "lib/new.cell changed: restarting" in printed
    assert printed.count("warning") == (1 if repeated else 0)


def test_an_edit_that_is_saved_during_a_load_is_noticed():
    loaded = load("app.cell")
    Path("lib/shop.cell").write_text(SHOP.replace("1", "2"))
    files = FileWatcher(loaded)
    assert files.changed() == "lib/shop.cell"
    Path("lib/.shop.cell.swp").touch()
    assert files.changed() == ""

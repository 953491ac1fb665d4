"""`serve --watch` checks and compiles each edit once, and misses none."""

import json
import os
import sys
import urllib.request
from functools import partial
from pathlib import Path
from unittest.mock import Mock, patch

import pytest

from somac.check import passes
from somac.cli.base.file_watcher import FileWatcher
from somac.cli.pipeline import compile_pipeline
from somac.cli.pipeline.program_store import ProgramStore
from somac.cli.run_commands import serve
from somac.cli.run_commands.serve_reload import Reloader
from somac.load import load
from tests.compiler.edits.warm_and_cold import lowered_cells
from tests.support.processes import Process

SHOP = "cell Shop { on price() { 1 } }\n"


class InProcessServer:
    """Runs the child's command up to the point where it would serve."""

    def __init__(self):
        self.started = Mock(return_value=0)

    def exit_code(self):
        return None if self.started.called else 0

    def swap(self, _edit):
        return False

    def replace(self, serve, _command):
        with patch("somac.cli.run_commands.serve.serve_program", self.started):
            return serve() == 0


@pytest.fixture(autouse=True)
def project(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("SOMA_CACHE_DIR", os.path.join(os.devnull, "unwritable"))
    monkeypatch.setattr("somac.cli.base.file_watcher.POLL_SECONDS", 0)
    Path("lib").mkdir()
    Path("lib/shop.cell").write_text(SHOP)
    Path("app.cell").write_text("use lib")


def test_a_reload_checks_and_compiles_once(monkeypatch, capsys):
    Path("soma.toml").write_text('[package]\nname = "shop"\n')
    server = InProcessServer()
    reloader = Reloader(
        ProgramStore("app.cell"), ["app.cell"], server, partial(serve._serve, "app.cell")
    )
    files = reloader.reload()
    checks = Mock(wraps=passes.Checker)
    compilations = Mock(wraps=compile_pipeline._compilation)
    monkeypatch.setattr(passes, "Checker", checks)
    monkeypatch.setattr(compile_pipeline, "_compilation", compilations)
    Path("lib/new.cell").write_text("cell New { on f() { 1 } }")
    server.started.reset_mock()

    reloader.reload(files.changed())

    assert (checks.call_count, compilations.call_count) == (1, 1)
    assert "New" in server.started.call_args.args[0].promises
    printed = capsys.readouterr().err
    assert "lib/new.cell changed: restarting" in printed
    assert "warning" not in printed


def test_a_watcher_reuses_cells_without_a_cache_on_disk():
    Path("lib/till.cell").write_text("cell Till { on total() { 1 } }")
    reloader = Reloader(ProgramStore("app.cell"), [], InProcessServer(), lambda *_: 0)
    files = reloader.reload()
    Path("lib/shop.cell").write_text(SHOP.replace("1", "22"))
    with lowered_cells() as cells:
        reloader.reload(files.changed())
    assert [cell.name for cell in cells] == ["Shop"]


def test_a_new_python_module_is_noticed():
    Path("lib/shop.cell").write_text('cell Shop { on price() [python("rates:price")] }')
    files = FileWatcher(load("app.cell"))
    Path("rates.py").write_text("def price(): return 1")
    assert files.changed().endswith("rates.py")


def test_an_edit_that_is_saved_during_a_load_is_noticed():
    loaded = load("app.cell")
    Path("lib/shop.cell").write_text(SHOP.replace("1", "2"))
    files = FileWatcher(loaded)
    assert files.changed() == "lib/shop.cell"
    Path("lib/.shop.cell.swp").touch()
    assert files.changed() == ""


COUNTERS = """cell Shop {{
    face {{ signal visit() }}
    memory {{
        visits: Map<String, Int> [persistent]
        orders: Map<String, Int> [persistent]
    }}
    {scale}
    on order() {{ orders.set("all", 1) }}
    on visit() [public] {{
        visits.set("all", (visits.get("all") ?? 0) + {step})
        visits.get("all")
    }}
}}
"""
LOGGING_LOADS = """import sys
from somac.cli import run_command
from somart.core.backends.sqlite.database import Database

def load(database, table, load=Database.load):
    print("loading", table.name, file=sys.stderr)
    return load(database, table)

Database.load = load
sys.exit(run_command(["serve", "app.cell", "-p", "0", *sys.argv[1:]]))
"""


def visit(server, start):
    """Call `visit` once the server has started for the given time."""
    url = server.wait_for_log(rf"(?s)(?:.*?listening on (http://[\w.]+:\d+)){{{start}}}")[1]
    with urllib.request.urlopen(f"{url}/Shop/visit", b"", timeout=60) as response:
        return json.load(response)["result"]


@pytest.mark.slow
@pytest.mark.parametrize("scale", ["", "scale { replicas: 3 }"], ids=["standalone", "cluster"])
def test_only_a_watched_server_leaves_unused_tables_on_disk(scale):
    shop, command = Path("lib/shop.cell"), [sys.executable, "-c", LOGGING_LOADS]
    shop.write_text(COUNTERS.format(scale=scale, step=1))
    with Process(command) as server:
        assert visit(server, 1) == 1
        server.stop()
    assert "loading Shop.orders" in server.log
    with Process([*command, "--watch"]) as watcher:
        try:
            assert visit(watcher, 1) == 2
            shop.write_text(COUNTERS.format(scale=scale, step=10) + "cell New { on f() { 1 } }")
            assert visit(watcher, 2) == 12
        finally:
            watcher.stop()
    assert "loading Shop.orders" not in watcher.log


SIGNAL_IN_A_FINALIZER = """import signal, sys
from somac.cli import run_command
from somac.cli.base.file_watcher import FileWatcher

class Garbage:
    def __del__(self):
        signal.raise_signal(signal.SIGTERM)

def changed(watcher):
    FileWatcher.changed = lambda watcher: ""
    Garbage()

FileWatcher.changed = changed
sys.exit(run_command(["serve", "app.cell", "-p", "0", "--watch"]))
"""


@pytest.mark.slow
def test_a_watcher_ends_if_its_signal_arrives_in_a_finalizer():
    Path("lib/shop.cell").write_text(COUNTERS.format(scale="", step=1))
    with Process([sys.executable, "-c", SIGNAL_IN_A_FINALIZER]) as watcher:
        assert watcher.process.wait(60) == 0
    assert "Exception ignored" in watcher.log

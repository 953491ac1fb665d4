"""A program's Python modules are reloaded, shut down and tested as in any Python project."""

import os
import subprocess
import sys

import pytest

from tests.compiler.python_tools.projects import MANIFEST, write_project
from tests.support.commands import call_soma, run_python
from tests.support.nodes import ServedNode
from tests.support.processes import Process

pytestmark = pytest.mark.slow

EVENTS = """import atexit, pathlib
LOG = open(pathlib.Path(__file__).with_name("events.txt"), "a")
atexit.register(LOG.write, " bye")

def track(name):
    return LOG.write(name)
"""
TRACKING = """cell Events {
    memory { names: Map<String, Int> [persistent] }
    on track(name: String) -> Int [python("events:track")OPTIONS]
    on visit(name: String) [POST "/visit"] { track(name) }
}
"""
UNFORKED = ["-P", "-m", "somac"]


def write_tracking(folder, options="", module=EVENTS):
    write_project(folder, {"main.cell": TRACKING.replace("OPTIONS", options), "events.py": module})


def assert_hooks_run_at_a_stop(folder, url, *options):
    command = [*UNFORKED, "serve", str(folder / "main.cell")]
    with ServedNode(folder, "a", url, *options, command=command) as node:
        assert node.wait_ready().request("POST", "/visit", {"name": "home"}).status == 200
        assert node.stop() == 0
        assert "Traceback" not in node.log
    assert (folder / "events.txt").read_text() == "home bye"


@pytest.mark.parametrize("options", ["", ", process"])
def test_a_node_runs_exit_hooks_and_flushes_files(tmp_path, options):
    write_tracking(tmp_path, options)
    assert_hooks_run_at_a_stop(tmp_path, None)


def test_a_forked_worker_runs_exit_hooks(tmp_path, database_url):
    write_tracking(tmp_path)
    assert_hooks_run_at_a_stop(tmp_path, database_url, "--workers", "2")


@pytest.mark.parametrize(
    "blocker",
    ["atexit.register(forever)", "threading.Thread(target=forever, daemon=False).start()"],
)
def test_what_blocks_the_exit_is_interrupted_and_the_rest_runs(tmp_path, blocker):
    forever = "import threading\nforever = threading.Event().wait\n"
    write_tracking(tmp_path, module=f"{EVENTS}{forever}{blocker}\n")
    command = [sys.executable, *UNFORKED, "run", "visit", "home"]
    done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, timeout=120)
    assert (done.returncode, done.stdout) == (0, "4\n"), done.stderr
    assert "warning: interrupting a Python thread or exit hook" in done.stderr
    assert (tmp_path / "events.txt").read_text() == "home bye"


SHOP = """use lib

cell type Order { day: Date, owner: String }

cell Shop {
    memory {
        orders: Map<Int, Order> [persistent]
        seats: Map<(Int, String), Int> [public]
        names: List<String> [public]
    }
    policy "own orders" for o in orders { o.owner == caller.user }
    on tax(cents: Int) -> Int [python("taxes:tax"), pure]
    on place(id: Int, day: Date, owner: String) {
        orders.set(id, { day, owner })
        seats.set((id, owner), 1)
        names.append(owner)
    }
}

test "tax" { assert tax(100) == 10 }
"""
FILES = {
    "main.cell": SHOP,
    "lib/limits.cell": "const MOST = 1\n",
    "taxes.py": "from rates import RATE\n\ndef tax(cents):\n    return cents // RATE\n",
    "rates.py": "RATE = 10\n",
}


def test_watching_runs_an_edited_module_even_within_the_same_second(tmp_path, monkeypatch):
    monkeypatch.delenv("PYTHONDONTWRITEBYTECODE", raising=False)
    write_project(tmp_path, FILES)
    os.utime(tmp_path / "rates.py", (0, 1_700_000_000.1))
    with Process([sys.executable, "-m", "somac", "test", "--watch"], cwd=tmp_path) as watcher:
        watcher.wait_for_log("1 passed, 0 failed")
        (edited := tmp_path / "edited").write_text("RATE = 20\n")
        os.utime(edited, (0, 1_700_000_000.9))
        edited.replace(tmp_path / "rates.py")
        assert watcher.wait_for_log(r"(?s)rates.py changed.*(\d) failed")[1] == "1"


PYTEST = """from datetime import date

pytest_plugins = ["main.testing"]

def test_slots(soma_app):
    soma_app.as_user("ann").Shop.place(7, date(2030, 1, 2), "ann")
    soma_app.Shop.orders[7]["owner"] = "only in the copy"
    assert soma_app.Shop.orders == {7: {"day": date(2030, 1, 2), "owner": "ann"}}
    assert soma_app.Shop.seats == {(7, "ann"): 1}
    assert soma_app.read("Shop", "names") == ["ann"]
"""


def test_the_fixture_reads_slots_and_reports_a_stale_build(tmp_path):
    write_project(tmp_path, {**FILES, "test_shop.py": PYTEST})
    call_soma("build", tmp_path / "main.cell", "-o", tmp_path / "dist").check()
    command = ("-m", "pytest", "-o", "pythonpath=dist", "test_shop.py")
    environment = os.environ | {"PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    run_python(*command, cwd=tmp_path, env=environment).check()

    edits = {"main.cell": "", "rates.py": "", "lib/new.cell": "", "soma.toml": f"{MANIFEST}\n"}
    write_project(tmp_path, edits)
    done = run_python(*command, cwd=tmp_path, env=environment)
    assert done.code == 1
    assert "is stale: lib, main.cell, rates.py, soma.toml changed" in done.out

    write_project(tmp_path, {"soma.toml": MANIFEST.replace("shop", "another-service")})
    run_python(*command, cwd=tmp_path, env=environment).check()

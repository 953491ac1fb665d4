"""A node, a test and a check import only the features of the runtime that they need."""

import subprocess
import sys
from importlib.util import find_spec
from pathlib import Path

import pytest

pytestmark = pytest.mark.slow

FILES = {
    "soma.toml": '[package]\nname = "notes"\nentry = "main.cell"\n',
    "main.cell": """cell Notes {
        memory { notes: Map<Int, String> [persistent] }
        on add(text: String) [POST "/notes", public] { notes.set(next_id(), text) }
    }""",
    "tests/notes.cell": 'test "add" { Notes.add("first") }',
}

LISTING_MODULES = """
import sys
from somac.cli import run_command

def list_modules():
    print("modules", *sys.modules, flush=True)
"""
TEST = f"""{LISTING_MODULES}
assert run_command(["test"]) == 0
list_modules()
"""
CHECK = f"""{LISTING_MODULES}
with open("main.cell", "a") as main:
    main.write('cell Days {{ on first() {{ regex_match("a", "a+") }} }}')
assert run_command(["check"]) == 0
list_modules()
"""
SERVE = f"""{LISTING_MODULES}
import os, signal
from somart.core.node.startup import BackgroundWork

async def start_and_stop(*args, start=BackgroundWork.start):
    await start(*args)  # the last step before a node is ready
    os.kill(os.getpid(), signal.SIGTERM)

BackgroundWork.start = start_and_stop
run_command(["serve", "-p", "0"])
list_modules()
"""

UNUSED_LIBRARIES = {"cryptography", "httpx", "python_multipart", "re2", "starlette", "wsproto"}
UNUSED_FEATURES = {
    "http.api_description.openapi",
    "http.servers.websocket",
    "jobs.dispatcher",
    "jobs.timers",
    "operations.dashboard.page",
    "operations.dashboard.support_api",
    "operations.status.slot_browser",
    "schema.validation",
    "std.csv.csv_reader",
    "std.csv.csv_writer",
}
ONLY_FOR_NODES = {"http.access.idempotency", "http.servers", "migrations.runner", "node.options"}


def modules_after(script):
    for name, text in FILES.items():
        Path(name).parent.mkdir(exist_ok=True)
        Path(name).write_text(text)
    command = [sys.executable, "-c", script]  # a forked process would inherit modules
    done = subprocess.run(command, capture_output=True, text=True, timeout=120)
    assert done.returncode == 0, done.stderr
    return set(done.stdout.splitlines()[-1].split()[1:])


def in_core(names):
    modules = {f"somart.core.{name}" for name in names}
    assert all(map(find_spec, modules)), "a module has been renamed"
    return modules


def test_a_node_imports_no_feature_that_its_program_lacks():
    modules = modules_after(SERVE)
    assert "somart.core.http.servers.server" in modules
    assert modules & (UNUSED_LIBRARIES | in_core(UNUSED_FEATURES)) == set()


def test_a_test_without_requests_imports_no_server():
    modules = modules_after(TEST)
    assert "somart.cell_tests.scenario" in modules
    assert modules & (UNUSED_LIBRARIES | in_core(UNUSED_FEATURES | ONLY_FOR_NODES)) == set()


def test_a_check_validates_literals_without_the_executor():
    modules = modules_after(CHECK)
    assert "somart.core.std" in modules
    assert "somart.core.executor.app" not in modules

"""A built package reads as ordinary Python, and each use of it imports only what it needs."""

import ast
import json
import re
import subprocess
import sys

import pytest

from somac import __version__
from somac.cli.commands import invoke
from tests.support.nodes import Server
from tests.support.paths import ROOT
from tests.support.programs import share_bytecode

pytestmark = pytest.mark.slow

HELP_DESK = ROOT / "examples" / "helpdesk"
PROGRAM = """cell type Note { text: String, state: State }
cell type State { variants { Open Closed } }
cell Notes {
    memory { notes: Map<Int, Note> [persistent] }
    SCALE
    on add(note: Note) -> Note [POST "/notes", public] {
        notes.set(next_id(), note)
        note
    }
}
test "a note is stored" { assert Notes.add({ text: "a", state: Open }).text == "a" }
"""
LIST_MODULES = "import json, sys; print(json.dumps(list(sys.modules)))"


@pytest.fixture
def build(soma, cell, tmp_path):
    def run(*options, scale=""):
        cell('[package]\nname = "app"\n', "soma.toml")
        done = soma("build", cell(PROGRAM.replace("SCALE", scale)), "-o", "dist", *options)
        assert done.code == 0, done.err
        share_bytecode(tmp_path / "dist")
        return done

    return run


def output_of(code, folder):
    return json.loads(subprocess.check_output([sys.executable, "-c", code], cwd=folder / "dist"))


def test_the_client_imports_no_server_and_no_library(build, tmp_path):
    build()
    # `traceback` imports a module that the distributor of Python may supply.
    before = output_of(f"import traceback; {LIST_MODULES}", tmp_path)
    loaded = set(output_of(f"import app.client; {LIST_MODULES}", tmp_path)) - set(before)
    assert {name.partition(".")[0] for name in loaded} - sys.stdlib_module_names == {"app"}
    layers = {name.split(".")[3] for name in loaded if name.startswith("app._somart.core.")}
    assert layers <= {"base", "errors", "model", "values"}
    assert "app.program" not in loaded


@pytest.mark.parametrize("scale", ["", "scale { replicas: 1 }", "scale { replicas: 3 }"])
def test_an_embedded_node_imports_no_tests_and_no_other_backend(build, tmp_path, scale):
    build("--eval", scale=scale)  # which vendors every part
    listing = tmp_path / "modules.json"
    script = (
        "import atexit, json, runpy, sys;"
        f"file = open({str(listing)!r}, 'w');"
        "atexit.register(lambda: print(json.dumps(list(sys.modules)), file=file, flush=True));"
        "runpy.run_module('app', run_name='__main__')"
    )
    server = Server([sys.executable, "-c", script], tmp_path / "dist", tmp_path / "data")
    try:
        note = {"text": "a", "state": "Open"}
        assert server.call("/notes", note) == note
    finally:
        assert server.stop() == 0
    loaded = json.loads(listing.read_text())
    parts = {name.split(".")[2] for name in loaded if name.startswith("app._somart.")}
    expected = {"api", "core", "standalone"}
    assert parts == expected | ({"cluster"} if "3" in scale else set())
    assert "app.notes" in loaded
    assert not [name for name in loaded if re.match(r"app\._?tests", name)]


def test_a_broken_installation_stops_an_asgi_server(build, tmp_path):
    build()
    (tmp_path / "dist" / "app" / "notes.py").unlink()
    command = [sys.executable, "-m", "uvicorn", "app:asgi", "--port", "0"]
    done = subprocess.run(
        command, cwd=tmp_path / "dist", capture_output=True, text=True, timeout=60
    )
    assert done.returncode != 0
    assert "app.notes" in done.stderr


def test_a_package_still_offers_its_tests(build, tmp_path):
    build()
    code = "import app, json; print(json.dumps([cell.soma_name for cell in app.PROGRAM.tests]))"
    assert output_of(code, tmp_path) == ["app.cell"]


def test_a_shared_runtime_has_a_bounded_version_and_a_source(build, tmp_path):
    done = build("--runtime", "shared")
    major, minor, _ = __version__.split(".")
    requirement = f"soma-lang>={__version__},<{major}.{int(minor) + 1}"
    for text in (
        done.err,
        *((tmp_path / "dist" / name).read_text() for name in ("README.md", "pyproject.toml")),
    ):
        assert requirement in text
        assert "no package index" in text


def written_bytes(text, sources):
    """The size of the members of a module's classes that the user declared in Soma."""
    size = 0
    for member in (member for node in ast.parse(text).body for member in getattr(node, "body", ())):
        marks = getattr(member, "decorator_list", [])
        call = marks[0] if marks else getattr(member, "value", None)
        if not isinstance(call, ast.Call) or call.func.id not in DECLARED:
            continue
        if re.search(DECLARED[call.func.id].format(call.args[0].value), sources):
            size += len("\n".join(text.split("\n")[call.lineno - 1 : member.end_lineno]).encode())
    return size


DECLARED = {"handler": r"\bon {}\b", "SlotDecl": r"\b{}:", "MachineDecl": r"\bstate {}\b"}


def test_the_modules_of_the_help_desk_are_mostly_what_its_author_wrote(tmp_path):
    assert invoke(["build", str(HELP_DESK / "main.cell"), "-o", str(tmp_path)]) == 0
    sources = "".join(path.read_text() for path in HELP_DESK.rglob("*.cell"))
    private = [path for path in tmp_path.glob("helpdesk/_*_base.py") if "tests" not in path.name]
    texts = [path.with_name(f"{path.name[1:-8]}.py").read_text() for path in private]
    assert len(texts) >= 5
    for text in texts:
        (cell,) = (node for node in ast.parse(text).body if isinstance(node, ast.ClassDef))
        assert cell.body[1].decorator_list[0].func.id == "handler"
        assert not re.search(
            r"plans=|read_plan|(Rule|Policy|Workflow)Spec|def soma_keys|def _wf_", text
        )
    share = sum(written_bytes(text, sources) for text in texts) / len("".join(texts).encode())
    print(f"{share:.0%} of the bytes")
    assert share > 0.5

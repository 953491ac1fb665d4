"""A package vendors the whole runtime, except for unusable backends and unused libraries."""

import ast
import subprocess
import sys
import tomllib
import urllib.request
from contextlib import ExitStack
from functools import cache
from importlib.util import resolve_name
from pathlib import PurePosixPath

import httpx
import pytest

from somac.codegen.runtime_vendoring import BACKENDS, PARTS, REQUIREMENTS, vendor_runtime
from somart.core import parts
from tests.support.commands import python_module
from tests.support.nodes import Server
from tests.support.programs import RUNTIME, share_bytecode
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow

COUNTER = """cell Counter {
    face { signal bump(key: String) }
    memory { counts: Map<String, Int> [persistent] }
    on bump(key: String) {
        let n = (counts.get(key) ?? 0) + 1
        counts.set(key, n)
        next_id()
        return n
    }
}
"""
TOOLS = {"cell_tests", "samples", "sim"}
ALL_MARKERS = [marker for part in PARTS.values() for marker in part.markers or ()]
VARIANTS = {
    "nothing": "",
    **{marker: marker for marker in ALL_MARKERS},
    "everything": "\n".join(ALL_MARKERS),
}


def module_name(path):
    return ".".join(PurePosixPath(path).with_suffix("").parts).removesuffix(".__init__")


def folders_of(files):
    return {path.split("/")[1] for path in files if path.count("/") > 1}


@cache
def imports_in(text):
    return [n for n in ast.walk(ast.parse(text)) if isinstance(n, ast.Import | ast.ImportFrom)]


@pytest.mark.parametrize(
    ("variant", "backend"),
    [*((variant, None) for variant in VARIANTS), *(("everything", name) for name in BACKENDS)],
)
def test_every_import_of_a_vendored_runtime_resolves(variant, backend):
    """The table of parts names exactly the other parts and libraries that their code imports."""
    runtime = vendor_runtime([VARIANTS[variant]], backend=backend)
    sources = {path: text for path, text in runtime.files.items() if path.endswith(".py")}
    modules = set(map(module_name, sources))
    libraries = set()
    for path, text in sources.items():
        for node in imports_in(text):
            if isinstance(node, ast.Import):
                libraries |= {alias.name.partition(".")[0] for alias in node.names}
            elif not node.level:
                libraries.add(node.module.partition(".")[0])
            else:
                package = ".".join(PurePosixPath(path).parent.parts)
                target = resolve_name("." * node.level + (node.module or ""), package)
                assert target in modules, f"{path} imports {target}"
    external = libraries - sys.stdlib_module_names - {"opentelemetry", "requests", "psycopg"}
    external = {"httpx" if library == "httpcore" else library for library in external}  # its base
    assert {REQUIREMENTS[library] for library in external} == set(runtime.requirements)
    is_shared = any(marker in VARIANTS[variant] for marker in ("ScaleSpec", "soma_shareable"))
    has_postgres = is_shared and backend in (None, "postgres")
    assert runtime.has_postgres == ("psycopg" in libraries) == has_postgres


def test_each_part_has_an_entry_point_and_an_error_for_its_absence():
    assert (
        PARTS.keys()
        == parts.MISSING.keys()
        == {p.parent.name for p in RUNTIME.glob("*/entry.py")} - TOOLS
    )
    assert all(parts.load(name).__name__ == f"somart.{name}.entry" for name in PARTS)


def test_only_the_core_and_the_public_api_have_no_entry_point():
    packages = {path.parent for path in RUNTIME.glob("*/__init__.py")}
    assert {path.name for path in packages if not (path / "entry.py").exists()} == {"asgi", "core"}


def test_a_program_that_uses_everything_lacks_only_the_toolchain():
    whole = folders_of(vendor_runtime([""], whole=True).files)
    assert whole == {path.parent.name for path in RUNTIME.glob("*/__init__.py")} - TOOLS
    assert folders_of(vendor_runtime([VARIANTS["everything"]]).files) == whole - {"data_commands"}
    smallest = folders_of(vendor_runtime([""]).files)
    assert smallest == {"asgi", "core", "operator_commands", "standalone"}


@pytest.mark.parametrize("backend", [None, *BACKENDS])
def test_directories_are_copied_whole_and_unchanged(backend):
    """So no language feature is omitted, as all are in the core."""
    files = vendor_runtime(["ScaleSpec"], backend=backend).files
    originals = {
        f"_somart/{path.relative_to(RUNTIME).as_posix()}": path.read_text("utf-8")
        for folder in {"core", *folders_of(files)}
        for path in (*RUNTIME.glob("*.py"), *(RUNTIME / folder).rglob("*"))
        if path.is_file() and path.suffix != ".pyc"
    }
    assert files == originals


@pytest.mark.parametrize(
    "part", [part for part in PARTS.values() if part.markers and part.backends == BACKENDS]
)
def test_a_builtin_is_optional_only_if_that_saves_a_dependency(part):
    assert set(vendor_runtime(part.markers).requirements) > set(vendor_runtime([""]).requirements)


def test_trio_needs_no_upper_bound_because_only_the_simulator_uses_its_private_state():
    users = [path for path in RUNTIME.rglob("*.py") if "trio._" in path.read_text("utf-8")]
    assert {path.parent.name for path in users} == {"sim"}
    assert "<" not in REQUIREMENTS["trio"]


NOTES = """cell type Note { FIELD }
cell Notes {
    memory { notes: Map<String, Note> [persistent] }
    on put(id: String, note: Note) [POST "/notes/{id}", public] { notes.set(id, note) }
}
"""


@pytest.mark.parametrize(
    ("field", "constraint", "allowed", "forbidden"),
    [
        ("code: String", '[pattern("^[a-z]+$")]', "abc", "A B"),
        ("code: Int", "[ge(1)]", 1, 0),
    ],
)
def test_a_package_obeys_constraints_that_only_a_newer_version_has(
    soma, cell, tmp_path, database_url, field, constraint, allowed, forbidden
):
    cell('[package]\nname = "app"\n', "soma.toml")
    with ExitStack() as stack:

        def start(version, declaration):
            source = cell(NOTES.replace("FIELD", declaration))
            assert soma("build", source, "-o", version, "--backend", "postgres").code == 0
            command = [*python_module("app"), "--database", database_url]
            server = Server(command, tmp_path / version, tmp_path / f"{version}-data")
            stack.callback(server.stop)
            wait_until(lambda: httpx.get(f"{server.url}/__soma/ready").is_success, "readiness")
            return server

        old = start("old", field)
        new = start("new", f"{field} {constraint}")
        address = new.url.removeprefix("http://")
        completed = soma("cluster", "complete", address, "--force", "--database", database_url)
        assert completed.code == 0, completed.err
        assert httpx.post(f"{old.url}/notes/a", json={"code": allowed}).status_code == 200
        assert httpx.post(f"{old.url}/notes/b", json={"code": forbidden}).status_code == 503


@pytest.fixture
def dist(soma, cell, tmp_path):
    assert soma("build", cell(COUNTER), "-o", "dist").code == 0
    return tmp_path / "dist"


def run_package(dist, *args):
    share_bytecode(dist)
    command = [*python_module("app"), "-p", "0", *args]
    return subprocess.run(command, cwd=dist, capture_output=True, text=True, timeout=60)


def test_pip_installs_every_vendored_file(dist):
    """Without its assets, an installed package cannot serve the dashboard."""
    settings = tomllib.loads((dist / "pyproject.toml").read_text())["tool"]["hatch"]["build"]
    named = [dist / name for name in settings["only-include"]]
    listed = {path for one in named for path in (one, *one.rglob("*")) if path.is_file()}
    assert listed == {path for path in (dist / "app").rglob("*") if path.is_file()}


def test_minimal_runtime_supports_admin_commands(dist, soma, tmp_path):
    server = Server([*python_module("app"), "--dashboard-behind-proxy"], dist, tmp_path / "data")
    try:
        assert server.call("/bump", {"key": "a"}) == {"result": 1}
        assert server.call("/__soma/cluster")["members"][0]["status"] == "alive"
        for route in ("/__soma/", "/__soma/state", "/__soma/metrics", "/openapi.json", "/docs"):
            with urllib.request.urlopen(server.url + route, timeout=30) as response:
                assert response.status == 200
        bus = server.bus
        assert soma("calls", "list", bus).code == 0
        assert "soma build --eval" in soma("eval", bus, "1").err
        assert soma("backup", bus, "-o", "backup.json").code == 0
    finally:
        assert server.stop() == 0
    assert soma("restore", "backup.json", "--data", "restored").code == 0
    server = Server(python_module("app"), dist, tmp_path / "restored")
    try:
        assert server.call("/bump", {"key": "a"}) == {"result": 2}
    finally:
        server.stop()


def test_a_package_migrates_older_data(dist, soma, cell, tmp_path):
    def bump():
        server = Server(python_module("app"), dist, tmp_path / "data")
        try:
            return server.call("/bump", {"key": "a"})["result"]
        finally:
            assert server.stop() == 0

    assert bump() == 1
    migration = "migrate 1 { convert counts(n: Int) { n * 10 } }\n    on bump"
    assert soma("build", cell(COUNTER.replace("on bump", migration)), "-o", "dist").code == 0
    assert bump() == 11


def test_the_smallest_runtime_explains_why_it_cannot_open_cluster_data(dist, tmp_path):
    (tmp_path / "data").mkdir()
    (tmp_path / "data" / "node.id").write_text("a\n")
    done = run_package(dist, "--data", str(tmp_path / "data"))
    assert done.returncode == 1
    assert (
        "error: this package cannot run in a cluster or open a cluster node's data" in done.stderr
    )
    assert [path.name for path in (tmp_path / "data").iterdir()] == ["node.id"]


def test_the_smallest_runtime_explains_why_it_cannot_join(dist, tmp_path):
    done = run_package(dist, "--data", str(tmp_path / "data"), "--join", "127.0.0.1:1")
    assert done.returncode == 1
    assert "this program cannot join a cluster: no cell has a `scale` section" in done.stderr

"""`soma build --backend` vendors one backend, which runs, and rejects the others."""

import subprocess
import sys

import pytest

from somac.codegen.runtime_vendoring import vendor_runtime
from tests.support.commands import python_module
from tests.support.nodes import Server
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow

COUNTER = """cell Counter {
    face { signal bump(key: String) }
    memory { counts: Map<String, Int> [persistent] }
    SCALE
    on bump(key: String) {
        counts.set(key, (counts.get(key) ?? 0) + 1)
        counts.get(key)
    }
}
"""
CLUSTER = {"cluster/raft", "cluster/replication", "cluster/strong"}
POSTGRES = {"postgres/store", "postgres/sharded"}
UNUSED_URL = "postgresql://127.0.0.1:1/unused"


@pytest.fixture
def build(soma, cell):
    def run(backend, replicas, *options):
        scale = f"scale {{ replicas: {replicas}, consistency: strong }}" if replicas else ""
        return soma("build", cell(COUNTER.replace("SCALE", scale)), "--backend", backend, *options)

    return run


def failure(folder, *arguments, code=1):
    command = [sys.executable, *arguments]
    done = subprocess.run(command, cwd=folder / "dist", capture_output=True, text=True, timeout=60)
    assert done.returncode == code
    return done.stderr


def start(folder, *options, data="data"):
    return Server([*python_module("app"), *options], folder / "dist", folder / data)


@pytest.mark.parametrize("whole", [False, True])
@pytest.mark.parametrize(
    ("backend", "expected"), [("single", set()), ("cluster", CLUSTER), ("postgres", POSTGRES)]
)
def test_vendors_the_selected_backend_only(backend, expected, whole):
    files = vendor_runtime(["ScaleSpec(shard=1)"], whole, backend).files

    def lines(package):
        return sum(text.count("\n") for path, text in files.items() if f"/{package}/" in path)

    assert {package for package in CLUSTER | POSTGRES if lines(package) > 500} == expected


def test_single_serves_and_evaluates_but_rejects_other_backends(build, soma, tmp_path):
    assert build("single", 1, "--eval").code == 0
    assert not list((tmp_path / "dist").rglob("raft/core.py"))
    server = start(tmp_path)
    try:
        assert server.call("/bump", {"key": "a"}) == {"result": 1}
        assert soma("eval", server.bus, 'counts.get("a")').out == "1\n"
    finally:
        assert server.stop() == 0
    node = ("-m", "app", "-p", "0")
    assert "`--backend postgres`" in failure(tmp_path, *node, "--database", UNUSED_URL, code=2)
    assert "`--backend cluster`" in failure(tmp_path, *node, "--join", "127.0.0.1:1")


def test_cluster_replicates_but_rejects_postgres(build, tmp_path):
    assert build("cluster", 2).code == 0
    nodes = [start(tmp_path)]
    try:
        nodes.append(start(tmp_path, "--join", nodes[0].bus, data="second"))
        wait_until(
            lambda: all(isinstance(n.call("/bump", {"key": "x"}), dict) for n in nodes), "a quorum"
        )
        assert [node.call("/bump", {"key": "a"})["result"] for node in nodes] == [1, 2]
    finally:
        for node in nodes:
            node.kill()
    error = failure(tmp_path, "-m", "app", "-p", "0", "--database", UNUSED_URL, code=2)
    assert "error: this package cannot use PostgreSQL" in error


@pytest.mark.parametrize("replicas", [2, 0])
def test_postgres_serves_and_requires_a_database(
    build, soma, cell, tmp_path, database_url, replicas
):
    assert build("postgres", replicas).code == 0
    for workers in (1, 2):
        server = start(tmp_path, "--database", database_url, "--workers", str(workers))
        try:
            assert server.call("/bump", {"key": "a"}) == {"result": workers}
            assert soma("top", server.url.removeprefix("http://")).code == 0
        finally:
            assert server.stop() == 0
    assert "needs a database" in failure(tmp_path, "-m", "app", "-p", "0", "--data", "local")
    embedded = "import app, trio; trio.run(app.open_app(data='local').__aenter__)"
    assert "needs a database" in failure(tmp_path, "-c", embedded)
    assert not (tmp_path / "dist" / "local").exists()


def test_postgres_includes_sharding_for_a_program_with_shard(soma, cell, tmp_path, shard_urls):
    scale = "scale { replicas: 2, shard: counts, consistency: strong }"
    assert soma("build", cell(COUNTER.replace("SCALE", scale)), "--backend", "postgres").code == 0
    server = start(tmp_path, *(f"--database={url}" for url in shard_urls))
    try:
        assert [server.call("/bump", {"key": key})["result"] for key in "abca"] == [1, 1, 1, 2]
    finally:
        assert server.stop() == 0


@pytest.mark.parametrize(
    ("arguments", "code", "message"),
    [
        (("single", 3), 1, "several replicas"),
        (("cluster", 0), 1, "no cell has a `scale` section"),
        (("sqlite", 0), 2, "must be one of"),
        (("single", 0, "--runtime", "shared"), 2, "cannot be used with"),
    ],
)
def test_build_rejects_an_unusable_backend(build, tmp_path, arguments, code, message):
    done = build(*arguments)
    assert done.code == code
    assert message in done.err
    assert not (tmp_path / "dist").exists()


@pytest.mark.parametrize(
    ("scale", "options", "backend"),
    [
        ("", (), "single"),
        ("scale { replicas: 3 }", (), "cluster"),
        ("scale { replicas: 3 }", ("--postgres",), "postgres"),
    ],
)
def test_deploy_selects_the_backend(soma, cell, tmp_path, scale, options, backend):
    assert soma("deploy", "compose", cell(COUNTER.replace("SCALE", scale)), *options).code == 0
    for name in ("Dockerfile", "compose.yaml"):
        assert f"soma build app.cell --backend {backend} " in (tmp_path / name).read_text()

"""The rows that Soma 0.8.0 has stored for slots without `persistent` are all there."""

import shutil
import subprocess
import tarfile

import pytest

from somac.cli import run_command
from tests.released.unmarked_slots.recorder import (
    ARCHIVE,
    EVENTUAL,
    ITEMS,
    PROGRAM,
    SETTINGS,
    STRONG,
    buy,
    expect_rows,
)
from tests.support.clusters import Cluster, build

pytestmark = pytest.mark.slow


@pytest.fixture
def data(tmp_path):
    with tarfile.open(ARCHIVE) as archive:
        archive.extractall(tmp_path / "recorded")
    return tmp_path / "recorded"


@pytest.fixture(scope="module")
def packages(tmp_path_factory):
    return {
        scale: build(scale + PROGRAM, tmp_path_factory.mktemp("package"), SETTINGS)
        for scale in ("", STRONG, EVENTUAL)
    }


def start(nodes):
    """Start members whose addresses have all changed."""
    for node in nodes:
        node.start(*([] if node is nodes[0] else ["--join", nodes[0].bus]))
    for node in nodes:
        node.wait_ready()


def recorded_nodes(cluster, folder):
    for directory in sorted(folder.glob("n?")):
        shutil.copytree(directory, cluster.add().data)
    return cluster.nodes


@pytest.mark.parametrize("name", ["strong-1", "strong-3"])
def test_a_strong_cluster_has_its_rows(name, data, packages, tmp_path):
    with Cluster(packages[STRONG], tmp_path) as cluster:
        start(nodes := recorded_nodes(cluster, data / name))
        buy(nodes[0], "water")
        for node in nodes:
            expect_rows(node, *ITEMS, "water")


def test_a_lone_member_that_loses_its_scale_repeats_no_id(data, packages, tmp_path):
    with Cluster(packages[""], tmp_path) as cluster:
        start(nodes := recorded_nodes(cluster, data / "strong-1"))
        buy(nodes[0], "water")
        expect_rows(nodes[0], *ITEMS, "water")


def test_an_eventual_cluster_opens_and_stores_its_rows_from_now_on(data, packages, tmp_path):
    with Cluster(packages[EVENTUAL], tmp_path) as cluster:
        start(nodes := recorded_nodes(cluster, data / "eventual-3"))
        buy(nodes[0], "water")
        for node in nodes:
            node.kill()
        start(nodes)
        for node in nodes:
            expect_rows(node, "water")


@pytest.mark.parametrize(
    ("name", "scale"), [("strong-1", ""), ("strong-1", STRONG), ("strong-3", ""), ("database", "")]
)
def test_a_backup_is_restored_onto_one_node(name, scale, data, packages, tmp_path):
    with Cluster(packages[scale], tmp_path) as cluster:
        node = cluster.add()
        assert run_command(["restore", str(data / name / "backup"), "--data", str(node.data)]) == 0
        start([node])
        buy(node, "water")
        node.kill()
        start([node])
        expect_rows(node, *ITEMS, "water")


def test_a_database_has_its_rows(data, packages, postgres_server, database_url, tmp_path):
    psql = [postgres_server.programs / "psql", "-X", "-v", "ON_ERROR_STOP=1"]
    subprocess.run([*psql, "-f", data / "database" / "dump.sql", database_url], check=True)
    with Cluster(packages[""], tmp_path) as cluster:
        node = cluster.grow("--database", database_url)
        buy(node, "water")
        expect_rows(node, *ITEMS, "water")


def test_the_schema_file_is_up_to_date(data, monkeypatch, capsys):
    project = data / "database"
    (project / "nodes.cell").write_text(PROGRAM)
    (project / "soma.toml").write_text(SETTINGS)
    monkeypatch.chdir(project)
    assert run_command(["migrate", "--check"]) == 0
    assert "no migration is missing" in capsys.readouterr().out

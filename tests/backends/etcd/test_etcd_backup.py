"""A backup of a node does not contain what etcd stores, and says so."""

import pytest

from somac.cli import run_command
from tests.backends.etcd.etcd_members import needs_etcd
from tests.support.clusters import PACKAGE, Cluster, build

SOURCE = """cell A {
    memory { m: Map<String, Int> [persistent] }
    scale { replicas: 3, consistency: strong }
    on put() { m.set("k", 1) }
}"""


@pytest.mark.slow
@needs_etcd
def test_a_backup_warns_that_it_lacks_strong_memory(member, tmp_path, capfd):
    cluster_section = f'[cluster]\nengine = "etcd"\nendpoints = ["{member.endpoints[0]}"]\n'
    package = build(
        SOURCE,
        tmp_path / "build",
        f'[package]\nname = "{PACKAGE}"\n{cluster_section}',
        edition=None,
    )
    with Cluster(package, tmp_path / "nodes") as cluster:
        address = f"127.0.0.1:{cluster.grow().port}"
        assert run_command(["backup", address, "-o", str(tmp_path / "backup")]) == 0
    assert "lacks all strong memory" in capfd.readouterr().err

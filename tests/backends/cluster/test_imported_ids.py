"""The ids of a `strong` cell continue above imported ones, on one node and on three."""

import pytest

from somac.cli import run_command
from tests.support.clusters import Cluster, build

pytestmark = pytest.mark.slow

SOURCE = """cell Shop {
    memory { notes: Map<Int, String> [persistent] }
    scale { replicas: 3, consistency: strong, tolerance: 1 }
    on add() [POST "/add"] { let id = next_id()  notes.set(id, "")  id }
}"""


@pytest.mark.parametrize("size", [1, 3])
def test_ids_continue_above_the_imported_ones(tmp_path, size):
    package = build(SOURCE, tmp_path / "shop")
    (tmp_path / "notes.csv").write_text("id,value\n7,hello\n")
    (tmp_path / "shop" / "nodes.cell").rename(tmp_path / "shop" / "main.cell")
    assert run_command(["import", str(tmp_path / "shop"), str(tmp_path / "notes.csv")]) == 0
    with Cluster(package, tmp_path) as cluster:
        (tmp_path / "n1").mkdir()
        (tmp_path / "shop" / ".soma_data").rename(tmp_path / "n1" / "data")
        nodes = cluster.of(size)
        if size > 1:
            cluster.all_vote()
        ids = [node.request("POST", "/add", {}).body["result"] for node in nodes]
        assert ids == sorted(set(ids))
        assert ids[0] == 8 or (size > 1 and ids[0] > 8)

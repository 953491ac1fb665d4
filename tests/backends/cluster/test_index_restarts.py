"""A cluster node that is killed comes back with the indexes that it had, and they equal scans."""

import sqlite3
from contextlib import closing
from shutil import copytree

import pytest

from tests.backends.cluster.people_program import post
from tests.support.clusters import Cluster, build
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow

PROGRAM = """
cell type Order { id: Int, cents: Int }
cell Shop {
    memory { orders: Map<Int, Order> }
    scale { replicas: 2, consistency: CONSISTENCY }
    on fill(first: Int, count: Int, salt: Int) {
        for id in range(first, first + count) { orders.set(id, { id, cents: (id + salt) % 97 }) }
    }
    on delete(id: Int) { orders.delete(id) }
    on by_index() { orders.values |> sort_by("cents") |> take(5000) |> map(o => [o.cents, o.id]) }
}"""
ROWS = 1200


def has_snapshot(node, copy):
    copytree(node.data, copy, dirs_exist_ok=True)  # the node has locked its own files
    sql = "SELECT 1 FROM soma_indexes WHERE definition LIKE '.cents%' AND next_key <> ''"
    try:
        with closing(sqlite3.connect(copy / "soma.db")) as file:
            return bool(file.execute(sql).fetchall())
    except sqlite3.Error:
        return False


@pytest.mark.parametrize("consistency", ["strong", "eventual"])
def test_a_killed_node_starts_from_its_snapshots(consistency, tmp_path):
    cents = {}

    def fill(node, first, count, salt):
        assert post(node, "fill", first=first, count=count, salt=salt).status == 200
        cents.update({id: (id + salt) % 97 for id in range(first, first + count)})

    def has_all_rows(node):
        response = post(node, "by_index")
        rows = response.body if response.status == 200 else []
        expected = sorted([amount, id] for id, amount in cents.items())
        return sorted(rows) == expected and rows == sorted(rows, key=lambda row: row[0])

    package = build(PROGRAM.replace("CONSISTENCY", consistency), tmp_path / "app")
    with Cluster(package, tmp_path) as cluster:
        first, second = cluster.of(2)
        fill(first, 0, ROWS, 0)
        wait_until(lambda: has_snapshot(second, tmp_path / "copy"), "the index is saved")
        fill(second, ROWS - 20, 40, 5)
        assert post(first, "delete", id=7).status == 200
        del cents[7]
        wait_until(lambda: has_all_rows(second), "the writes have arrived")
        second.kill()
        second.start()
        second.wait_ready()
        fill(first, 10, 10, 9)
        wait_until(lambda: has_all_rows(second), "the node has caught up")
        assert "building indexes" not in second.log

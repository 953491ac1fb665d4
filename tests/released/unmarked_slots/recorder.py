"""A program whose slots do not say `persistent`, and whose data `data.tar.xz` holds.

With `SOMA=/path/to/soma` of release 0.8.0, `python -m tests.released.unmarked_slots.recorder`
records that archive again; `PYTHONPATH` must not lead that command to this checkout. That release
stored such slots under Raft and on PostgreSQL. Under `eventual` it held them in RAM, so only the
rest of that cluster's data is recorded.
"""

import os
import re
import shutil
import subprocess
from pathlib import Path
from tempfile import TemporaryDirectory

from tests.support.clusters import MANIFEST, Cluster
from tests.support.postgres import PostgresServer
from tests.support.waiting import wait_until

ARCHIVE = Path(__file__).with_name("data.tar.xz")
SETTINGS = MANIFEST.replace("[package]", '[package]\nedition = "2028"\nentry = "nodes.cell"')
STRONG = "scale { replicas: 3, consistency: strong }"
EVENTUAL = "scale { replicas: 3, consistency: eventual }"
PROGRAM = """
cell type Order { item: String }
cell Shop {
    memory {
        orders: Map<Int, Order>
        recent: Map<String, Int> [ttl(36500d)]
        journal: List<String>
    }
    state order { initial: new  new -> paid }
    on buy(item: String) [POST "/buy", public] {
        let id = next_id()
        orders.set(id, { item })
        recent.set(item, 1)
        journal.append(item)
        transition(id, "paid")
    }
    on rows() [GET "/rows", public, scan] {
        return {
            items: sort(orders.values |> map(order => order.item)),
            recent: recent.keys,
            journal: sort(journal.list),
            states: orders.keys |> map(id => get_status(id))
        }
    }
}
"""
ITEMS = ("coffee", "tea")


def buy(node, *items):
    for item in items:
        response = node.request("POST", "/buy", {"item": item})
        assert response.status == 200, response


def expect_rows(node, *items):
    """Wait until a node has exactly the rows of some purchases, which are in sorted order."""
    rows = {key: [*items] for key in ("items", "recent", "journal")}
    rows["states"] = ["paid"] * len(items)
    wait_until(lambda: node.request("GET", "/rows").body == rows, f"{node.name} has {items}")


def build(soma, scale, project):
    """Build the program with the command `soma`, and return the package's folder."""
    project.mkdir()
    (project / "nodes.cell").write_text(scale + PROGRAM)
    (project / "soma.toml").write_text(SETTINGS)
    subprocess.run([soma, "build", "nodes.cell", "-o", "dist"], cwd=project, check=True)
    return project / "dist"


def _record_cluster(soma, package, size, target):
    with Cluster(package, package.parent / target.name) as cluster:
        nodes = cluster.of(size)
        if target.name.startswith("strong"):
            cluster.all_vote()
        buy(nodes[-1], *ITEMS)
        for node in nodes:
            expect_rows(node, *ITEMS)
        target.mkdir(parents=True)
        subprocess.run([soma, "backup", nodes[0].address, "-o", target / "backup"], check=True)
    for node in nodes:
        shutil.copytree(node.data, target / node.name)


def _record_database(soma, package, target):
    with PostgresServer() as server, Cluster(package, package.parent / "nodes") as cluster:
        url = server.create_database()
        buy(cluster.grow("--database", url), *ITEMS)
        target.mkdir(parents=True)
        subprocess.run([soma, "backup", "--database", url, "-o", target / "backup"], check=True)
        cluster.nodes[0].stop()
        dump = subprocess.check_output([server.programs / "pg_dump", "--no-owner", url], text=True)
    (target / "dump.sql").write_text(re.sub(r"(?m)^\\(un)?restrict .*\n", "", dump))
    subprocess.run([soma, "migrate", "--write"], cwd=package.parent, check=True)
    shutil.copy(package.parent / "nodes.schema.toml", target)


def record(soma):
    """Store the rows on each backend with the command `soma`, and replace the archive."""
    with TemporaryDirectory() as scratch:
        data = Path(scratch, "data")
        strong = build(soma, STRONG, Path(scratch, "strong"))
        _record_cluster(soma, strong, 1, data / "strong-1")
        _record_cluster(soma, strong, 3, data / "strong-3")
        eventual = build(soma, EVENTUAL, Path(scratch, "eventual"))
        _record_cluster(soma, eventual, 3, data / "eventual-3")
        _record_database(soma, build(soma, "", Path(scratch, "plain")), data / "database")
        owner = ["--owner=0", "--group=0", "--numeric-owner", "--sort=name"]
        subprocess.run(["tar", *owner, "-cJf", ARCHIVE, "-C", data, "."], check=True)


if __name__ == "__main__":
    record(os.environ["SOMA"])

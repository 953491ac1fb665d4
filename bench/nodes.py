"""What the product starter costs on 1, 2, 4 and 8 nodes of one database, and on three shards.

Each node gets the same number of requests a second, for 16 organisations with notes of 2 KB. The
mix has 40% reads, 40% lists, 10% creates and 10% edits. Times are CPU milliseconds per request, of
all nodes and of the database, including their polls. Requires Linux. A failed request ends the run.
"""

import argparse
import json
import random
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path

import psycopg

sys.path.append(str(Path(__file__).resolve().parents[1]))

from request_costs import cpu_seconds, print_row, running_rig, wait_for

from bench.grown.dataset import NOTE_BYTES, Dataset, Sampler
from bench.grown.generator import write_base
from bench.search.notes import log_in

ORGANISATIONS = 16
NOTES = 320
BURST = 50
KEYED_BY_ORGANISATION = {
    "Map<Int, Note>": "Map<(Int, Int), Note>",
    "{ note.id == id }": "{ id == (note.org, note.id) }",
    "notes.set(note.id,": "notes.set((org, note.id),",
    "notes.set(id,": "notes.set((org, id),",
    "notes[id]": "notes[(org, id)]",
    "notes.delete(id)": "notes.delete((org, id))",
    "_note(id: Int": "_note(org: Int, id: Int",
    "show_note(id)": "show_note(org, id)",
    '"/notes/{id}"': '"/orgs/{org}/notes/{id}"',
}
SHARDED = {"replicas: 3,": "replicas: 3, shard: notes, orgs, members,"}
BACKGROUND = """
cell Background [prefix: "/api", user] {
    memory { results: Map<Int, Bool> [persistent] }
    on enqueue(id: Int, count: Int) [POST "/jobs/{id}"] {
        for number in range(0, count) { later work(id + number) }
    }
    on work(id: Int) { results.set(id, true) }
    on limited(key: Int) [GET "/limited/{key}", rate_limit(1000, "1min", key)] {
        results.has(key)
    }
}
"""
WAITING_JOBS = """select from soma.rows r join soma.tables t on t.id = table_id
    where name = 'Background.#outbox' and substr(key, 1, 2) <> '__' limit 1"""


class Traffic:
    """The requests of one user, who owns all organisations."""

    def __init__(self, node):
        self._cookie = log_in(node)
        self._sampler = Sampler(1)
        self._lists = []
        for _ in range(ORGANISATIONS):
            org = node.call("/api/orgs", {"name": "team"}, self._cookie)["id"]
            self._lists.append(f"/api/orgs/{org}/notes")
        self._notes = []
        for _ in range(NOTES):
            self.create(node)

    def create(self, node):
        path = random.choice(self._lists)
        note = {"title": self._sampler.phrase(2, 6), "body": self._sampler.prose(NOTE_BYTES)}
        self._notes.append(f"{path}/{node.call(path, note, self._cookie)['id']}")

    def mix(self, node, number):
        if number % 10 == 0:
            self.create(node)
        elif number % 10 == 5:
            change = {"title": self._sampler.phrase(2, 6)}
            node.call(random.choice(self._notes), change, self._cookie, "PATCH")
        else:
            node.call(random.choice(self._lists if number % 2 else self._notes), None, self._cookie)

    def job(self, node, _number):
        node.call(f"/api/jobs/{random.getrandbits(50)}", {"count": 1}, self._cookie)

    def burst(self, node, number):
        """Enqueue as many jobs as `job` does, but fifty at a time."""
        if number % BURST == 0:
            node.call(f"/api/jobs/{random.getrandbits(50)}", {"count": BURST}, self._cookie)

    def limited(self, node, _number):
        node.call(f"/api/limited/{random.randrange(1000)}", None, self._cookie)


class Cluster:
    """Some nodes of a new project, on new databases."""

    def __init__(self, rig, shards):
        self._rig = rig
        self._urls = [rig.database(f"shard_{shards}_{number}") for number in range(shards)]
        self._program = write_project(rig, f"product{shards}", SHARDED if shards > 1 else {})
        self._session_seconds = {}
        self.nodes = []
        self.grow(1)
        account = next(row for slot, row in Dataset(1, 0.01).rows() if slot == "accounts")
        columns = f"{','.join(account)}\n{','.join(map(json.dumps, account.values()))}\n"
        (rig.folder / "accounts.csv").write_text(columns)
        address = f"127.0.0.1:{self.nodes[0].server.port}"
        rig.soma("import", address, "accounts.csv", "--database", self._urls[0])
        self.traffic = Traffic(self.nodes[0])

    def grow(self, count):
        while len(self.nodes) < count:
            self.nodes.append(self._rig.serve(self._program, " ".join(self._urls)))

    def sessions(self):
        query = "select pid from pg_stat_activity where datname <> 'postgres'"
        return [pid for (pid,) in self._rig.admin.execute(query)]

    def _counters(self):
        for pid in self.sessions():
            with suppress(OSError):  # an idle session has just been closed
                self._session_seconds[pid] = cpu_seconds(pid)
        of_nodes = sum(cpu_seconds(node.server.pid) for node in self.nodes)
        return of_nodes, sum(self._session_seconds.values())

    def _send(self, request, rate, count):
        def client(node):
            began = time.monotonic() + random.random() / rate
            first = random.randrange(10)
            for number in range(count):
                time.sleep(max(0, began + number / rate - time.monotonic()))
                request(node, first + number)

        with ThreadPoolExecutor(len(self.nodes)) as clients:
            list(clients.map(client, self.nodes))
        with psycopg.connect(self._urls[0], autocommit=True) as link:
            wait_for(lambda: not link.execute(WAITING_JOBS).rowcount, "the jobs")

    def cost(self, request, options):
        """Return the milliseconds of one request in the nodes and in the database."""
        self._send(request, options.rate, options.requests // 2)
        before = self._counters()
        self._send(request, options.rate, options.requests)
        total = options.requests * len(self.nodes)
        return [1000 * (b - a) / total for a, b in zip(before, self._counters(), strict=True)]


def write_project(rig, name, edits):
    write_base(rig.folder / name)
    program = rig.folder / name / "main.cell"
    source = program.read_text()
    for old, new in (KEYED_BY_ORGANISATION | edits).items():
        if old not in source:
            sys.exit(f"the starter no longer contains {old}")
        source = source.replace(old, new)
    program.write_text(source + BACKGROUND)
    return program


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--nodes", type=int, nargs="+", default=[1, 2, 4, 8])
    parser.add_argument("--shards", type=int, nargs="+", default=[1, 3])
    parser.add_argument("--loads", nargs="+", default=["mix", "job", "burst", "limited"])
    parser.add_argument("--rate", type=int, default=20, help="requests a second on each node")
    parser.add_argument("--requests", type=int, default=200, help="measured requests on each node")
    parser.add_argument("--port", type=int, default=8700)
    options = parser.parse_args()
    print_row("Nodes", "Databases", *options.loads, "Connections", header=True)
    baseline = {}
    with running_rig(options.port) as rig:
        for shards in options.shards:
            cluster = Cluster(rig, shards)
            counts = options.nodes if shards == 1 else [1]
            for count in counts:
                cluster.grow(count)
                cells = []
                for load in options.loads:
                    nodes, database = cluster.cost(getattr(cluster.traffic, load), options)
                    ratio = (nodes + database) / baseline.setdefault(load, nodes + database)
                    cells.append(f"{nodes:.1f} + {database:.1f} ({ratio:.2f}x)")
                print_row(count, shards, *cells, len(cluster.sessions()))
            for node in cluster.nodes:
                node.server.stop()


if __name__ == "__main__":
    main()

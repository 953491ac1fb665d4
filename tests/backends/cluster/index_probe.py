"""An indexed slot that a fault campaign adds to its program, to compare queries with scans."""

from contextlib import suppress
from dataclasses import replace

from somac.cli import run_command
from tests.backends.cluster.strong_faults import killed
from tests.support.clusters import Cluster
from tests.support.waiting import wait_until

SMALL_CACHE = ("--cache", "1MiB")
"""The options with which the slot and its indexes are on disk."""
ROWS = 6_000

_SECTIONS = """
    memory { probes: Map<String, Map> [persistent] }

    on fill_probes(start: Int) {
        for n in range(start, start + 500) { probes.set("p{n}", { n: n, bin: n % 100 }) }
    }

    on move_probe(n: Int) { probes.set("p{n}", { n: n, bin: (n + 1) % 100 }) }

    on _probes_in(bin: Int) { probes.values |> filter(p => p.bin == bin) |> map(p => p.n) }

    on audit_probes() {
        let scanned = probes.values |> map(p => [p.n, p.bin])
        { scanned: scanned, indexed: range(0, 100) |> map(bin => _probes_in(bin)) }
    }
"""


def with_probes(source):
    """Add the slot and its handlers to the last cell of a program."""
    head, brace, tail = source.rpartition("}")
    return head + _SECTIONS + brace + tail


def fill_probes(call):
    """Write the rows. `call` takes a path, and returns the JSON of a successful response."""
    for start in range(0, ROWS, 500):
        call(f"/fill_probes/{start}")


def probe_mismatches(call, rng):
    """Change a row, then describe each indexed query whose result differs from that of a scan."""
    call(f"/move_probe/{rng.randrange(ROWS)}")
    audit = call("/audit_probes")
    assert len(audit["scanned"]) == ROWS, "rows are lost"
    return [
        f"index differs from scan: {len(indexed)} rows instead of {len(scanned)} in bin {number}"
        for number, indexed in enumerate(audit["indexed"])
        if indexed != (scanned := [n for n, at in audit["scanned"] if at == number])
    ]


def patient_caller(node):
    """Return a `call` for a cluster node, which retries while the node recovers from a fault."""

    def call(path):
        responses = []

        def succeeded():
            with suppress(OSError):
                responses.append(replace(node, patience=60).request("POST", path))
            return responses and responses[-1].status == 200

        wait_until(succeeded, f"{node.name} serves {path}")
        return responses[-1].body

    return call


def cluster_mismatches(nodes, rng):
    """Return the `probe_mismatches` of every node."""
    return [
        f"{node.name}: {one}"
        for node in nodes
        for one in probe_mismatches(patient_caller(node), rng)
    ]


def restore_backup(address, folder, data, secret=None):
    """Back up the node at `address` into `folder`, and restore it to the directory `data`."""
    backup, options = str(folder / "backup"), ["--secret-file", str(secret)] if secret else []
    assert run_command(["backup", address, "-o", backup, *options]) == 0
    assert run_command(["restore", backup, "--data", str(data)]) == 0


def restored_cluster_mismatches(nodes, folder, rng, secret=None):
    """Restore a backup into as many new nodes, and compare on each, also after killing them all.

    The old nodes are killed. Every second new node has its tables on disk.
    """
    source = rng.choice(nodes)
    with Cluster(source.package, folder / "restored") as cluster:
        for number in range(len(nodes)):
            cluster.add(name=f"restored{number + 1}", options=() if number % 2 else SMALL_CACHE)
        first = cluster.nodes[0]
        restore_backup(source.address, folder, first.data, secret)
        for node in nodes:
            node.kill()
        for node in cluster.nodes:
            node.start(*(() if node is first else ("--join", first.bus)))
            node.wait_ready()
        found = cluster_mismatches(cluster.nodes, rng)
        with killed(*cluster.nodes):
            pass
        return found + cluster_mismatches(cluster.nodes, rng)

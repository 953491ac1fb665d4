"""Payments under faults and a rolling upgrade: `payment_campaign.py [ORDERS] [SEED] [SETUP …]`.

The provider is slow, loses three responses in ten, and counts charges by idempotency key. Nodes are
killed and suspended throughout, and halfway they are upgraded one by one to a version that adds a
callback and an optional parameter. Exits with 1 unless, in each of the SETUPS:

* every order ends as paid or declined, no job is left, and each accepted order is charged once;
* each job reports its outcome once (under `eventual`: at least once), also to the added callback;
* indexed queries return the same rows as a scan on every node, also after a restore;
* no node sends more than 60 % of the requests of a cluster;
* the provider never has two requests of one customer at a time.

The last two do not apply under `eventual`, where one node on each side of a partition runs the jobs
that have limits.
"""

import json
import random
import shutil
import signal
import sys
import tempfile
import threading
import time
from collections import Counter, defaultdict
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, redirect_stdout
from io import StringIO
from itertools import pairwise
from pathlib import Path

from somac.cli import run_command
from tests.backends.cluster.index_probe import (
    SMALL_CACHE,
    cluster_mismatches,
    fill_probes,
    patient_caller,
    restored_cluster_mismatches,
    with_probes,
)
from tests.backends.postgres.database_faults import mismatches_after_restore
from tests.compiler.cli.provider import Provider, provider
from tests.support.clusters import Cluster, build
from tests.support.postgres import PostgresServer

CLIENTS, CUSTOMERS = 8, 200
BETWEEN_FAULTS = (0.5, 3.0)  # seconds
SUSPENSIONS = (0.5, 2.0, 8.0)  # seconds; the last outlasts the lease of a node's attempts
PACE = 0.5  # seconds between the orders of a client
SECONDS = 300  # for the last orders to end
LOST, SLOW = 0.3, 0.3
MAX_SHARE = 0.6
_PAUSE = threading.Event()  # never set

SETUPS = {
    "single": ("strong", 1),
    "raft": ("strong", 3),
    "postgres": ("strong", 3),
    "eventual": ("eventual", 3),
}

OLD = """
cell Shop {
    memory {
        told: Map<String, Int> [persistent]
        notes: Map<String, String> [persistent]
        receipts: Map<String, Int> [persistent]
    }
    state order { initial: new  new -> paying -> paid  paying -> refused }
    scale { replicas: 3, consistency: CONSISTENCY, tolerance: 1 }
    on pay(id: String, customer: String) {
        transition(id, "paying")
        later charge(id, customer) [by customer, tries forever, pause 100ms..500ms]
        later receipt(id) [tries forever, pause 100ms..500ms]
        { version: 1 }
    }
    on charge(id: String, customer: String) [outside] {
        let sender = { key: call_key(), node: env("NODE") }
        http_request("POST", "URL", { json: { ...sender, id: id, customer: customer } })
    }
    on charge_done(id: String, customer: String, answer: Map) {
        told.set(id, (told.get(id) ?? 0) + 1)
        if get_status(id) == "paying" {
            if answer.body.refused { transition(id, "refused") } else { transition(id, "paid") }
        }
    }
    on receipt(id: String) [outside] { sleep(100) }
    on order(id: String) {
        { is: get_status(id), told: told.get(id) ?? 0, note: notes.get(id),
            receipts: receipts.get(id) ?? 0 }
    }
}
"""
UPGRADE = (
    ("later charge(id, customer)", 'later charge(id, customer, "new")'),
    ('"version", 1', '"version", 2'),
    ("customer: String) [outside]", "customer: String, note: String?) [outside]"),
    ("answer: Map) {", "note: String?, answer: Map) {\n if note != () { notes.set(id, note) }"),
    (
        "    on order(",
        "on receipt_done(id: String, answer: Any) { receipts.set(id, (receipts.get(id) ?? 0) + 1) }"
        "\n on order(",
    ),
)


class Forgetful(Provider):
    """A slow provider that loses three responses in ten, half of them after charging."""

    def __init__(self):
        super().__init__()
        self.rng = random.Random(0)
        self.spans = defaultdict(list)
        """When each customer's requests began and ended, and from which node they came."""

    def handle_error(self, request, client_address):
        """Ignore the truncated requests of killed nodes."""

    def charge(self, order):
        began = time.monotonic()
        _PAUSE.wait(SLOW)
        fate = self.rng.random()
        answer = None if fate < LOST / 2 else super().charge(order)
        self.spans[order["customer"]].append((began, time.monotonic(), order["node"]))
        return None if fate < LOST else answer


def pay(nodes, orders, rng, versions):
    """Submit each order until a node has it, and note which version has accepted it."""
    for order in orders:
        while True:
            try:
                response = rng.choice(nodes).request(
                    "POST", f"/pay/{order}/c{rng.randrange(CUSTOMERS)}"
                )
            except OSError:
                response = None
            _PAUSE.wait(PACE)
            if response is not None and response.status in (200, 409):  # 409: it was a repetition
                versions[order] = response.body["version"] if response.status == 200 else None
                break


class Faults:
    """Kills, suspends and upgrades one node at a time."""

    def __init__(self, nodes, upgraded, rng):
        self.nodes, self.upgraded, self.rng = nodes, upgraded, rng
        self.counts = Counter()
        self.outages = defaultdict(list)
        """The times at which each node was killed or suspended, until it was ready again."""

    def run(self, is_halfway, over):
        old = list(self.nodes)
        while not over.wait(self.rng.uniform(*BETWEEN_FAULTS)):
            fault = self.rng.choice((self.kill, self.suspend))
            if old and is_halfway() and self.rng.random() < 0.5:
                self.upgrade(old.pop())
            else:
                node, began = self.rng.choice(self.nodes), time.monotonic()
                fault(node)
                self.outages[node.name].append((began, time.monotonic()))
        for node in old:
            self.upgrade(node)

    def kill(self, node):
        self.counts["kills"] += 1
        node.kill()
        node.start()
        node.wait_ready()

    def suspend(self, node):
        self.counts["suspensions"] += 1
        node.signal(signal.SIGSTOP)
        _PAUSE.wait(self.rng.choice(SUSPENSIONS))
        node.signal(signal.SIGCONT)
        node.wait_ready()

    def upgrade(self, node):
        self.counts["upgrades"] += 1
        assert node.stop() == 0, node.log
        node.package = self.upgraded
        node.start()
        node.wait_ready()


def start_nodes(stack, setup, package, folder):
    cluster, shared = stack.enter_context(Cluster(package, folder)), {}
    if setup == "postgres":
        shared["SOMA_DATABASE_URL"] = stack.enter_context(PostgresServer()).create_database()
    for number in range(SETUPS[setup][1]):
        node = cluster.add(patience=2, options=SMALL_CACHE)
        node.environment = shared | {"NODE": node.name}
        node.start(*(["--join", cluster.nodes[0].bus] if number and not shared else []))
        node.wait_ready()
    cluster.settle()
    if setup == "raft":
        cluster.all_vote()
    fill_probes(patient_caller(cluster.nodes[0]))
    return cluster.nodes


def jobs_of(node):
    with redirect_stdout(StringIO()) as printed:
        code = run_command(["calls", "list", node.address, "--json"])
    return ["unreachable"] if code else json.loads(printed.getvalue())["calls"]


def violations(setup, bank, found, versions):
    """Yield what is wrong with the outcome of the orders."""
    is_exact, charged = setup != "eventual", Counter(bank.charged.values())
    for order, outcome in found.items():
        is_good, is_new = not order.startswith("broke"), versions[order] == 2
        counts = [outcome["told"], *([outcome["receipts"]] if is_new else [])]
        counts += [charged[order]] if is_good else []
        if (
            outcome["is"] != ("paid" if is_good else "refused")
            or min(counts) < 1
            or (is_exact and max(*counts, outcome["receipts"]) > 1)
            or charged[order] > 1
            or (is_new and outcome["note"] != "new")
        ):
            yield f"{order} of version {versions[order]}: {outcome}, {charged[order]} charges"


def overlaps(bank, faults):
    """Yield the concurrent requests of one customer. A failing node cannot take back its own."""

    def was_failing(began, ended, node):
        return any(first < ended and began < last + SLOW for first, last in faults.outages[node])

    for customer, spans in bank.spans.items():
        for one, other in pairwise(sorted(spans)):
            if other[0] < one[1] and not (was_failing(*one) or was_failing(*other)):
                yield f"{customer} had concurrent requests from {one[2]} and {other[2]}"


def index_mismatches(nodes, folder, rng):
    """Compare indexed queries with scans on the nodes, and on nodes restored from their backup."""
    found = cluster_mismatches(nodes, rng)
    if url := nodes[0].environment.get("SOMA_DATABASE_URL"):
        return found + mismatches_after_restore(nodes[0].package, folder, [url])
    return found + restored_cluster_mismatches(nodes, folder, rng)


def run(setup, orders, seed, folder):
    """Run one campaign, print its figures, and return whether it passed."""
    versions, over = {}, threading.Event()
    with provider(Forgetful) as bank, ExitStack() as stack:
        stack.enter_context(redirect_stdout(StringIO()))  # the cluster prints its logs
        source = with_probes(OLD).replace("CONSISTENCY", SETUPS[setup][0]).replace("URL", bank.url)
        nodes = start_nodes(stack, setup, build(source, folder / "old"), folder)
        for before, after in UPGRADE:
            source = source.replace(before, after)
        faults = Faults(nodes, build(source, folder / "new"), random.Random(seed))
        with ThreadPoolExecutor(CLIENTS + 1) as threads:
            injecting = threads.submit(faults.run, lambda: len(versions) > len(orders) / 3, over)

            def client(number):
                # Under `eventual`, two nodes would each accept an order that is sent to both.
                usable = [nodes[number % len(nodes)]] if setup == "eventual" else nodes
                pay(usable, orders[number::CLIENTS], random.Random(f"{seed} {number}"), versions)

            list(threads.map(client, range(CLIENTS)))
            over.set()
            injecting.result()
        deadline = time.monotonic() + SECONDS
        while (left := [job for n in nodes for job in jobs_of(n)]) and time.monotonic() < deadline:
            _PAUSE.wait(1)
        found = {order: nodes[0].get(f"/order/{order}") for order in orders}
        wrong = index_mismatches(nodes, folder, faults.rng)
    wrong += [*(f"left: {job}" for job in left), *violations(setup, bank, found, versions)]
    wrong += overlaps(bank, faults) if setup != "eventual" else ()
    shares = Counter(request["node"] for request in bank.asked)
    if setup in ("raft", "postgres") and max(shares.values()) > MAX_SHARE * len(bank.asked):
        wrong.append(f"one node has sent more than {MAX_SHARE:.0%} of the requests")
    by_node = ", ".join(f"{name} {shares[name] / len(bank.asked):.0%}" for name in sorted(shares))
    print(
        f"{setup}: {dict(Counter(outcome['is'] for outcome in found.values()))},"
        f" {len(bank.charged)} charged in {len(bank.asked)} requests ({by_node}),"
        f" {dict(faults.counts)}: {f'{len(wrong)} WRONG, see {folder}' if wrong else 'each once'}",
        *wrong[:10],
        sep="\n  ",
        flush=True,
    )
    return not wrong


def main(count="1000", seed="1", *setups):
    orders = [f"{'broke' if number % 10 == 9 else 'o'}{number}" for number in range(int(count))]
    code = 0
    for setup in setups or SETUPS:
        folder = Path(tempfile.mkdtemp(prefix="soma-payments-"))
        if run(setup, orders, int(seed), folder):
            shutil.rmtree(folder)
        else:
            code = 1
    return code


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))

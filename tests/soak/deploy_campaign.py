"""Deploys random changes under load, behind a balancer that follows readiness.

Each change is completed, withdrawn, or crashes at startup. Clients never retry. No request may
fail, except during a pause of the database. The timer must keep running, each state timeout must
run once, and every acknowledged write must be there at the end. Logs remain after a failure.
"""

import argparse
import http.client
import itertools
import json
import math
import random
import shutil
import tempfile
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from pathlib import Path

from tests.soak.deploy_programs import CHANGES, CUSTOMERS, Shop
from tests.support.commands import SOMA, run_soma
from tests.support.nodes import Node
from tests.support.ports import free_port
from tests.support.postgres import PostgresServer
from tests.support.waiting import wait_until

BACKENDS = {"postgres": 1, "shards": 2, "raft": 0}
"""The number of databases of each."""
OUTCOMES = ("completed", "withdrawn", "crashed")
CLIENTS, PAGE, PATIENCE = 3, 1000, 900
GRACE, PAUSE, RECONNECTING, LONGEST_TICK = 8, 5, 3, 15
"""In seconds. A pause includes the time for reconnecting."""


def request(port, path, body=None):
    """Return the status, which is 0 without a response, and the result."""
    try:
        with closing(http.client.HTTPConnection("127.0.0.1", port, timeout=60)) as connection:
            method, content = ("GET", None) if body is None else ("POST", json.dumps(body))
            connection.request(method, path, content, {"Content-Type": "application/json"})
            response = connection.getresponse()
            result = json.loads(response.read() or "null")
    except (OSError, http.client.HTTPException) as error:
        return 0, repr(error)
    return response.status, result.get("result", result) if isinstance(result, dict) else result


class BalancedNode(Node):
    """A node with what the load balancer knows about it."""

    def __init__(self, command, port, folder):
        super().__init__(command, f"n{port}", folder / f"{time.time():.0f}-{port}.log", cwd=folder)
        self.port = port
        self.gets_traffic = False
        self.calls = set()

    def serves(self):
        assert self.is_running(), self.log[-2000:]
        return self.gets_traffic


class Load:
    """The balancer and its clients. `amounts` has the values that each written order may have."""

    def __init__(self, rows):
        self.rows, self.nodes, self.lock = rows, [], threading.Lock()
        self.amounts, self.bills, self.failures, self.pauses = {}, [], [], []
        self.requests, self.stopped = 0, threading.Event()

    def probe(self):
        while not self.stopped.wait(0.3):
            for node in list(self.nodes):
                node.gets_traffic = request(node.port, "/__soma/ready")[0] == 200

    def remove(self, node):
        with self.lock:
            self.nodes.remove(node)
        wait_until(lambda: not node.calls, "the node's requests end")

    def call(self, path, body=None):
        """Return whether a request has succeeded, and its result."""
        began, status, result = time.time(), 0, "no node is ready"
        with self.lock:
            self.requests += 1
            ready = [node for node in self.nodes if node.gets_traffic]
            if node := ready and random.choice(ready):
                node.calls.add(threading.get_ident())
        if node:
            status, result = request(node.port, path, body)
            node.calls.remove(threading.get_ident())
        if status != 200:
            self.failures.append((began, time.time(), node and node.port, path, status, result))
        return status == 200, result

    def client(self, number, rng):
        while not self.stopped.wait(0.15):
            key = CLIENTS * rng.randrange(self.rows // CLIENTS) + number
            amount = rng.randrange(10**6)
            is_stored, _ = self.call(f"/orders/{key}", {"amount": amount})
            self.amounts[key] = {amount} | (set() if is_stored else self.amounts.get(key, {key}))
            is_read, stored = self.call(f"/orders/{key}")
            assert not is_read or stored in self.amounts[key], (key, stored)
            is_read, page = self.call(f"/page?customer={key % CUSTOMERS}")
            assert not is_read or page == [key % CUSTOMERS], (key, page)
            if rng.random() < 0.1 and self.call(bill := f"/bills/{key}-{amount}", {})[0]:
                self.bills.append(bill)

    def watch_timer(self):
        last, since = 0, time.time()
        while not self.stopped.wait(1):
            is_read, ticks = self.call("/ticks")
            if is_read and ticks > last:
                last, since = ticks, time.time()
            resumed = max([since, *(end for _, end in self.pauses)])
            assert time.time() - resumed < LONGEST_TICK, f"the timer has stopped at {since}"

    def check_failures(self):
        unexcused = [
            failure
            for failure in self.failures
            if not any(failure[0] < end and failure[1] > start for start, end in self.pauses)
        ]
        assert not unexcused, f"{len(unexcused)} requests failed: {unexcused[:5]}"

    def check_data(self):
        for start in range(0, self.rows, PAGE):
            keys = range(start, min(start + PAGE, self.rows))
            _, stored = self.call(f"/amounts?from={start}&to={keys.stop}")
            for key, amount in zip(keys, stored, strict=True):
                assert amount in self.amounts.get(key, {key}), (key, amount)
        for bill in self.bills:
            assert wait_until(lambda bill=bill: self.call(bill)[1], f"{bill} times out") == 5, bill
        self.check_failures()


class Campaign:
    def __init__(self, backend, options, folder, stack):
        self.options, self.folder, self.stack = options, folder, stack
        self.rng, self.load = random.Random(f"{backend} {options.seed}"), Load(options.rows)
        self.server, self.databases, self.files = None, [], itertools.count()
        if BACKENDS[backend]:
            self.server = stack.enter_context(PostgresServer(max_prepared_transactions="100"))
            for _ in range(BACKENDS[backend]):
                self.databases += [
                    "--database",
                    self.server.create_database(),
                ]
        (folder / "soma.toml").write_text('[package]\nname = "shop"\n')
        self.shop, self.fields, self.grace = Shop(), 0, "manual"
        self.running = self.command(self.shop, soma=[options.first] if options.first else SOMA)

    def command(self, shop, crashes=False, soma=SOMA):
        (self.folder / (name := f"v{next(self.files)}.cell")).write_text(shop.source(crashes))
        return [*soma, "serve", name]

    def soma(self, *words):
        return run_soma(*words, cwd=self.folder, timeout=None).check().out

    def start(self, command, port=None):
        port = port or free_port()
        seeds = [f"--join=127.0.0.1:{node.port}" for node in self.load.nodes[:1]]
        storage = self.databases or [f"--data=data{port}", f"--node-id=n{port}", *seeds]
        grace = ["env", f"SOMA_COMPLETE_AFTER={self.grace}"]
        node = BalancedNode([*grace, *command, f"--port={port}", *storage], port, self.folder)
        self.stack.callback(node.kill)
        self.load.nodes.append(node)
        return node

    def stop(self, node):
        self.load.remove(node)
        node.stop(120)

    def replace(self, old, command):
        """Replace a node: a Raft member in place, and another by starting its successor first."""
        if not self.server:
            self.stop(old)
        new = self.start(command, None if self.server else old.port)
        wait_until(new.serves, "the new node is ready", PATIENCE)
        if self.server:
            self.stop(old)
        self.serve_a_while()
        return new

    def serve_a_while(self):
        count = self.load.requests + 100
        wait_until(lambda: self.load.requests > count, "requests are served", 120)

    def pause_database(self):
        self.load.pauses.append(pause := [time.time(), math.inf])
        self.server.stop()
        wait_until(lambda: time.time() > pause[0] + PAUSE, "the outage ends")
        self.server.start()
        pause[1] = time.time() + RECONNECTING
        wait_until(lambda: time.time() > pause[1], "the pause ends")

    def crash(self, command):
        if old := not self.server and self.rng.choice(self.load.nodes):
            self.stop(old)
        canary = self.start(command, old and old.port)
        wait_until(lambda: "is broken" in canary.log, "its init fails", PATIENCE)
        self.serve_a_while()
        if self.server:
            canary.process.kill()
            self.stop(canary)
        else:
            self.replace(canary, self.running)

    def deploy(self, change, outcome):
        # The values of a withdrawn field are still stored, so the next version must declare it.
        shop = self.shop._replace(field=self.fields).changed(change)
        command, self.fields = self.command(shop, outcome == "crashed"), shop.field
        self.soma("migrate", "--require-rolling", self.running[-1], command[-1])
        self.grace = GRACE if outcome == "completed" and self.rng.random() < 0.5 else "manual"
        if outcome == "crashed":
            return self.crash(command)
        count = len(self.load.nodes)
        count = count if outcome == "completed" else self.rng.randint(1, count)
        replaced = []
        for old in self.rng.sample(self.load.nodes, count):
            replaced.append(self.replace(old, command))
            if self.options.pauses and self.server and len(replaced) == 1:
                self.pause_database()
        if outcome == "withdrawn":
            for canary in replaced:
                self.replace(canary, self.running)
        else:
            self.shop, self.running = shop, command
            self.complete(replaced[0])

    def complete(self, node):
        def is_finished():
            self.serve_a_while()
            self.load.check_failures()
            deploy = json.loads(self.soma("cluster", "status", "--json", address))["deploy"]
            return deploy["phase"] == "complete" and not deploy["work"]

        address = f"127.0.0.1:{node.port}"
        if self.grace == "manual":
            self.soma("cluster", "complete", address, *self.databases[:2])
        wait_until(is_finished, "rows are converted and validated", PATIENCE)

    def run(self):
        load, options = self.load, self.options
        threads = self.stack.enter_context(ThreadPoolExecutor(CLIENTS + 2))
        self.stack.callback(load.stopped.set)
        tasks = [threads.submit(load.probe)]
        for _ in range(2 if self.server else 3):
            wait_until(self.start(self.running).serves, "a node is ready", 120)
        wait_until(lambda: all(node.serves() for node in load.nodes), "all nodes are ready")
        for start in range(0, load.rows, PAGE):
            load.call("/fill", {"from": start, "to": min(start + PAGE, load.rows)})
            load.check_failures()
        tasks.append(threads.submit(load.watch_timer))
        for number in range(CLIENTS):
            tasks.append(threads.submit(load.client, number, random.Random(self.rng.random())))
        changes = itertools.cycle(options.change or self.rng.sample(CHANGES, len(CHANGES)))
        outcomes = itertools.cycle(options.outcome or self.rng.sample(OUTCOMES, len(OUTCOMES)))
        for _, change, outcome in zip(range(options.deploys), changes, outcomes, strict=False):
            self.deploy(change, outcome)
            load.check_failures()
            for task in filter(lambda task: task.done(), tasks):
                task.result()
            print(f"  {change}: {outcome}", flush=True)
        load.stopped.set()
        for task in tasks:
            task.result()
        load.check_data()
        counts = f"{options.deploys} deploys, {load.requests} requests, {len(load.bills)} timeouts"
        return f"{counts}; {len(load.failures)} failed in {len(load.pauses)} pauses, 0 otherwise"


def main(arguments=None):
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--backend", action="append", choices=BACKENDS)
    parser.add_argument("--change", action="append", choices=CHANGES)
    parser.add_argument("--outcome", action="append", choices=OUTCOMES)
    parser.add_argument("--deploys", type=int, default=len(CHANGES) * len(OUTCOMES))
    parser.add_argument("--seed", type=int, default=0)
    parser.add_argument("--rows", type=int, default=1000)
    parser.add_argument("--pauses", action="store_true", help="stop the database in each rollout")
    parser.add_argument("--first", metavar="SOMA", help="an earlier release to start from")
    options = parser.parse_args(arguments)
    for backend in options.backend or BACKENDS:
        folder = Path(tempfile.mkdtemp(prefix="soma-deploys-"))
        print(f"{backend}, seed {options.seed}, in {folder}", flush=True)
        with ExitStack() as stack:
            print(f"{backend}: {Campaign(backend, options, folder, stack).run()}")
        shutil.rmtree(folder)


if __name__ == "__main__":
    main()

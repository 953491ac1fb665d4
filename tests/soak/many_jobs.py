"""A node with a million waiting jobs: `many_jobs.py [BACKEND] [JOBS] [KIND …]`. Requires Linux.

BACKEND is `single`, `raft` (the leader of three nodes) or `postgres`. The jobs are divided among
the KINDS, which are the handlers of the program. The node is restarted after a clean stop and after
SIGKILL. Each time it must be ready within 2 s, stay under 300 MiB, run a new job, and never compute
for more than 100 ms while a request waits. Exits with 1 otherwise.

Both limits of time are checked as CPU time of the node, which depends little on other load on the
machine. The elapsed times are printed beside them.
"""

import compileall
import io
import re
import subprocess
import sys
import tempfile
import threading
import time
from contextlib import ExitStack, redirect_stdout, suppress
from pathlib import Path

import somart
from somart.core.http.auth.api_keys import add_to_file, new_key
from tests.support.clusters import Cluster, build
from tests.support.commands import SOMA
from tests.support.postgres import PostgresServer
from tests.support.waiting import wait_until

START_SECONDS, MEBIBYTES, SILENCE_SECONDS = 2.0, 300, 0.1
OBSERVED_SECONDS = 30
BATCH = 500
KINDS = ("delayed", "delayed_keys", "rated", "paused_keys", "busy_keys")

PROGRAM = """
cell Backlog {
    memory { seen: Map<String, Int> [persistent] }
    SCALE
    on fill(kind: String, first: Int, last: Int) {
        for n in range(first, last) {
            if kind == "delayed" { later delayed(n) [in 30d + n] }
            if kind == "delayed_keys" { later delayed_keys(n) [in 30d + n, by "d{n}"] }
            if kind == "rated" { later rated(n) [rate 1 per 1min] }
            if kind == "paused_keys" { later paused_keys(n) [by "p{n}"] }
            if kind == "busy_keys" { later busy_keys(n) [by "b{n}", timeout 1d, tries forever] }
        }
    }
    on delayed(n: Int) { n }
    on delayed_keys(n: Int) { n }
    on rated(n: Int) { n }
    on paused_keys(n: Int) { n }
    on busy_keys(n: Int) [outside] { sleep(1h) }

    on probe(name: String) { later note(name) }
    on note(name: String) { seen.set(name, 1) }
    on noted(name: String) { { found: seen.get(name) != () } }
}
"""
MANIFEST = '[package]\nname = "nodes"\n[serve]\ngrace = 1\n[auth]\nkeys = "env:KEYS"\n'


def say(text):
    print(text, file=sys.__stdout__, flush=True)


def cpu_by_thread(node):
    """Return the CPU seconds that each thread of a node has used."""
    found = {}
    for task in Path(f"/proc/{node.process.pid}/task").iterdir():
        with suppress(OSError):  # it has just ended
            found[task.name] = int((task / "schedstat").read_text().split()[0]) / 1e9
    return found


def peak_mebibytes(node):
    status = Path(f"/proc/{node.process.pid}/status").read_text()
    return int(re.search(r"VmHWM:\s+(\d+)", status)[1]) / 1024


class Prober(threading.Thread):
    """Sends health checks, and records the most that one thread of the node computed during one."""

    def __init__(self, node):
        super().__init__(daemon=True)
        self.node, self.over = node, threading.Event()
        self.computed = self.waited = 0.0

    def run(self):
        while not self.over.wait(0.005):
            before, began = cpu_by_thread(self.node), time.monotonic()
            self.node.get("/__soma/health")
            self.waited = max(self.waited, time.monotonic() - began)
            spent = (now - before.get(task, now) for task, now in cpu_by_thread(self.node).items())
            self.computed = max(self.computed, *spent)


def fill(node, count, kinds, key):
    """Enqueue the jobs, and return whether the node stayed within its memory."""
    action = {"do": "pause", "cell": "Backlog", "kind": "calls", "what": "Backlog.paused_keys"}
    assert node.request("POST", "/__soma/act", action, X_API_Key=key).status == 200
    began = time.monotonic()
    for number, first in enumerate(range(0, count, BATCH)):
        batch = {"kind": kinds[number % len(kinds)], "first": first}
        batch["last"] = min(count, first + BATCH)
        # On a busy machine a quorum can be late. A batch that is repeated only adds jobs.
        wait_until(
            lambda b=batch: node.request("POST", "/fill", b).status == 200, "jobs are accepted"
        )
    seconds, memory = time.monotonic() - began, peak_mebibytes(node)
    say(f"{count} jobs enqueued in {seconds:.0f} s, with at most {memory:.0f} MiB")
    return memory < MEBIBYTES


def restart(node, how):
    """Restart a node, use it, and return whether it stayed within the limits."""
    getattr(node, how)()
    began = time.monotonic()
    node.start()
    node.wait_ready()
    start, start_cpu = time.monotonic() - began, sum(cpu_by_thread(node).values())
    prober = Prober(node)
    prober.start()
    wait_until(lambda: node.request("POST", f"/probe/{how}").status == 200, "a job is accepted")
    wait_until(lambda: node.get(f"/noted/{how}")["found"], "a new job has run")
    first_job = time.monotonic() - began
    for page in ("state", "metrics"):
        node.get(f"/__soma/{page}")
    listing = [*SOMA, "calls", "list", node.address]
    subprocess.run(listing, check=True, stdout=subprocess.DEVNULL)  # here it would delay the prober
    prober.over.wait(OBSERVED_SECONDS)
    assert prober.is_alive(), "a health check has failed"
    prober.over.set()
    prober.join()
    memory, cpu = peak_mebibytes(node), sum(cpu_by_thread(node).values()) - start_cpu
    is_right = start_cpu < START_SECONDS and memory < MEBIBYTES
    is_right = is_right and prober.computed < SILENCE_SECONDS
    say(
        f"after {how}: ready in {start:.2f} s ({start_cpu:.2f} s of CPU), a new job ran after"
        f" {first_job:.1f} s; {memory:.0f} MiB; then {cpu:.1f} s of CPU, at most"
        f" {prober.computed * 1000:.0f} ms of it during a request ({prober.waited * 1000:.0f} ms"
        f" elapsed): {'within the limits' if is_right else 'TOO MUCH'}"
    )
    return is_right


def main(backend="single", count="1000000", *kinds):
    compileall.compile_dir(Path(somart.__file__).parent, quiet=1)  # as in an installed package
    scale = "" if backend == "single" else "scale { replicas: 3, consistency: strong }"
    with ExitStack() as stack:
        stack.enter_context(redirect_stdout(io.StringIO()))  # the nodes' logs
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        key, entry = new_key("ann", ["operator"])
        add_to_file(folder / "keys", entry)
        environment = {"KEYS": (folder / "keys").read_text()}
        if backend == "postgres":
            server = stack.enter_context(PostgresServer(shared_buffers="256MB"))
            environment["SOMA_DATABASE_URL"] = server.create_database()
        package = build(PROGRAM.replace("SCALE", scale), folder / "program", manifest=MANIFEST)
        cluster = stack.enter_context(Cluster(package, folder))
        for number in range(3 if backend == "raft" else 1):
            node = cluster.add(environment=environment, patience=60)
            node.start(*(["--join", cluster.nodes[0].bus] if number else []))
            node.wait_ready()
        if backend == "raft":
            cluster.all_vote()
        verdicts = [fill(cluster.nodes[0], int(count), kinds or KINDS, key)]
        verdicts += [restart(cluster.nodes[0], how) for how in ("stop", "kill")]
    return int(not all(verdicts))


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))

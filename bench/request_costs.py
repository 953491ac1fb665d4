"""Starts servers and PostgreSQL, and measures what one request costs them. Requires Linux."""

import http.client
import json
import os
import re
import secrets
import shlex
import signal
import subprocess
import sys
import tempfile
import threading
import time
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from types import SimpleNamespace
from typing import NamedTuple

import psycopg

sys.path.append(str(Path(__file__).resolve().parent / "tpcc"))

from processes import wait_for
from targets import START_SECONDS, Target

SOMA = shlex.split(os.environ.get("SOMA", "")) or [sys.executable, "-m", "somac"]
KEEP_ALIVE_SECONDS = 3
MEASURED_SECONDS = 0.3


class Usage(NamedTuple):
    """The CPU seconds of a server and its database, and the statements and rows between them."""

    node: float
    database: float
    statements: float
    rows: float
    seconds: float

    @property
    def ms(self):
        return (self.node + self.database) * 1000


def _is_validated(node):
    """Return whether a node has checked the rules against all restored rows."""
    token = {"Soma-Dashboard-Token": os.environ["SOMA_DASHBOARD_TOKEN"]}
    rules = node.call("/__soma/state", headers=token)["rules"]
    return all(rule["state"] != "validating" for rule in rules)


def cpu_seconds(pid):
    """Read a process's CPU clock, which is more precise than the ticks in /proc."""
    return time.clock_gettime(~pid << 3 | 2)


class Node:
    """An HTTP server. `url` is that of its database, if it has one."""

    def __init__(self, server, url):
        self.server, self.url = server, url
        self._threads = threading.local()

    def call(self, path, body=None, headers=None, method="POST"):
        """Send a request, a GET unless it has a body, and return the result. Raises OSError."""
        link, used = vars(self._threads).pop("link", (None, 0))
        if link is None or time.monotonic() - used > KEEP_ALIVE_SECONDS:
            link = http.client.HTTPConnection("127.0.0.1", self.server.port, timeout=600)
        method, data = ("GET", None) if body is None else (method, json.dumps(body).encode())
        link.request(method, path, data, {"Content-Type": "application/json", **(headers or {})})
        response = link.getresponse()
        text = response.read()
        self._threads.link = link, time.monotonic()
        if response.status >= 300:
            raise OSError(f"{path}: {response.status} {text.decode()}")
        value = json.loads(text or "null")
        return value["result"] if isinstance(value, dict) and list(value) == ["result"] else value

    def peak_mib(self):
        status = Path(f"/proc/{self.server.pid}/status").read_text()
        return int(re.search(r"VmHWM:\s+(\d+)", status)[1]) // 1024


class Rig(Target):
    """One PostgreSQL server that counts statements, and the nodes that are started beside it."""

    def start(self):
        self.start_database(
            shared_preload_libraries="pg_stat_statements",
            fsync="off",
            autovacuum="off",
            enable_seqscan="on",
            max_parallel_workers_per_gather=0,
        )
        self.admin = psycopg.connect(self.dsn, autocommit=True)
        self.admin.execute("create extension if not exists pg_stat_statements")

    def database(self, name, template="template1"):
        """Create a database and return its URL."""
        self.admin.execute(f"create database {name} template {template}")
        return self.url_of(name)

    def url_of(self, name):
        return self.dsn.removesuffix("postgres") + name

    def node(self, command, url=None, port=None):
        """Start a server that takes its port as the last argument."""
        name, port = f"node{len(self.servers)}", port or self.free_port()
        self.spawn(name, [*command, port], port)
        node = Node(self.servers[-1], url)
        wait_for(lambda: node.call("/__soma/ready"), name, 10 * START_SECONDS)
        return node

    def serve(self, program, url=None, *options, soma=SOMA, port=None):
        """Start Soma, embedded or on a database."""
        storage = ["--database", url] if url else ["--data", self.folder / "data"]
        return self.node([*soma, "serve", program, *storage, *options, "--quiet", "-p"], url, port)

    def soma(self, *words):
        subprocess.run([*SOMA, *words], cwd=self.folder, check=True, stdout=subprocess.DEVNULL)

    def load(self, program, rows):
        """Import rows, by slot, embedded and into the database `loaded`. Return the latter's URL.

        No node is left running, so that later ones start with cold caches.
        """
        node = self.serve(program)
        address = f"127.0.0.1:{node.server.port}"
        for slot, values in rows.items():
            (self.folder / f"{slot}.jsonl").write_text("\n".join(map(json.dumps, values)))
            self.soma("import", address, f"{slot}.jsonl")
        self.soma("backup", address, "-o", "backup.json")
        node.server.stop()
        self.soma("restore", "backup.json", "--database", url := self.database("loaded"))
        node = self.serve(program, url)  # a node is ready once its indexes are built
        wait_for(partial(_is_validated, node), "the rules to be validated", 600)
        node.server.stop()
        return self.load_sql(url, "", {})

    def load_sql(self, url, schema, tables):
        """Create and fill tables, update the database's statistics, and return its URL."""
        with psycopg.connect(url, autocommit=True) as link:
            link.execute(schema)
            for table, rows in tables.items():
                with link.cursor().copy(f"copy {table} from stdin") as copy:
                    for row in rows:
                        copy.write_row(row)
        self.vacuum(url)
        return url

    def vacuum(self, url):
        """Remove a database's dead rows and update its statistics, since autovacuum is off."""
        with psycopg.connect(url, autocommit=True) as link:
            link.execute("vacuum analyze")


@contextmanager
def running_rig(port, kept_folder=None):
    """Run a `Rig` in `kept_folder` or a temporary one. `port` is the first one to try."""
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(2))
    os.environ["SOMA_DASHBOARD_TOKEN"] = secrets.token_hex(32)
    with tempfile.TemporaryDirectory(prefix="soma-bench-") as temporary:
        folder = Path(kept_folder or temporary).resolve()
        folder.mkdir(parents=True, exist_ok=True)
        rig = Rig("rig", folder, SimpleNamespace(port=port, cache="128MiB"))
        try:
            rig.start()
            with rig.admin:
                yield rig
        finally:
            rig.stop()


class Meter:
    """Measures a node's requests, less what the idle node and its database use in that time."""

    def __init__(self, rig, node):
        self._admin, self._node = rig.admin, node
        self._background = []
        self._session_seconds = {}  # it retains closed sessions, so that the sum never falls
        self.wait_until_idle()
        if node.url:
            rig.vacuum(node.url)
            self._admin.execute("select pg_stat_statements_reset()")
            time.sleep(3)
            polls = "select queryid from pg_stat_statements where query !~ %s"
            found = self._admin.execute(polls, ["soma[.](read|outdated|commit)[(]"])
            self._background = [row[0] for row in found]

    def wait_until_idle(self):
        wait_for(self._is_idle, "the indexes to be built", 600)

    def _is_idle(self):
        self._idle = self._during(lambda: time.sleep(2))
        return self._idle.ms < 80 and self._idle.rows < 200

    def _database_counters(self):
        sessions = "select pid from pg_stat_activity where datname <> 'postgres'"
        # A statement is counted only when the next one of its transaction begins.
        wait_for(lambda: not self._admin.execute(f"{sessions} and state <> 'idle'").rowcount, "SQL")
        counts = self._admin.execute(
            "select sum(calls), sum(rows) from pg_stat_statements(false) s join pg_database d"
            " on d.oid = s.dbid where datname <> 'postgres' and queryid <> all(%s::bigint[])",
            [self._background],
        ).fetchone()
        for (pid,) in self._admin.execute(sessions):
            self._session_seconds[pid] = cpu_seconds(pid)
        seconds = sum(self._session_seconds.values())
        return [seconds, *(float(count or 0) for count in counts)]

    def _counters(self):
        database = self._database_counters() if self._node.url else [0, 0, 0]
        return [cpu_seconds(self._node.server.pid), *database, time.monotonic()]

    def cpu_seconds(self):
        """Return the CPU time that the node and its database have used so far."""
        return sum(self._counters()[:2])

    def _during(self, action, times=1):
        before = self._counters()
        for _ in range(times):
            action()
        return Usage(*((b - a) / times for a, b in zip(before, self._counters(), strict=True)))

    def measure(self, *request, repeat=True, least=1):
        """Return the result of `Node.call` and its usage.

        With `repeat`, it warms up first, and takes the mean of at `least` so many calls.
        """
        results = []

        def call():
            results.append(self._node.call(*request))

        samples = [self._during(call)]
        if repeat:
            samples = [self._during(call)]
            times = max(least, min(100, int(MEASURED_SECONDS * 1000 / samples[0].ms)))
            samples.append(self._during(call, times))
        last = samples[-1]
        idle = last.seconds / self._idle.seconds
        return results[0], last._replace(
            node=max(0, last.node - self._idle.node * idle),
            database=max(0, last.database - self._idle.database * idle),
            statements=min(one.statements for one in samples),
            rows=min(one.rows for one in samples),
        )


def print_row(*cells, header=False):
    """Print a row of a Markdown table."""
    print(f"| {' | '.join(map(str, cells))} |", flush=True)
    if header:
        print("|---" * len(cells) + "|")

"""Starts, loads and stops the systems under test: Soma nodes, or FastAPI with PostgreSQL."""

import itertools
import json
import os
import re
import shlex
import shutil
import socket
import subprocess
import sys
import urllib.request
from collections import Counter
from functools import partial
from pathlib import Path

from processes import BUS_ABOVE_HTTP, Server, complete, wait_for
from usage import cpu_seconds
from workload import COLUMNS, MIX

HERE = Path(__file__).resolve().parent
ROWS_PER_REQUEST = 4000
START_SECONDS = 90
LIFETIME_SECONDS = 3600
"""Maximum lifetime of a server, even if the benchmark crashes."""


def request(port, path, body=None, timeout=280):
    """Send a request, a POST if it has a body, and return the decoded response."""
    url, headers = f"http://127.0.0.1:{port}{path}", {"Content-Type": "application/json"}
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    with opener.open(urllib.request.Request(url, body, headers), timeout=timeout) as response:
        is_text = response.headers.get_content_type() == "text/plain"
        return response.read().decode() if is_text else json.load(response)


class Target:
    """A system under test: its servers, their data folders, and the ports for clients."""

    def __init__(self, name, folder, options):
        self.name, self.folder, self.options = name, folder, options
        self.servers, self.data, self.ports = [], [], []
        self._candidates = itertools.count(options.port, BUS_ABOVE_HTTP + 1)

    def free_port(self):
        """Return the next free port whose bus port is also free."""
        for port in self._candidates:
            try:
                for one in (port, port + BUS_ABOVE_HTTP):
                    with socket.socket() as probe:
                        probe.bind(("127.0.0.1", one))
            except OSError:
                continue
            return port

    def spawn(self, name, command, port, user=None):
        log = self.folder / f"{name}.log"
        self.servers.append(Server(name, [*map(str, command)], port, log, LIFETIME_SECONDS, user))

    def start_database(self, name="postgres", **overrides):
        """Start PostgreSQL, with the same settings for Soma and its opponent. Return its URL."""
        self.bin, data, user = _postgres_programs(), self.folder / name, None
        data.mkdir(exist_ok=True)
        if os.geteuid() == 0:  # PostgreSQL does not run as root
            user = "nobody"
            shutil.chown(data, user)
            self.folder.chmod(0o755)
        initdb = [self.bin / "initdb", "-D", data, "-U", "bench", "-A", "trust", "--no-sync"]
        initdb += ["--locale=C", "-E", "UTF8"]
        if not any(data.iterdir()):
            subprocess.run(
                initdb, check=True, stdout=subprocess.DEVNULL, cwd=self.folder, user=user
            )
        port = self.free_port()
        settings = {
            "listen_addresses": "127.0.0.1",
            "port": port,
            "unix_socket_directories": "",
            "jit": "off",
            "shared_buffers": self.options.cache.replace("iB", "B"),
            "random_page_cost": 1.1,
            "enable_seqscan": "off",
            "max_pred_locks_per_transaction": 1024,
            "max_prepared_transactions": 100,
            "log_min_error_statement": "fatal",
            "log_min_messages": "fatal",
            **overrides,
        }
        flags = [f"--{name}={value}" for name, value in settings.items()]
        self.spawn(name, [self.bin / "postgres", "-D", data, *flags], port, user)
        self.dsn = f"postgresql://bench@127.0.0.1:{port}/postgres"
        self.data.append(data / "base")
        probe = [self.bin / "pg_isready", "-q", "-d", self.dsn]
        wait_for(lambda: subprocess.run(probe).returncode == 0, "PostgreSQL", START_SECONDS)
        return self.dsn

    def start_opponent(self, folder):
        """Start PostgreSQL and the FastAPI service in a folder's `opponent.py`."""
        self.start_database()
        port = self.free_port()
        self.ports.append(port)
        command = ["env", f"DSN={self.dsn}", f"POOL={self.options.pool}"]
        command += [os.environ.get("PYTHON", sys.executable), "-B", "-m", "uvicorn", "opponent:app"]
        command += ["--app-dir", folder, "--host", "127.0.0.1", "--port", port, "--no-access-log"]
        command += ["--timeout-keep-alive", 300, "--workers", self.options.workers]
        self.spawn("api", command, port)
        wait_for(lambda: request(port, "/openapi.json", None, 5), "FastAPI")

    def cpu(self):
        """Return the CPU seconds that each server has used so far."""
        return [cpu_seconds(server.pid) for server in self.servers]

    def logged_runs(self):
        """Return how often each handler has run so far, according to the servers' output."""
        logs = "".join(server.log.read_text() for server in self.servers)
        return Counter(re.findall(rf"run ({'|'.join(MIX)})", logs))  # workers share a log

    def forwarded(self):
        """Return how many calls the nodes have sent to each other so far."""
        pages = [request(port, "/__soma/metrics") for port in self.ports if "-pg" in self.name]
        return sum(map(int, re.findall(r"^soma_forwarded_calls\S+ (\d+)", "".join(pages), re.M)))

    def stop(self):
        for server in reversed(self.servers):
            server.stop()


class Soma(Target):
    """`soma-plain` (no `scale`), `soma-N` (N strong nodes), `soma-N-shard`, `soma-N-pg` or
    `soma-N-pgK` (K database servers)."""

    @property
    def shards(self):
        """The K of `soma-N-pgK`, or else 0."""
        return int(self.name.partition("-pg")[2] or 0)

    def start(self):
        self._nodes = []
        size = self.name.split("-")[1]
        nodes = 1 if size == "plain" else int(size)
        program = self.folder / Path(self.options.program).name
        program.write_text(self._source(None if size == "plain" else nodes))
        soma = shlex.split(os.environ.get("SOMA", "")) or [sys.executable, "-m", "somac"]
        urls = [self.start_database(f"pg{number + 1}") for number in range(self.shards)]
        urls += [self.start_database()] if self.name.endswith("-pg") else []
        for number in range(1, nodes + 1):
            name, port = f"n{number}", self.free_port()
            command = ["env", "PYTHONUNBUFFERED=1", *soma, "serve", program, "-p", port, "--quiet"]
            command += ["--node-id", name, "--cache", self.options.cache]
            if urls:
                command += [word for url in urls for word in ("--database", url)]
                command += ["--workers", self.options.workers]
            else:
                command += ["--data", self.folder / name]
                command += ["--join", f"127.0.0.1:{self.ports[0]}"] if self.ports else []
                self.data.append(self.folder / name)
            self.spawn(name, command, port)
            self._nodes.append((self.servers[-1], name, command, port))
            self.ports.append(port)
            wait_for(lambda: request(self.ports[-1], "/__soma/ready", None, 5), name, START_SECONDS)
        if nodes > 1 and not urls:
            wait_for(lambda: complete(self.servers[0], nodes), "all voters", START_SECONDS)

    def _source(self, nodes):
        scale = ""
        if nodes is not None:
            shard = "shard: stock, " if self.name.endswith("-shard") else ""
            scale = (
                f"scale {{ replicas: {max(3, nodes)}, {shard}consistency: strong, tolerance: 1 }}"
            )
        source = re.sub(r"scale \{.*\}", scale, Path(self.options.program).read_text())
        if self.shards:
            source = (HERE / "sharded.cell").read_text()
        if not self.options.count_runs:
            return source
        # Output is not rolled back, so a handler prints once for every run.
        return re.sub(rf"( on ({'|'.join(MIX)})\(.*\{{)\n", r'\1 print("run \2")\n', source)

    def encode(self, rows):
        bodies = []
        for table, some in rows.items():
            records = [dict(zip(COLUMNS[table].split(), row, strict=True)) for row in some]
            for at in range(0, len(records), ROWS_PER_REQUEST):
                batch = {"table": table, "rows": records[at : at + ROWS_PER_REQUEST]}
                bodies.append(json.dumps(batch).encode())
        return bodies

    def load(self, bodies):
        for body in bodies:
            request(self.ports[0], "/load_rows", body)

    def restart(self):
        for server, name, command, port in self._nodes:
            server.stop()
            position = self.servers.index(server)
            self.spawn(name, command, port)
            self.servers[position] = self.servers.pop()
            wait_for(partial(request, port, "/__soma/ready", None, 5), name, START_SECONDS)


class Postgres(Target):
    """The service in `opponent.py` and its database."""

    def start(self):
        self.start_opponent(HERE)

    def encode(self, rows):
        tables, indexes = (HERE / "schema.sql").read_text().split("-- after loading")
        lines = [tables]
        for table, some in rows.items():
            lines.append(f"COPY {table} FROM stdin;")
            lines += ("\t".join(map(_copy_field, row)) for row in some)
            lines.append("\\.")
        return "\n".join([*lines, indexes]).encode()

    def load(self, script):
        psql = [self.bin / "psql", "-qX", "-v", "ON_ERROR_STOP=1", self.dsn]
        subprocess.run(psql, input=script, check=True)


def _postgres_programs():
    if named := os.environ.get("PGBIN"):
        return Path(named)
    if installed := sorted(Path("/usr/lib/postgresql").glob("*/bin")):
        return installed[-1]
    if initdb := shutil.which("initdb"):
        return Path(initdb).parent
    raise RuntimeError("PostgreSQL was not found: install it, or set PGBIN to its programs")


def _copy_field(value):
    if value is None:
        return r"\N"
    return "{" + ",".join(value) + "}" if isinstance(value, list) else str(value)

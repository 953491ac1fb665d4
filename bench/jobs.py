"""A dataset of ten thousand to ten million jobs in Soma, plain SQLite and PostgreSQL.

Each job is 200 bytes, and each customer has 50 jobs. The stores are bulk-loaded with SQL, with the
same rows that calls would have written.
"""

from __future__ import annotations

import compileall
import http.client
import json
import os
import random
import shutil
import socket
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager, suppress
from pathlib import Path
from typing import Any

import apsw
import trio
from processes import Server, server, wait_for
from serving import free_port

from somac.codegen import generate, load_in_memory
from somac.load import load_text
from somac.manifest import Manifest
from somart import App, ProgramSpec, StandaloneEngine

CELL = Path(__file__).parent / "jobs.cell"
OF_A_CUSTOMER = 50
QUESTIONS = ("get", "set", "newest", "page", "claim")
LIMIT = 3_600
"""Maximum lifetime of a server in seconds."""
_TASK = "x" * 130
_USER = "nobody" if os.getuid() == 0 else None

_NUMBERS = "WITH RECURSIVE n(i) AS (SELECT 0 UNION ALL SELECT i + 1 FROM n WHERE i + 1 < {rows})"
_ID = "printf('%09d', i)"
_CUSTOMER = "'c' || (i * 7919 % {customers})"
_DUE = "i * 2654435761 % 1000000000"
_JOB = (
    f"""printf('{{{{"id":"%09d","customer":"%s","due":%d,"task":"{_TASK}"}}}}', """
    f"i, {_CUSTOMER}, {_DUE})"
)
_OURS = f"{_NUMBERS} INSERT INTO \"Jobs_jobs\" SELECT {_ID}, {_JOB}, 'json', 0, 0 FROM n"

_TABLE = """
CREATE TABLE jobs (id TEXT PRIMARY KEY, customer TEXT, due BIGINT, state TEXT, job {json})
"""
_INDEXES = (
    "CREATE INDEX newest ON jobs (customer, due)",
    "CREATE INDEX waiting ON jobs (state, id)",
)
_BY_HAND = f"{_NUMBERS} INSERT INTO jobs SELECT {_ID}, {_CUSTOMER}, {_DUE}, 'queued', {_JOB} FROM n"
_POSTGRES = f"""
INSERT INTO jobs SELECT id, customer, due, 'queued',
    jsonb_build_object('id', id, 'customer', customer, 'due', due, 'task', '{_TASK}')
FROM (SELECT lpad(i::text, 9, '0') AS id, 'c' || (i * 7919 % {{customers}}) AS customer,
             {_DUE} AS due FROM generate_series(0::bigint, {{rows}} - 1) AS i) AS made
"""


def job(number: int, rows: int) -> dict[str, Any]:
    """Return the job with the given number."""
    customer, due = f"c{number * 7919 % customers(rows)}", number * 2654435761 % 10**9
    return {"id": f"{number:09}", "customer": customer, "due": due, "task": _TASK}


def customers(rows: int) -> int:
    """Return the number of customers for `rows` jobs."""
    return rows // OF_A_CUSTOMER


def program() -> ProgramSpec:
    """Compile `jobs.cell`."""
    loaded = load_text(CELL.read_text("utf-8"), "jobs.cell")
    assert loaded.program is not None
    return load_in_memory(generate(loaded.program, Manifest(), runtime="somart"))


def as_installed() -> None:
    """Byte-compile Soma's packages, as pip has done for the others.

    Otherwise every start would recompile them if Python is set not to write bytecode.
    """
    for package in ("somac", "somart"):
        compileall.compile_dir(CELL.parent.parent / package, quiet=1)


def fill_ours(folder: Path, rows: int) -> None:
    """Create a Soma data directory in the state that a stopped node leaves it in."""
    with App(program(), StandaloneEngine(folder)) as app:
        app.call("Jobs", "set", [job(0, rows)])
    connection = apsw.Connection(str(folder / "soma.db"))
    for pragma in ("journal_mode=OFF", "synchronous=OFF"):
        connection.execute(f"PRAGMA {pragma}").fetchall()
    stored = connection.execute('SELECT * FROM "Jobs_jobs"').fetchall()
    connection.execute('DELETE FROM "Jobs_jobs"')
    connection.execute(_OURS.format(rows=rows, customers=customers(rows)))
    made = connection.execute("SELECT * FROM \"Jobs_jobs\" WHERE key = '000000000'").fetchall()
    assert made == stored, "not what a call stores"
    connection.close()
    with App(program(), StandaloneEngine(folder)) as app:
        trio.run(app.engine.load)
        while app.engine.index_some():
            pass


class ByHand:
    """Hand-written SQLite versions of the same queries, with the indexes that they need."""

    def __init__(self, folder: Path) -> None:
        self.sql = apsw.Connection(str(folder / "by-hand.db"))
        for pragma in ("locking_mode=EXCLUSIVE", "journal_mode=WAL", "synchronous=FULL"):
            self.sql.execute(f"PRAGMA {pragma}").fetchall()

    def fill(self, rows: int) -> None:
        self.sql.execute("PRAGMA synchronous=OFF")
        self.sql.execute(_TABLE.format(json="TEXT") + " WITHOUT ROWID")
        self.sql.execute(_BY_HAND.format(rows=rows, customers=customers(rows)))
        for index in _INDEXES:
            self.sql.execute(index)
        self.sql.close()

    def get(self, id: str) -> object:
        found = self.sql.execute("SELECT job FROM jobs WHERE id = ?", (id,)).fetchall()
        return json.loads(found[0][0])

    def set(self, job: dict[str, Any]) -> object:
        row = (job["id"], job["customer"], job["due"], json.dumps(job))
        return self.sql.execute(
            "INSERT INTO jobs VALUES (?1, ?2, ?3, 'queued', ?4) "
            "ON CONFLICT (id) DO UPDATE SET customer = ?2, due = ?3, job = ?4",
            row,
        ).fetchall()

    def newest(self, customer: str) -> object:
        sql = "SELECT job FROM jobs WHERE customer = ? ORDER BY due DESC LIMIT 20"
        return [json.loads(job) for (job,) in self.sql.execute(sql, (customer,))]

    def page(self, last: str) -> object:
        sql = "SELECT id FROM jobs WHERE id > ? ORDER BY id LIMIT 100"
        return [id for (id,) in self.sql.execute(sql, (last,))]

    def claim(self) -> object:
        sql = "SELECT id, job FROM jobs WHERE state = 'queued' ORDER BY id LIMIT 1"
        with self.sql:
            ((id, job),) = self.sql.execute(sql).fetchall()
            self.sql.execute("UPDATE jobs SET state = 'running' WHERE id = ?", (id,))
        return json.loads(job)


def fill_postgres(folder: Path, programs: Path, rows: int) -> None:
    """Create a PostgreSQL data directory. PostgreSQL cannot run as root, so root uses `nobody`."""
    data = folder / "postgres"
    data.mkdir()
    if _USER is not None:
        shutil.chown(data, _USER)

    def run(name: str, *words: str) -> None:
        command = [str(programs / name), *words]
        subprocess.run(command, check=True, user=_USER, cwd="/", stdout=subprocess.DEVNULL)

    run("initdb", "-D", str(data), "-U", "postgres", "--auth=trust", "--no-locale", "-E", "UTF8")
    filling = (
        _TABLE.format(json="JSONB"),
        _POSTGRES.format(rows=rows, customers=customers(rows)),
        *_INDEXES,
        "VACUUM ANALYZE jobs",
        "CHECKPOINT",
    )
    with postgres(folder, programs) as found:
        where = ("-h", "127.0.0.1", "-p", str(found.port), "-U", "postgres")
        for sql in filling:
            run("psql", "-q", *where, "-v", "ON_ERROR_STOP=1", "-c", sql)


@contextmanager
def postgres(folder: Path, programs: Path) -> Iterator[Server]:
    """Run PostgreSQL on loopback, and yield once it accepts queries."""
    data, port = folder / "postgres", free_port()
    options = ["-D", str(data), "-p", str(port), "-h", "127.0.0.1", "-k", str(data)]
    command = [str(programs / "postgres"), *options]
    with server("postgres", command, port, folder, LIMIT, _USER) as found:
        wait_for(lambda: "ready to accept" in found.log.read_text(), "PostgreSQL", LIMIT)
        yield found


@contextmanager
def node(folder: Path, memory: int | None = None) -> Iterator[Server]:
    """Run a Soma node, and yield once it is ready. `memory` limits its address space, in MiB."""
    port = free_port()
    words = ["-m", "somac", "serve", str(CELL), "-p", str(port), "--quiet"]
    command = [sys.executable, *words, "--data", str(folder / "data")]
    if memory is not None:
        command = ["sh", "-c", f'ulimit -v {memory * 1024} && exec "$@"', "sh", *command]
    with server("soma", command, port, folder, LIMIT) as found:
        wait_for(lambda: _is_ready(port), "the node to be ready")
        yield found


def _is_ready(port: int) -> bool:
    with closing(http.client.HTTPConnection("127.0.0.1", port, timeout=5)) as connection:
        connection.request("GET", "/__soma/ready")
        return connection.getresponse().status == 200


@contextmanager
def place(kept: Path | None, rows: int) -> Iterator[Path]:
    """Yield the data directory for `rows` jobs: under `kept` if given, otherwise temporary."""
    with ExitStack() as stack:
        parent = kept or Path(stack.enter_context(tempfile.TemporaryDirectory(dir=".")))
        if kept is None:
            parent.chmod(0o711)  # PostgreSQL may run as another user
        folder = parent.resolve() / str(rows)
        folder.mkdir(parents=True, exist_ok=True)
        yield folder


def recache(place: Path) -> None:
    """Load a file or directory into the page cache, as after long use.

    Files are read twice, because the kernel first evicts pages that were read only once.
    """
    files = [path for path in (place, *place.rglob("*")) if path.is_file()]
    for path in files * 2:
        with suppress(FileNotFoundError), path.open("rb", buffering=0) as file:
            while file.read(1 << 20):
                pass


class Line:
    """A minimal HTTP connection, whose overhead is negligible next to the service's."""

    def __init__(self, port: int) -> None:
        self.socket = socket.create_connection(("127.0.0.1", port), timeout=120)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)

    def send(self, name: str, data: dict[str, Any]) -> None:
        body = json.dumps(data).encode()
        self.socket.sendall(
            b"POST /%b HTTP/1.1\r\nHost: 127.0.0.1\r\nContent-Type: application/json\r\n"
            b"Content-Length: %d\r\n\r\n%b" % (name.encode(), len(body), body)
        )

    def receive(self) -> bytes:
        """Return the response body. Raises RuntimeError if the call failed."""
        data = self._more()
        while b"\r\n\r\n" not in data:
            data += self._more()
        head, _, body = data.partition(b"\r\n\r\n")
        length = int(head.lower().partition(b"content-length: ")[2].split(b"\r\n")[0])
        while len(body) < length:
            body += self._more()
        if not head.startswith(b"HTTP/1.1 200"):
            raise RuntimeError(f"{head[:40]!r}: {body!r}")
        return body

    def _more(self) -> bytes:
        if data := self.socket.recv(65_536):
            return data
        raise RuntimeError("the service has closed the connection")


def arguments(question: str, chance: random.Random, rows: int) -> dict[str, Any]:
    """Return the arguments of a call for a random job."""
    number = chance.randrange(rows)
    if question == "set":
        return {"job": {**job(number, rows), "due": chance.randrange(10**9)}}
    if question == "newest":
        return {"customer": f"c{number % customers(rows)}"}
    if question == "claim":
        return {}
    return {"id" if question == "get" else "last": f"{number:09}"}


def busy(pid: int) -> int:
    """Return the CPU nanoseconds of a process, including its threads and children."""
    total = 0
    for task in Path(f"/proc/{pid}/task").iterdir():
        with suppress(FileNotFoundError, ProcessLookupError):  # it has just exited
            total += int((task / "schedstat").read_text().split()[0])
            total += sum(busy(int(child)) for child in (task / "children").read_text().split())
    return total

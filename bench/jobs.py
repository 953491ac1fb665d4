"""A dataset of ten thousand to ten million jobs.

Each job is 200 bytes, and each customer has 50 jobs. The stores are bulk-loaded with SQL, with the
same rows that calls would have written.
"""

import compileall
import http.client
import json
import random
import socket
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

_NUMBERS = "WITH RECURSIVE n(i) AS (SELECT 0 UNION ALL SELECT i + 1 FROM n WHERE i + 1 < {rows})"
_ID = "printf('%09d', i)"
_CUSTOMER = "'c' || (i * 7919 % {customers})"
_DUE = "i * 2654435761 % 1000000000"
_JOB = (
    f"""printf('{{{{"id":"%09d","customer":"%s","due":%d,"task":"{_TASK}"}}}}', """
    f"i, {_CUSTOMER}, {_DUE})"
)
_OURS = f"{_NUMBERS} INSERT INTO \"Jobs_jobs\" SELECT {_ID}, {_JOB}, 'json', 0, 0 FROM n"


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

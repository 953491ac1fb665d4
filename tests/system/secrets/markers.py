"""Marked values, the nodes that they pass through, and the search for them in bytes."""

import base64
import binascii
import re
import subprocess
from contextlib import ExitStack, contextmanager, suppress

from tests.support import postgres
from tests.support.commands import soma_output
from tests.support.nodes import ServedNode
from tests.support.waiting import wait_until

STRONG = "scale { replicas: 2, consistency: strong, tolerance: 0 }"
EVENTUAL = "scale { replicas: 2, consistency: eventual, tolerance: 1 }"
_MARKER = re.compile(rb"zqx([a-z]+?)xqz")
_ENCODINGS = [
    (re.compile(rb"(?:[0-9a-f]{2}){6,}"), binascii.unhexlify),
    (re.compile(rb"[A-Za-z0-9+/]{8,}"), lambda run: base64.b64decode(run + b"==")),
]


def marked(name):
    """Return a value that `markers_in` reports as `name`."""
    return f"zqx{name}xqz"


def markers_in(content, depth=2):
    """Return the names of the markers in bytes, also within hex or Base64, or one in the other."""
    names = {name.decode() for name in _MARKER.findall(content)}
    if not depth:
        return names
    for pattern, decode in _ENCODINGS:
        decoded = []
        for run in set(pattern.findall(content)):
            with suppress(binascii.Error):
                decoded.append(decode(run))
        names |= markers_in(b"\0".join(decoded), depth - 1)
    return names


class Service:
    """A program on `backend`: "one node", "cluster" or "postgres". It keeps its data and ports."""

    def __init__(self, backend, folder, request):
        self.backend, self.folder, self.nodes = backend, folder, []
        self.url = request.getfixturevalue("database_url") if backend == "postgres" else None
        self.key_file = folder / "soma.key"
        self.key_file.write_bytes(bytes(range(32)))
        keys = folder / "keys"
        manifest = f'[package]\nname = "app"\n[auth]\nkeys = "file:{keys}"\n'
        (folder / "soma.toml").write_text(manifest)
        created = soma_output("auth", "new", "rita", "--role", "operator_readonly", "--keys", keys)
        self.operator = {"Authorization": "Bearer " + re.search(r"soma_\S+", created)[0]}

    @contextmanager
    def running(self, source, *options, count=1):
        """Serve a program in which `STRONG` and `EVENTUAL` stand for sections of a cluster."""
        for name, section in {"STRONG": STRONG, "EVENTUAL": EVENTUAL}.items():
            source = source.replace(name, section if self.backend == "cluster" else "")
        (self.folder / "app.cell").write_text(source)
        self.nodes = []
        with ExitStack() as stack:  # it kills them, because an orderly stop rewrites the files
            for number in range(count):
                node = self._start(f"n{number}", options)
                self.nodes.append(stack.enter_context(node).wait_ready())
            wait_until(lambda: len(node.status()["members"]) == count, "the nodes have met")
            yield self.nodes[0]

    def _start(self, name, options):
        store = ["--key-file", str(self.key_file)] if self.url else ["--data", "data"]
        if self.backend == "cluster" and self.nodes:
            store += ["--join", self.nodes[0].bus]
        program = self.folder / "app.cell"
        return ServedNode(self.folder, name, self.url, *store, *options, program=program)

    def soma(self, *words):
        """Return the output of a command, in which "NODE" stands for the first node's address."""
        node = self.nodes[0]
        address = node.address if self.url else node.bus
        words = [address if word == "NODE" else word for word in words]
        return node.run_beside("-m", "somac", *words).encode()

    def stored(self):
        """Return the data files, or a dump of the database."""
        if self.url is None:
            files = self.folder.glob("n*/data/**/*")
            return b"".join(file.read_bytes() for file in files if file.is_file())
        command = [postgres.PROGRAMS / "pg_dump", "--schema=soma", self.url]
        return subprocess.run(command, capture_output=True, check=True).stdout

    def backup(self):
        file = self.folder / "backup.json"
        file.unlink(missing_ok=True)
        source = [self.url, "--key-file", str(self.key_file)] if self.url else ["NODE"]
        self.soma("backup", *source, "-o", str(file))
        return file.read_bytes()

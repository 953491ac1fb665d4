"""A generated service on disk and on a node, used through HTTP and the `soma` commands."""

import atexit
import json
import shutil
import tempfile
import threading
import time
from contextlib import ExitStack, closing
from functools import cache, partial
from http.client import HTTPConnection, HTTPException
from itertools import count
from pathlib import Path

from somac.check import check
from somac.cli.pipeline.compile_pipeline import CompilationUnit, compile_in_memory
from somac.load import load
from somac.manifest import load_manifest
from somart.core.http.auth.api_keys import new_key
from tests.support.commands import call_soma
from tests.support.ports import free_port
from tests.support.postgres import PostgresServer
from tests.system.model.features.base import Mismatch, expect
from tests.system.model.laws.nodes import PACKAGE, TIMEOUT_SECONDS, PackageNode, SourceNode
from tests.system.model.laws.service_program import USERS, Call

_API_KEYS = {user: new_key(user, ()) for user in USERS}
_MANIFEST = '[package]\nname = "generated"\n[auth]\nkeys = "file:{keys}"\n'
_POLL_SECONDS = 0.01


@cache
def _postgres():
    server = PostgresServer()
    atexit.register(server.close)
    return server


@cache
def _build_folder():
    """Return the output folder of all builds, so that the vendored runtime keeps its bytecode."""
    folder = tempfile.mkdtemp(prefix="soma-laws-dist-")
    atexit.register(shutil.rmtree, folder)
    return folder


def expect_success(*words):
    """Run a command whose failure is a violation of the law."""
    done = call_soma(*words)
    expect(done.code == 0, f"soma {words[0]}: exit code {done.code}\n{done.output}")


class Deployment(ExitStack):
    """Laws set its public attributes before `launch`. Leaving its context removes everything."""

    def __init__(self, program):
        super().__init__()
        self.program = program
        self.overrides = {}
        """Fields of `ServeOptions` for a node that runs from source."""
        self.databases = 0
        """The number of PostgreSQL databases; none for embedded storage."""
        self.is_built = False
        self._folder = Path(self.enter_context(tempfile.TemporaryDirectory(prefix="soma-laws-")))
        self._numbers = count()
        self._node = None

    def __exit__(self, *details):
        if self._node is not None:
            self.callback(self._node.stop)  # the last callback runs first
        return super().__exit__(*details)

    def new_path(self, suffix=""):
        return self._folder / f"{next(self._numbers)}{suffix}"

    def check(self):
        """Write the project, and return its diagnostics."""
        files = self.program.files()
        files["soma.toml"] = _MANIFEST.format(keys=self._folder / "api.keys")
        files["api.keys"] = "\n".join(record.line() for _, record in _API_KEYS.values())
        for name, text in files.items():
            (self._folder / name).parent.mkdir(exist_ok=True)
            (self._folder / name).write_text(text, "utf-8")
        return self._load()

    def _load(self):
        main = self._folder / "app.cell"
        loaded = load(main)
        if loaded.program is None:
            return loaded.diagnostics
        self._unit = CompilationUnit(main, loaded.program, load_manifest(str(main))[0])
        return (*loaded.diagnostics, *check(loaded.program, self._unit.manifest))

    def launch(self):
        """Compile the checked program, and start it without data."""
        if self.is_built:
            expect_success(
                "build", self._unit.path, "-o", _build_folder(), "--package", PACKAGE, "--eval"
            )
            self._start_node = partial(PackageNode, _build_folder(), self.new_path(".log"))
        else:
            self._start_node = partial(SourceNode, compile_in_memory(self._unit), self.overrides)
        self._port = free_port()
        self.replace_storage()
        self.start()

    def replace_storage(self):
        """Give the next node empty storage, and return the options that name it."""
        urls = [self.enter_context(_postgres().database()) for _ in range(self.databases)]
        self._database_options = [f"--database={url}" for url in urls]
        self._data_options = [f"--data={self.new_path()}"]
        return self._database_options or self._data_options

    @property
    def endpoint(self):
        """The arguments with which a command reaches the node."""
        return [f"127.0.0.1:{self._port}", *self._database_options]

    @property
    def data_source(self):
        """The arguments with which a command reads all data."""
        return self._database_options or self.endpoint

    def start(self):
        storage = [*self._data_options, *self._database_options]
        self._node = self._start_node([f"--port={self._port}", *storage])
        self._wait_until(self._is_ready, "start")

    def stop(self):
        node, self._node = self._node, None
        expect(node.stop(), f"stop: the node has failed\n{node.log()}")

    def _is_ready(self):
        try:
            return self.send(Call("GET", "/__soma/ready"))[0] == 200
        except Mismatch:
            return False

    def _wait_until(self, condition, subject):
        deadline = time.monotonic() + TIMEOUT_SECONDS
        while not condition():
            expect(self._node.is_running(), f"{subject}: the node has exited\n{self._node.log()}")
            expect(time.monotonic() < deadline, f"{subject}: timed out\n{self._node.log()}")
            threading.Event().wait(_POLL_SECONDS)

    def send(self, call):
        """Return the status, the content type and the body of the response to a call."""
        headers = {"Content-Type": call.media_type} if call.body else {}
        if call.user:
            headers |= self._credentials(call.user)
        try:
            with closing(HTTPConnection("127.0.0.1", self._port, TIMEOUT_SECONDS)) as connection:
                connection.request(call.method, call.target, call.body, headers)
                response = connection.getresponse()
                body = response.read().decode(errors="backslashreplace")
        except (OSError, HTTPException) as error:
            raise Mismatch(f"no response: {call}: {error!r}\n{self._node.log()}") from None
        expect(response.status < 500, f"server error: {call}: {body}\n{self._node.log()}")
        return response.status, response.getheader("Content-Type"), body

    def _credentials(self, user):
        return {"X-API-Key": _API_KEYS[user][0]}

    def settle(self):
        """Wait for the jobs and timeouts that are about to run."""

        def is_idle():
            return not json.loads(self.send(Call("GET", "/pending"))[2])["result"]

        if self.program.pending:
            self._wait_until(is_idle, "background work")

    def export(self, form):
        """Run `soma export`, and return the path of its output."""
        path = self.new_path("" if form == "csv" else f".{form}")
        expect_success("export", *self.data_source, "--format", form, "-o", path)
        return path

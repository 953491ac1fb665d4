"""A `soma` executable for shell scripts, whose commands are forked like those of `forked.py`."""

import marshal
import os
import shlex
import socket
import socketserver
import sys
import threading
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest

from tests.support import forked
from tests.support.fork_server import REQUEST_BYTES

INSTALLED = Path(sys.executable).with_name("soma")
CLIENT = Path(__file__).with_name("script_client.py")
# Unlike `python -c`, the installed command does not import from the current directory.
MAIN = "import sys; del sys.path[0]; from somac.cli import main; main()"


class _Command(socketserver.BaseRequestHandler):
    """Starts one command, and replies with its process id and later with its exit code."""

    def handle(self):
        request, streams, _, _ = socket.recv_fds(self.request, REQUEST_BYTES, 3)
        arguments, folder, environment = marshal.loads(request)
        environment.pop("PYTHON", None)  # `forked` would take it for a setting of the interpreter
        options = dict(zip(("stdin", "stdout", "stderr"), streams, strict=True))
        command = [sys.executable, "-c", MAIN, *arguments]
        with forked.Popen(command, cwd=folder, env=environment, **options) as process:
            self.server.processes.append(process)
            for stream in streams:
                os.close(stream)
            self.request.send(b"%d" % process.pid)
            self.request.send(b"%d" % process.wait())


class _Server(socketserver.ThreadingUnixStreamServer):
    socket_type = socket.SOCK_SEQPACKET

    def __init__(self, address):
        super().__init__(address, _Command)
        self.processes = []


def _write_script(path, *command):
    path.write_text(f'#!/bin/sh\nexec {shlex.join(map(str, command))} "$@"\n', "utf-8")
    path.chmod(0o755)
    return path


@pytest.fixture
def script_soma():
    """The path of the executable. Scripts find a `python` beside it, as in a venv."""
    # `tmp_path` is too long for the address of a socket.
    with TemporaryDirectory() as folder, _Server(f"{folder}/socket") as server:
        _write_script(Path(folder, "python"), sys.executable)
        settings = server.server_address, INSTALLED, os.readlink("/proc/self/ns/net")
        threading.Thread(target=server.serve_forever, args=(0.05,)).start()
        yield _write_script(Path(folder, "soma"), sys.executable, "-IS", CLIENT, *settings)
        server.shutdown()
        for process in server.processes:
            process.kill()

"""Runs each command in a fork of a process that has already imported the compiler.

A command still gets its own process, directory, environment and streams, but skips the imports
that take most of its time. `test_interpreters.py` runs the commands in fresh interpreters.
"""

from __future__ import annotations

import gc
import json
import os
import runpy
import signal
import subprocess
import sys
from importlib import import_module
from pathlib import Path
from tempfile import TemporaryDirectory

TIMEOUT_SECONDS = 120
PRELOADED = (
    *("somac.cli.commands", "somac.cli.run", "somac.check", "somac.verify", "somac.prove"),
    *("somac.explore", "somac.codegen.package", "somart.api", "somart.node.process"),
    *("black", "jinja2", "pytest"),
)


class ForkServer:
    """The client of a preloaded process, which ends when it is closed."""

    def __init__(self) -> None:
        self._process = subprocess.Popen(
            [sys.executable, "-P", __file__],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
        )

    def run(
        self, argv: list[str], folder: Path, env: dict[str, str], stdin: str = ""
    ) -> tuple[str, str, int]:
        """Run `python -m ARGV…`, and return its stdout, stderr and exit code."""
        with TemporaryDirectory() as streams:
            Path(streams, "0").write_bytes(stdin.encode())
            print(
                json.dumps([argv, str(folder), env, streams]), file=self._process.stdin, flush=True
            )
            code = int(self._process.stdout.readline())
            out, err = (Path(streams, name).read_bytes().decode() for name in "12")
            return out, err, code

    def close(self) -> None:
        self._process.communicate(timeout=TIMEOUT_SECONDS)


def _run_child(argv: list[str], folder: str, env: dict[str, str], streams: str) -> None:
    signal.alarm(TIMEOUT_SECONDS)
    for descriptor in range(3):
        os.dup2(os.open(f"{streams}/{descriptor}", os.O_RDWR | os.O_CREAT, 0o600), descriptor)
    os.chdir(folder)
    os.environ.clear()
    os.environ.update(env)
    sys.argv = argv
    runpy.run_module(argv[0], run_name="__main__", alter_sys=True)


def _serve() -> None:
    for module in PRELOADED:
        import_module(module)
    gc.freeze()
    # `sys.stdin` and `sys.stdout` stay unused, so that a child finds their buffers empty.
    with open(os.dup(0)) as requests:
        for request in requests:
            if (child := os.fork()) == 0:
                _run_child(*json.loads(request))
                return
            os.write(1, b"%d\n" % os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]))


if __name__ == "__main__":
    _serve()

"""`Popen` and `run` that start `python -m` and `python -c` without importing Soma again.

Imports take most of the CPU time of a short-lived node or command, so the process is forked from
`fork_server.py`. It is still a child of the test, with its own directory, environment and streams.
A command that a fork cannot reproduce starts normally, as do all commands outside pytest or with
`TEST_FORK=0`.

Forks share their imported modules and their hash seed. Use `subprocess` to test what a process
imports, how much memory it needs, or that a result does not depend on the seed.
"""

import atexit
import ctypes
import inspect
import json
import os
import signal
import socket
import subprocess
import sys
import threading
from functools import cache
from pathlib import Path

_READ_AT_STARTUP = ("PYTHON", "LD_", "LC_", "LANG", "TZ", "MALLOC")
_SUPPORTED_OPTIONS = {"cwd", "env", "stdin", "stdout", "stderr", "text", "encoding"}
_PR_SET_CHILD_SUBREAPER = 36
_EXECUTE_CHILD = inspect.signature(subprocess.Popen._execute_child)
_LOCK = threading.Lock()


def _fixed_settings(environment):
    """Return what a fork inherits from the server instead of the test."""
    variables = {
        name: value for name, value in environment.items() if name.startswith(_READ_AT_STARTUP)
    }
    ignored = {number for number in signal.Signals if signal.getsignal(number) == signal.SIG_IGN}
    return variables, ignored, os.readlink("/proc/thread-self/ns/net")


_ENVIRONMENT = dict(os.environ)
_IS_ENABLED = (
    sys.platform == "linux"
    and "PYTEST_VERSION" in os.environ
    and os.environ.get("TEST_FORK") != "0"
)
_SETTINGS = _IS_ENABLED and _fixed_settings(_ENVIRONMENT)


@cache
def _server():
    """Start the server, which ends when the returned socket is closed."""
    ours, theirs = socket.socketpair(type=socket.SOCK_SEQPACKET)
    command = [sys.executable, "-P", Path(__file__).with_name("fork_server.py")]
    with theirs:
        process = subprocess.Popen(
            command, stdin=theirs, stdout=subprocess.DEVNULL, env=_ENVIRONMENT, cwd="/"
        )
    atexit.register(process.wait)
    atexit.register(ours.close)
    atexit.register(ours.shutdown, socket.SHUT_RDWR)
    return ours


def _fork(request, streams):
    """Return the id of a new process, which the kernel has made a child of this one."""
    prctl = ctypes.CDLL(None).prctl
    with _LOCK:
        assert prctl(_PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0) == 0, "set TEST_FORK=0 on this system"
        try:
            socket.send_fds(_server(), [json.dumps(request, default=os.fspath).encode()], streams)
            return int(_server().recv(32))
        except BaseException:
            _server.cache_clear()  # a late reply must not be taken for that of the next request
            raise
        finally:
            prctl(_PR_SET_CHILD_SUBREAPER, 0, 0, 0, 0)


class Popen(subprocess.Popen):
    """Replaces only the creation of the process, for which the base class has no public hook."""

    def __init__(self, command, **options):
        environment = dict(os.environ if options.get("env") is None else options["env"])
        self._request = command[1:], os.path.abspath(options.get("cwd") or "."), environment
        self.is_forked = (
            _IS_ENABLED
            and list(command[:2]) in ([sys.executable, "-m"], [sys.executable, "-c"])
            and options.keys() <= _SUPPORTED_OPTIONS
            and _fixed_settings(environment) == _SETTINGS
        )
        super().__init__(command, **options)

    def _execute_child(self, *arguments):
        if not self.is_forked:
            super()._execute_child(*arguments)
            return
        named = _EXECUTE_CHILD.bind(self, *arguments).arguments
        ends = named["p2cread"], named["c2pwrite"], named["errwrite"]
        self.pid = _fork(self._request, [own if end == -1 else end for own, end in enumerate(ends)])
        self._child_created = True
        pipes = "p2cread", "p2cwrite", "c2pread", "c2pwrite", "errread", "errwrite"
        self._close_pipe_fds(*(named[name] for name in pipes))


def run(command, *, input=None, capture_output=False, timeout=None, check=False, **options):
    """Do what `subprocess.run` does."""
    if input is not None:
        options["stdin"] = subprocess.PIPE
    if capture_output:
        options |= {"stdout": subprocess.PIPE, "stderr": subprocess.PIPE}
    with Popen(command, **options) as process:
        try:
            output, errors = process.communicate(input, timeout)
        finally:
            process.kill()
    done = subprocess.CompletedProcess(command, process.returncode, output, errors)
    if check:
        done.check_returncode()
    return done

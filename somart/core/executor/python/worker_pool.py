"""The node's side of the worker processes that run `process` handlers (design/jobs.md)."""

import errno
import json
import os
import signal
import socket
import subprocess
import sys
import time
from collections.abc import Callable, Sequence
from contextlib import ExitStack, suppress
from typing import Any

import trio

from ...base import limits, system
from ...base.byte_sizes import EXAMPLE, bytes_of
from ...errors import type_error
from ...values import Value
from . import worker_process
from .call_state import CallState
from .function_loader import REQUESTS
from .worker_process import (
    SHUTDOWN_SIGNALS,
    STOP_SIGNAL,
    decode_message,
    encode_message,
    packed,
)

MEMORY_VARIABLE = "SOMA_PYTHON_WORKER_MEMORY"

_MAIN = (
    "import importlib, json, sys; sys.path[:] = json.loads(sys.argv[1]);"
    " importlib.import_module(sys.argv[2]).main(*map(int, sys.argv[3:]))"
)


class WorkerExited(Exception):
    """The worker process exited before it responded."""


class PythonWorker:
    """A `Runner` that is a process, and the leader of a process group with all that it starts."""

    def __init__(self) -> None:
        if not system.IS_UNIX:
            raise OSError(errno.ENOSYS, system.NEEDS_UNIX)
        self._socket, theirs = socket.socketpair()
        self._stream = trio.SocketStream(trio.socket.from_stdlib_socket(self._socket))
        lifeline, held = os.pipe()
        self._lifeline = os.fdopen(held, "wb")
        with theirs, os.fdopen(lifeline, "rb"), ExitStack() as stack:
            mask = signal.pthread_sigmask(signal.SIG_BLOCK, SHUTDOWN_SIGNALS)
            stack.callback(signal.pthread_sigmask, signal.SIG_SETMASK, mask)
            inherited = theirs.fileno(), lifeline
            program = ["-u", "-c", _MAIN, json.dumps(sys.path), worker_process.__name__]
            self._process = subprocess.Popen(
                [sys.executable, *program, *map(str, inherited)],
                stdin=subprocess.DEVNULL,
                pass_fds=inherited,
                start_new_session=True,
            )
        self.is_busy = self.was_stopped = False

    async def start(
        self, folder: str, target: str, args: Sequence[Value] | None, call: CallState, emits: bool
    ) -> None:
        seconds = str(call.seconds_left())  # JSON has no infinity
        request = encode_message(
            [folder, target, packed(args), call.key, call.number, seconds, emits]
        )
        self.is_busy = True
        await self._send(request)

    async def receive(self) -> Any:
        line = bytearray()
        while not line.endswith(b"\n"):  # the worker sends no second message unasked
            try:
                part = await self._stream.receive_some()
            except trio.BrokenResourceError, trio.ClosedResourceError:
                raise WorkerExited from None
            if not part:
                raise WorkerExited
            line += part
        message = decode_message(bytes(line))
        self.is_busy = isinstance(message, REQUESTS)
        return message

    async def resume(self, reply: Value = None) -> None:
        await self._send(encode_message(reply))

    def request_stop(self) -> None:
        self.was_stopped = True
        os.kill(self._process.pid, signal.Signals[STOP_SIGNAL])

    async def _send(self, data: bytes) -> None:
        try:
            await self._stream.send_all(data)
        except trio.BrokenResourceError, trio.ClosedResourceError:
            raise WorkerExited from None

    def resident_bytes(self) -> int | None:
        """Return the size of the process in RAM, or None on a system without `/proc`."""
        return system.resident_bytes(self._process.pid)

    def request_exit(self) -> None:
        """Make an idle worker end by itself, so that it runs its exit hooks."""
        with suppress(OSError):
            self._socket.shutdown(socket.SHUT_WR)

    def wait_for_exit(self, deadline: float) -> None:
        """Block until the process has ended, or until `time.monotonic` reaches `deadline`."""
        with suppress(OSError):
            self._socket.settimeout(max(0.0, deadline - time.monotonic()))
            self._socket.recv(1)

    def kill(self, then: Callable[[], object]) -> None:
        """Kill the process group without waiting. Another thread calls `then` once it has died.

        Only this reaps the process, so its id cannot have been reused.
        """
        with suppress(ProcessLookupError, PermissionError):
            os.killpg(self._process.pid, signal.SIGKILL)
        self._socket.close()  # trio's `close` needs a running event loop
        self._lifeline.close()

        def deliver(_: object) -> None:
            with suppress(trio.RunFinishedError):
                then()

        trio.lowlevel.start_thread_soon(self._process.wait, deliver)


class WorkerPool:
    """An app's worker processes. Raises SomaError if the memory limit is invalid."""

    def __init__(self) -> None:
        self._idle: list[PythonWorker] = []
        self._busy: set[PythonWorker] = set()
        setting = os.environ.get(MEMORY_VARIABLE)
        largest = bytes_of(setting) if setting else limits.PYTHON_WORKER_BYTES
        if largest is None:
            raise type_error(f"{MEMORY_VARIABLE} must be a size such as {EXAMPLE}")
        self._largest = largest

    @property
    def has_idle(self) -> bool:
        """Whether `take` would return a worker that has been used before, and may have died."""
        return bool(self._idle)

    def take(self) -> PythonWorker:
        """Return an idle worker, or start one. Raises OSError."""
        worker = self._idle.pop() if self._idle else PythonWorker()
        self._busy.add(worker)
        return worker

    def release(self, worker: PythonWorker, then: Callable[[], None] = lambda: None) -> None:
        """Keep a worker for the next call, or kill it. Call `then` once it no longer works."""
        if worker not in self._busy:  # the pool is closed
            then()
            return
        self._busy.remove(worker)
        if worker.is_busy or worker.was_stopped or self._is_too_large(worker):
            token = trio.lowlevel.current_trio_token()
            worker.kill(lambda: token.run_sync_soon(then))
        else:
            self._idle.append(worker)
            then()

    def _is_too_large(self, worker: PythonWorker) -> bool:
        size = worker.resident_bytes()
        if size is None or size <= self._largest:
            return False
        sys.stderr.write(
            f"[python] replacing a worker process of {size >> 20} MiB:"
            f" {MEMORY_VARIABLE} is {self._largest >> 20} MiB\n"
        )
        return True

    def close(self) -> None:
        """Give the idle workers time to exit, and kill whatever is left."""
        deadline = time.monotonic() + limits.EXIT_HOOK_SECONDS
        for worker in self._idle:
            worker.request_exit()
        for worker in self._idle:
            worker.wait_for_exit(deadline)
        for worker in (*self._idle, *self._busy):
            worker.kill(lambda: None)
        self._idle.clear()
        self._busy.clear()

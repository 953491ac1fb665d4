"""A worker process that calls Python functions for a node, one at a time (decision 026).

Requests and responses are lines on the process's standard input and output, in the encoding that
slots use for values.
"""

from __future__ import annotations

import json
import os
import signal
import sys
from collections.abc import Sequence
from typing import Any, BinaryIO

from ...errors import SomaError
from ...storage.value_codec import decode, encode
from ...values import Value
from .function_loader import InvalidResult, PythonFailure, call_function

_BEGIN = (
    "import importlib, json, sys; sys.path[:] = json.loads(sys.argv[1]);"
    " importlib.import_module(sys.argv[2]).main()"
)


class WorkerExited(Exception):
    """The worker process exited before it responded."""


class PythonWorker:
    """The node's handle to a worker process. `ask` blocks, so call it from a thread."""

    def __init__(self) -> None:
        command = [sys.executable, "-c", _BEGIN, json.dumps(sys.path), __name__]
        self.loaded: set[str] = set()
        import subprocess  # lazy: few programs need a worker process

        self._process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE)

    def ask(self, folder: str, target: str, args: Sequence[Any] | None) -> Any:
        """Run `call_function` in the worker and return its result.

        Raises WorkerExited, or SomaError if the arguments are nested too deeply.
        """
        question = _line([folder, target, args])
        process = self._process
        assert process.stdin is not None
        assert process.stdout is not None
        try:
            process.stdin.write(question)
            process.stdin.flush()
            answer = process.stdout.readline()
        except (OSError, ValueError) as error:  # it exited, or its pipes were closed
            raise WorkerExited from error
        if not answer.endswith(b"\n"):
            raise WorkerExited
        kind, found = _read(answer)
        return found if kind == _VALUE else _KINDS[kind](*found)

    def end(self) -> None:
        """Kill the process and close its pipes."""
        self._process.kill()
        self._process.wait()
        for stream in (self._process.stdin, self._process.stdout):
            try:
                if stream is not None:
                    stream.close()
            except OSError:  # it had not read everything that was sent
                continue


def main() -> None:
    """Serve requests until the node closes stdin. Output from functions goes to the node's log."""
    signal.signal(signal.SIGINT, signal.SIG_IGN)  # Ctrl-C reaches the worker as well as the node
    answers = os.fdopen(os.dup(1), "wb")
    os.dup2(2, 1)
    _serve_requests(sys.stdin.buffer, answers)


def _serve_requests(questions: BinaryIO, answers: BinaryIO) -> None:
    for question in questions:
        found = call_function(*_read(question))
        failed = isinstance(found, PythonFailure | InvalidResult)
        try:
            answer = _line([type(found).__name__, list(found)] if failed else [_VALUE, found])
        except SomaError as error:
            answer = _line([InvalidResult.__name__, [str(error)]])
        answers.write(answer)
        answers.flush()


_VALUE = "value"
_KINDS: dict[str, type[PythonFailure] | type[InvalidResult]] = {
    "PythonFailure": PythonFailure,
    "InvalidResult": InvalidResult,
}


def _line(values: list[Value]) -> bytes:
    """Encode values as one line, which is safe because JSON escapes line breaks."""
    return f"{encode(values)[1]}\n".encode()


def _read(line: bytes) -> Any:
    return decode("json", line.decode())

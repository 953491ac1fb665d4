"""A process that calls functions of Python, one after the other, for a node (decision 026).

Questions and answers are lines on the process's standard input and output, in the form in which
memory stores values.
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
    """The process has ended before it had an answer."""


class PythonWorker:
    """The node's side. `ask` blocks: it is called in a thread."""

    def __init__(self) -> None:
        command = [sys.executable, "-c", _BEGIN, json.dumps(sys.path), __name__]
        self.loaded: set[str] = set()
        import subprocess  # few programs have handlers in Python that need a process

        self._process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE)

    def ask(self, folder: str, target: str, args: Sequence[Any] | None) -> Any:
        """What `call_function` gives there. Raises Ended, and SomaError for arguments that are
        nested too deeply."""
        question = _line([folder, target, args])
        process = self._process
        assert process.stdin is not None
        assert process.stdout is not None
        try:
            process.stdin.write(question)
            process.stdin.flush()
            answer = process.stdout.readline()
        except (OSError, ValueError) as error:  # it has ended, or been closed in the meantime
            raise WorkerExited from error
        if not answer.endswith(b"\n"):
            raise WorkerExited
        kind, found = _read(answer)
        return found if kind == _VALUE else _KINDS[kind](*found)

    def end(self) -> None:
        """Ends the process, whatever it does."""
        self._process.kill()
        self._process.wait()
        for stream in (self._process.stdin, self._process.stdout):
            try:
                if stream is not None:
                    stream.close()
            except OSError:  # it had not taken all that was sent
                continue


def main() -> None:
    """The other side, until the node closes the way in. What functions print goes to the log."""
    signal.signal(signal.SIGINT, signal.SIG_IGN)  # whoever stops the node sends it to both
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
    """JSON has no line breaks but those that are escaped."""
    return f"{encode(values)[1]}\n".encode()


def _read(line: bytes) -> Any:
    return decode("json", line.decode())

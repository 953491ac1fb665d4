"""The main program of a worker process, which calls Python functions one at a time.

Messages are lines on a socket, in the encoding that slots use for values. `worker_pool.py` has the
node's side. See design/jobs.md.
"""

import os
import select
import signal
import sys
from collections.abc import Callable
from datetime import date, datetime
from functools import partial
from typing import Any, BinaryIO
from uuid import UUID
lazy import fcntl

from ...base.system import IS_LINUX
from ...errors import SomaError
from ...storage.value_codec import decode, encode
from ...values import Value, Variant
from ...values.python_variants import PythonVariant, python_variant
from .call_state import CallState
from .function_loader import (
    REQUESTS,
    AllValues,
    InvalidResult,
    PythonFailure,
    Stopped,
    call_function,
)

STOP_SIGNAL = "SIGURG"
"""Sets `stop_requested`. Libraries rarely use this signal, and it is ignored by default."""

SHUTDOWN_SIGNALS = (signal.SIGTERM, signal.SIGINT)
"""Blocked from the worker's start until it can ignore them."""

_PACKED = "Python argument"
_MAKERS: dict[str, Callable[..., Any]] = {
    "enum": python_variant,
    "UUID": UUID,
    "date": date.fromisoformat,
    "datetime": datetime.fromisoformat,
}
_VALUE = "value"
_KINDS = {
    kind.__name__: kind for kind in (AllValues, InvalidResult, PythonFailure, Stopped, *REQUESTS)
}


def main(channel: int, lifeline: int) -> None:
    """Serve the requests on `channel`. The node holds the other end of the pipe `lifeline`."""
    _leave_shutdown_to_node()
    _end_with_node(lifeline)
    os.dup2(2, 1)  # the output of functions goes to the node's log
    os.set_inheritable(channel, False)
    # A forked child that kept the socket open would hide this process's death from the node.
    os.register_at_fork(after_in_child=partial(os.dup2, 0, channel, inheritable=False))
    # The socket stays open during the exit hooks, because the node waits for it to close.
    with (
        open(channel, "rb", closefd=False) as requests,
        open(channel, "wb", closefd=False) as responses,
    ):
        for request in requests:
            _serve(request, requests, responses)


def _serve(request: bytes, requests: BinaryIO, responses: BinaryIO) -> None:
    folder, target, args, key, number, seconds, emits = decode_message(request)
    call = CallState(key, number, float(seconds))

    def send(message: Any) -> None:
        responses.write(encode_message(message))
        responses.flush()

    def exchange(message: object) -> Value:
        send(message)
        return decode_message(requests.readline())

    call.exchange, call.emits = exchange, emits
    signal.signal(signal.Signals[STOP_SIGNAL], lambda *_: setattr(call, "stop_requested", True))
    try:
        send(call_function(folder, target, _unpacked(args), call))
    except SomaError as error:  # nested too deeply
        send(InvalidResult(str(error)))


def _leave_shutdown_to_node() -> None:
    """Ignore the signals that stop a whole service, so that the node can let its calls finish.

    Children must stay terminable. Unlike SIG_IGN, a handler is not inherited by a new program. A
    forked child removes it before any of these signals can arrive.
    """
    masks: list[set[Any]] = []

    def block() -> None:
        masks.append(signal.pthread_sigmask(signal.SIG_BLOCK, SHUTDOWN_SIGNALS))

    def unblock() -> None:
        signal.pthread_sigmask(signal.SIG_SETMASK, masks.pop())

    def ignore(*_: object) -> None:
        pass

    def restore() -> None:
        for number in SHUTDOWN_SIGNALS:
            if signal.getsignal(number) is ignore:
                signal.signal(number, signal.SIG_DFL)
        unblock()

    for number in SHUTDOWN_SIGNALS:
        signal.signal(number, ignore)
    signal.pthread_sigmask(signal.SIG_UNBLOCK, SHUTDOWN_SIGNALS)
    os.register_at_fork(before=block, after_in_parent=unblock, after_in_child=restore)


def _end_with_node(lifeline: int) -> None:
    """Have the kernel kill this process group when the node's end of the pipe is closed.

    Unlike a watching thread, this also works while a C extension holds the GIL.
    """
    if IS_LINUX:
        fcntl.fcntl(lifeline, fcntl.F_SETOWN, -os.getpgrp())
        fcntl.fcntl(lifeline, fcntl.F_SETSIG, signal.SIGKILL)
        fcntl.fcntl(lifeline, fcntl.F_SETFL, os.O_ASYNC)
    closed = select.poll()
    closed.register(lifeline)
    if closed.poll(0):
        sys.exit()


def packed(argument: Any) -> Value:
    """Return an argument in which each Python object is a variant that a message can hold."""
    if isinstance(argument, PythonVariant):
        return Variant(_PACKED, "enum", (argument.variant, argument.value))
    if isinstance(argument, UUID | date):
        return Variant(_PACKED, type(argument).__name__, (str(argument),))
    return _with_parts(argument, packed)


def _unpacked(value: Value) -> Any:
    if type(value) is Variant and value.type_name == _PACKED:
        return _MAKERS[value.name](*value.payload.values())
    return _with_parts(value, _unpacked)


def _with_parts(value: Any, convert: Callable[[Any], Any]) -> Any:
    if type(value) is Variant:
        return value.with_payload(convert(value.payload))
    if type(value) is dict:
        return {key: convert(item) for key, item in value.items()}
    return [convert(item) for item in value] if type(value) is list else value


def encode_message(message: Any) -> bytes:
    """Encode a value or one of `_KINDS` as one line. Raises SomaError if it is too deep."""
    kind = type(message).__name__
    tagged = [kind, list(message)] if kind in _KINDS else [_VALUE, message]
    return f"{encode(tagged)[1]}\n".encode()


def decode_message(line: bytes) -> Any:
    """Return the message that `encode_message` has encoded."""
    kind, content = decode("json", line.decode())
    return content if kind == _VALUE else _KINDS[kind](*content)

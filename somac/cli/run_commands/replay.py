"""`soma run --record` and `soma replay`: a log of calls, with one JSON object per line.

Each line is `{"args", "cell", "handler", "nondet", "result", "ts", "v"}`. `nondet` lists the call's
nondeterministic inputs in order, as `{"fn", "value"}`. A replay reads these values from the log. It
starts with empty memory, so it only reproduces a log that also did.
"""

from __future__ import annotations

import json
import os
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager, redirect_stdout, suppress
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any

from ...load import os_message
from ..base.process_setup import with_deep_stack
from ..base.source_discovery import log_path_of
from ..base.terminal import print_error, print_stderr, print_stdout
from ..pipeline.compile_pipeline import compile_in_memory, read_runnable

if TYPE_CHECKING:
    from somart.core.executor.app import App
    from somart.core.executor.command_line_arguments import EntryCall
    from somart.core.model.wire_form import WireForm
    from somart.core.txn.replay_recording import Recording, Taken
    from somart.core.values import Value

VERSION = 1


class InvalidReplayLog(Exception):
    """The log cannot be read. The message gives the reason."""


@dataclass(frozen=True, slots=True)
class RecordedCall:
    """A logged call. `result` is JSON, and `ts` is the end time in Unix milliseconds."""

    cell: str
    handler: str
    args: list[Any]
    result: str
    ts: int
    nondet: tuple[Taken, ...]
    names: tuple[str, ...]


def append_entry(
    log: Path, entry: EntryCall, result: Value, tape: Recording, to_wire: WireForm
) -> int:
    """Append a call to the log and return the exit code."""
    from somart.core.base.atomic_files import private_opener
    from somart.core.values.json_codec import to_json

    line = {
        "args": list(entry.args),
        "cell": entry.cell,
        "handler": entry.handler,
        "nondet": [{"fn": name, "value": value} for name, value in tape.taken],
        "result": result,
        "ts": time.time_ns() // 1_000_000,
        "v": VERSION,
    }
    print_stderr(f"[record] writing replay log → {log}")
    try:
        with open(
            log, "a", encoding="utf-8", errors="backslashreplace", opener=private_opener
        ) as file:
            file.write(to_json(to_wire(line)) + "\n")
    except OSError as error:
        print_error(f"cannot write '{log}': {os_message(error)}")
        return 1
    return 0


def replay_log(path: str, log: str | None, at: int | None) -> int:
    """Run `soma replay`. Return 1 if a call diverges or the program or log cannot be read."""
    return with_deep_stack(partial(_replay, path, log, at))


def _replay(path: str, log: str | None, at: int | None) -> int:
    unit = read_runnable(path)
    if unit is None:
        return 1
    try:
        calls = [call for call in _read(_log_path(path, log)) if at is None or call.ts <= at]
    except InvalidReplayLog as error:
        print_error(str(error))
        return 1
    from somart.core.backends.sqlite.engine import StandaloneEngine
    from somart.core.executor.app import App

    spec = compile_in_memory(unit)
    with (spec.app_class or App)(spec, StandaloneEngine(None)) as app:
        good = sum(_replay_call(app, number, call) for number, call in enumerate(calls, 1))
    print_stdout(f"replayed {len(calls)} entries: {good} ok, {len(calls) - good} diverged")
    return 0 if good == len(calls) else 1


def _log_path(path: str, log: str | None) -> Path:
    return log_path_of(path) if log is None else Path(log)


# --- reading the log ------------------------------------------------------------------------------


def _read(path: Path) -> Iterator[RecordedCall]:
    try:
        lines = path.read_text("utf-8").split("\n")
    except OSError as error:
        raise InvalidReplayLog(f"cannot read '{path}': {os_message(error)}") from error
    except UnicodeDecodeError as error:
        raise InvalidReplayLog(f"'{path}' is not UTF-8 (byte {error.start})") from error
    for number, line in enumerate(lines, 1):
        if line.strip():
            try:
                yield _recorded(json.loads(line))
            except (ValueError, KeyError, TypeError, RecursionError) as error:
                raise InvalidReplayLog(
                    f"{path}:{number} is not a valid log entry: {error}"
                ) from error


def _recorded(data: Any) -> RecordedCall:
    """Parse one log entry. Raises ValueError, KeyError or TypeError if it is malformed."""
    if data["v"] != VERSION:
        raise ValueError(f"version {data['v']}, expected version {VERSION}")
    if not (isinstance(data["args"], list) and isinstance(data["ts"], int)):
        raise ValueError("'args' must be a list and 'ts' an integer")
    noted = data["nondet"]
    pairs = tuple((str(n["fn"]), n["value"]) for n in noted if isinstance(n, dict))
    names = tuple(str(n["fn"] if isinstance(n, dict) else n) for n in noted)
    result = json.dumps(data["result"])
    cell, handler = str(data["cell"]), str(data["handler"])
    return RecordedCall(cell, handler, data["args"], result, data["ts"], pairs, names)


# --- replaying a call -----------------------------------------------------------------------------


def _replay_call(app: App, number: int, call: RecordedCall) -> bool:
    """Replay one call with its output muted, print the outcome and return whether it matched."""
    from somart.core.txn.replay_recording import Recording

    tape = Recording(call.nondet)
    with _muted(), tape.running():
        found = _result(app, call)
    title = f"#{number} {call.cell}.{call.handler}({_format_args(call.args)})"
    if found == call.result:
        print_stdout(f"{title} ok")
        return True
    print_stdout(f"{title} DIVERGED")
    print_stdout(f"  recorded: {call.result}")
    print_stdout(f"  replayed: {found}")
    if outside := sorted({*call.names, *tape.missed, *tape.left}):
        print_stdout(f"  external inputs: {' '.join(outside)}")
    sys.stdout.flush()
    return False


@contextmanager
def _muted() -> Iterator[None]:
    with open(os.devnull, "w", encoding="utf-8") as nowhere, redirect_stdout(nowhere):
        yield


def _result(app: App, call: RecordedCall) -> str:
    from somart.core.context.call_context import SYSTEM
    from somart.core.errors import SomaError
    from somart.core.executor.interior_runner import call_at
    from somart.core.values.json_codec import to_json

    try:
        args, caller = _arguments(app, call), None
        if app.policies is not None and "." not in call.cell:
            caller = app.policies.caller_in(app.lookup(call.cell, call.handler)[0], args)
        caller = caller if caller and caller.user else SYSTEM
        result = call_at(app, call.cell, call.handler, args, caller)
        return json.dumps(json.loads(to_json(app.spec.to_wire(result))))
    except SomaError as error:
        return f"error: {error}"


def _arguments(app: App, call: RecordedCall) -> list[Value]:
    """Restore the variants and Decimals in JSON arguments, if the handler still accepts them."""
    from somart.core.validation.handler_signature import HandlerContract, ValidationError

    with suppress(StopIteration, KeyError, ValidationError):
        info = app.spec.cell_at(call.cell).soma_handlers[call.handler]
        return HandlerContract(info, app.codecs).values(call.args)
    return call.args


def _format_args(args: list[Any]) -> str:
    from somart.core.values.json_codec import to_json

    return ", ".join(to_json(arg) for arg in args)

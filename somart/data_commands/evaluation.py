"""The node's side of `soma eval`: runs an operator's code as one transaction (design/schemas.md).

The only Python that this executes is what the node's own compiler has generated.
"""

import json
import os
import sys
from collections.abc import Awaitable, Callable, Iterable, Iterator
from contextlib import suppress
from importlib.util import find_spec
from inspect import isawaitable
from pathlib import Path
from time import monotonic
from types import FunctionType, MethodType, ModuleType
from typing import Any

import msgspec
import trio

from ..core.base import limits
from ..core.base.data_files import InMemoryFiles
from ..core.base.generated_modules import execute_module
from ..core.base.log_escaping import printable
from ..core.context.call_context import BY_HAND, SYSTEM, Identity, call_scope
from ..core.errors import FAILURES, FINAL, UNDEFINED_VARIABLE, SomaError, as_soma_error
from ..core.executor.audit.edit_log import Author
from ..core.executor.audit.operator_writes import finish_operator_write
from ..core.executor.awaited_jobs import missing_job_warnings
from ..core.model.program_spec import QUERY_METHOD
from ..core.model.slot_properties import is_history
from ..core.model.workflow_spec import is_generated
from ..core.parts import RUNTIME
from ..core.protocols.wire.messages import Command, Done, Status
from ..core.storage.value_codec import decode, encode, storable
from ..core.txn import preempt
from ..core.txn.cell import Cell
from ..core.txn.transaction import CURRENT
from ..core.validation.claims import stated_request
from ..core.values import Value
from ..core.values.file_references import described
from ..core.values.json_codec import InvalidJSON, parse_json, to_json
from .handler_calls import HandlerCalls
from .literals import Literals, inert_text
lazy from ..core.executor.app import App

COMPILER = "_compiler"
"""The directory of a package to which `soma build --eval` copies the compiler."""

_HANDLER = "_soma_eval"


class StatedCaller(msgspec.Struct):
    """An operator who acts as the user `name`, or anonymously. `claims` are JSON."""

    operator: str
    name: str | None
    roles: list[str]
    claims: str


class EvalRequest(msgspec.Struct):
    """The payload of the command. `variables` are a REPL's, as a stored Map's tag and string."""

    code: str
    by: str | StatedCaller = ""
    cell: str = ""
    write: bool = False
    json: bool = False
    variables: tuple[str, str] | None = None
    skip_rules: bool = False
    literal: bool = False


async def evaluate(app: App, command: Command, log: Callable[[str], None]) -> Done | Status:
    """Run the code in a command, and record who ran it and with what outcome."""
    try:
        request = msgspec.json.decode(command.payload, type=EvalRequest)
    except msgspec.MsgspecError as error:
        return Done(f"invalid request: {error}"[: limits.STORED_ERROR], True)
    if len(request.code) > limits.EVAL_CODE_CHARS:
        return Done(f"the code has more than {limits.EVAL_CODE_CHARS} characters", True)
    caller = request.by
    by = printable(caller if isinstance(caller, str) else caller.operator)[:100] or "operator"
    acting_as = ""
    if isinstance(caller, StatedCaller):
        acting_as = f" as {printable(caller.name or 'an anonymous caller')[:100]}"
    action = f"eval{' --write' if request.write else ''} by {by}{acting_as}"
    log(f"audit: {action}: {printable(request.code)}")
    result: Done | Status
    try:
        response = await _run(app, request, Author(by, f"soma eval{acting_as}"))
        rows = response["rows"]
        noun = "row" if rows == 1 else "rows"
        outcome = f"wrote {rows} {noun}" if request.write else "succeeded"
        result = Status(json.dumps(response))
    except SomaError as error:
        result = Done(f"{error}{_hint(app, request, error)}"[: limits.STORED_ERROR], True)
        outcome = "failed" if error.definite is not False else "may have committed"
    log(f"audit: {action} {outcome}")
    app.node_events.notify(f"{action} {outcome}")  # without the code: not all viewers are operators
    return result


def _hint(app: App, request: EvalRequest, error: SomaError) -> str:
    if error.kind == FINAL and not request.write:
        return ": pass --write"
    if error.kind != UNDEFINED_VARIABLE:
        return ""
    names = (*cell.soma_slots for cell in app.cells.values())
    slots = dict.fromkeys(name for name in names if not is_generated(name))
    return f" (read a slot with `.get(key)`, `.keys` or `.values`; slots: {', '.join(slots)})"


def _stated_request(app: App, caller: str | StatedCaller) -> dict[str, Value] | None:
    """Return the request of the caller that the code runs as, or None for the system."""
    if isinstance(caller, str):
        return None
    try:
        claims = parse_json(caller.claims)
    except InvalidJSON as error:
        raise SomaError(f"--claims is not valid JSON: {error}") from None
    return stated_request(app.spec, app.codecs, caller.name, caller.roles, claims)


async def _run(app: App, request: EvalRequest, author: Author) -> dict[str, Any]:
    variables = {} if request.variables is None else decode(*request.variables)
    if not isinstance(variables, dict):
        raise SomaError("invalid request: the variables are not a Map")
    clock, stated = _Deadline(), _stated_request(app, request.by)
    compiled = await _compile(app, request, list(variables))
    cell, method = _bind(app, compiled["python"], compiled["files"], clock, stated)
    end = app.new_key()

    async def body() -> dict[str, Any]:
        transaction = CURRENT.get()
        transaction.trial = not request.write
        value = await clock.run(method, end, *variables.values())
        writes = transaction.writes.items()
        rows = sum(len(pending.data) for table, pending in writes if not is_history(table.name))
        if transaction.has_effects and not request.write:
            raise SomaError("the code changes data, so nothing was stored: pass --write")
        if rows > limits.EVAL_ROWS:
            raise SomaError(f"the code writes {rows} rows, and the limit is {limits.EVAL_ROWS}")
        if rows:
            await finish_operator_write(app, author, request.skip_rules, "--skip-rules")
        ended = isinstance(value, list) and value[:1] == [end]
        return {
            "rows": rows,
            "warnings": [
                *compiled["warnings"].splitlines(),
                *missing_job_warnings(app, transaction),
            ],
            **_shown(request, app, *(value[1:] if ended else (value, variables))),
        }

    app.enable_time_slicing(always=True)
    clock.start()
    caller = SYSTEM if stated is None else Identity.of(stated)
    with call_scope(cell.soma_path, BY_HAND, author.by, caller):
        response: dict[str, Any] = await app.run(cell, True, body)
    return response


async def compiled_function(
    app: App, cell: Cell, code: str, variables: list[str]
) -> Callable[..., Awaitable[Value]]:
    """Return code as a function of its variables, to call in a transaction. Raises SomaError."""
    compiled = await _compile(app, EvalRequest(code, cell=cell.soma_name), variables)
    clock, end = _Deadline(), app.new_key()
    _, method = _bind(app, compiled["python"], compiled["files"], clock, None)

    async def call(*args: Value) -> Value:
        clock.start()
        try:
            value = await clock.run(method, end, *args)
        except FAILURES as error:
            raise as_soma_error(error) from None
        return value[1] if isinstance(value, list) and value[:1] == [end] else value

    return call


def _printed(request: EvalRequest, app: App, value: Value) -> str | None:
    if request.json:
        return to_json(app.spec.to_wire(described(value)))
    if value is None:
        return None
    if request.literal:
        return Literals(app.spec.types).of(value)
    return inert_text(described(value))


def _shown(request: EvalRequest, app: App, value: Value, variables: Value) -> dict[str, Any]:
    shown = _printed(request, app, value)
    encoded = None if request.variables is None else encode(storable(variables))
    if len(shown or "") + len(encoded[1] if encoded else "") > limits.EVAL_RESULT_CHARS:
        raise SomaError(
            f"the result has more than {limits.EVAL_RESULT_CHARS} characters: "
            "narrow it with `take`, or use `soma export`"
        )
    return {"result": shown, "variables": encoded, "literal": request.literal}


async def _compile(app: App, request: EvalRequest, variables: list[str]) -> dict[str, Any]:
    """Return the generated module, `python`, its data `files`, and the lines of its `warnings`.

    A process keeps the compiler off the event loop and the heap.
    """
    spec = app.spec
    job = {
        "code": request.code,
        "cell": request.cell,
        "write": request.write,
        "variables": variables,
        "sources": dict(spec.source_map.sources),
        "links": spec.file_links,
        "cells": [cell.soma_name for cell in spec.cells],
        "runtime": RUNTIME,
    }
    with trio.move_on_after(limits.EVAL_COMPILE_SECONDS):
        try:
            done = await trio.run_process(
                [sys.executable, "-P", "-m", "somac.eval_compiler"],
                stdin=json.dumps(job).encode(),
                capture_stdout=True,
                capture_stderr=True,
                check=False,
                env={**os.environ, "PYTHONPATH": _compiler_path(spec.folder)},
            )
        except OSError as error:
            raise SomaError(f"cannot start the compiler: {error}") from None
        if done.returncode:
            reason = done.stderr.decode(errors="replace").strip().rpartition("\n")[2]
            raise SomaError(f"the compiler failed: {reason}")
        response: dict[str, Any] = json.loads(done.stdout)
        if "error" in response:
            raise SomaError(response["error"])
        return response
    raise SomaError(f"compiling took more than {limits.EVAL_COMPILE_SECONDS:g} s")


def _compiler_path(package: Path | None) -> str:
    """Return the search path with the compiler that belongs to this runtime first."""
    found = find_spec("somac") if RUNTIME == "somart" else None
    home = (
        Path(found.origin).parents[1] if found and found.origin else (package or Path()) / COMPILER
    )
    return os.pathsep.join(filter(None, [str(home), os.environ.get("PYTHONPATH")]))


def _bind(
    app: App, python: str, files: dict[str, str], clock: _Deadline, request: dict[str, Value] | None
) -> tuple[Cell, Callable[..., Any]]:
    """Return the running cell that the module adds a handler to, and that handler bound to it."""
    module = ModuleType("soma_eval")
    module.__file__ = "<soma eval>"
    module.__package__ = app.spec.package  # it may import the program's types
    vars(module).update(__loader__=InMemoryFiles(files))
    execute_module(module, python)
    namespace = vars(module)
    namespace["preempt"] = clock
    classes = (one for one in namespace.values() if isinstance(one, type) and issubclass(one, Cell))
    compiled = next(one for one in classes if _HANDLER in one.soma_handlers)
    cell = app.cells[compiled.soma_path]
    extended = _Extended(cell, compiled, HandlerCalls(app, cell, request))
    return cell, getattr(extended, compiled.soma_handlers[_HANDLER].method)


class _Extended:
    """A running cell with the additional methods of a recompiled class."""

    def __init__(self, cell: Cell, compiled: type[Cell], calls: HandlerCalls) -> None:
        self._soma_cell = cell
        self.delegate, self.delegate_async = calls.delegate, calls.delegate_async
        for name, member in compiled.soma_members().items():
            # With the new handler, the name of a query may have passed to another one.
            is_new = name.startswith(QUERY_METHOD) or not hasattr(type(cell), name)
            if isinstance(member, FunctionType) and is_new:
                setattr(self, name, MethodType(member, self))

    def __getattr__(self, name: str) -> Any:
        return getattr(self._soma_cell, name)


class _TimedOut(BaseException):
    """This is not an `Exception`, so that the code cannot catch it."""


class _Deadline:
    """Stands in for the module `preempt` in the code, and ends it after `EVAL_SECONDS`."""

    due = True
    _end = 0.0

    def start(self) -> None:
        self._end = monotonic() + limits.EVAL_SECONDS

    async def run(self, method: Callable[..., Any], *args: Value) -> Value:
        """Return the code's result. The cancel scope ends handlers, which do not poll this."""
        with suppress(_TimedOut), trio.move_on_after(max(0, self._end - monotonic())):
            value = method(*args)
            return await value if isawaitable(value) else value
        raise SomaError(f"the code ran for more than {limits.EVAL_SECONDS:g} s")

    def poll(self) -> None:
        if monotonic() > self._end:
            raise _TimedOut
        if preempt.due:
            preempt.poll()

    def paced(self, items: Iterable[Value]) -> Iterator[Value]:
        for item in items:
            self.poll()
            yield item

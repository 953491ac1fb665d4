"""Calls from handlers to Python functions: type validation, streaming and errors."""

from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from itertools import zip_longest
from typing import Any, cast
from weakref import WeakKeyDictionary

import trio

from ...base import limits
from ...base.exception_summary import stand_in
from ...base.log_escaping import printable
from ...context.external_effects import begin_effect, end_call, note_in_flight, rule_out_effect
from ...errors import invalid_value, type_error
from ...model.program_spec import HandlerInfo
from ...txn.transaction import check_final
from ...txn.value_sources import observe_async
from ...validation.handler_signature import ContractRegistry, ValidationError
from ...validation.mismatch import TypeMismatch
from ...validation.python_values import as_declared
from ...validation.violations import with_old_values
from ...values import Lambda, Value
from ...values.from_python import from_python, to_python
from ...values.response_marker import as_data
from .file_requests import with_file_arguments
from .function_loader import AllValues, InvalidResult, PythonFailure, Stopped
from .supervised_call import CallRequest, CallTimeout, HandlerShare, SupervisedCall
from .worker_pool import WorkerExited, WorkerPool
lazy from ...txn.cell import Cell
lazy from ..app import App

Outcome = dict[str, Value]
"""`{"yielded": value}` or `{"failed": reason}`, a form that a replay recording can store."""
_FAILED = "failed"
_EXCEPTION = "exception"
_REJECTED = "rejected"
"""The message of an exception that the handler declares with `raises`."""
MAX_MESSAGE = 2000
_YIELDED = "yielded"
_ALL_VALUES = "values"
"""Takes the place of `yielded` for a generator without a return value."""

_STREAM = "stream"
"""The parameter that names the progress stream for the values of a generator."""


async def call_python(
    cell: Cell,
    handler: str,
    target: str,
    *args: Value,
    pure: bool = False,
    process: bool = False,
    limit: int | None = None,
    file_streams: bool = False,
) -> Value:
    """Call `target` (`module:function`) with a handler's arguments and return its result.

    `limit` is the handler's own timeout in milliseconds, if it has one. Raises SomaError
    if an argument or the result does not have its declared type, or if the function raises or times
    out.
    """
    app = cast("App", cell.app)
    border = _bridge_of(app)
    info = cell.soma_handlers[handler]
    given = await border.arguments(info, args, file_streams)
    if not pure:
        check_final(handler)
        if app.doubles is not None:
            app.doubles.before_send(f"{cell.soma_name}.{handler}")

    stream = dict(zip(info.params, given, strict=False)).get(_STREAM)
    stream = from_python(stream)
    on_yield = partial(cell.soma_progress, stream) if isinstance(stream, str) else None
    seconds = None if limit is None else limit / 1000

    causes: list[Exception] = []

    async def request() -> Value:
        share = border.share(cell, info)
        async with cell.app.waiting():
            outcome = await asking(border, target, given, pure, process, share, seconds, on_yield)
        failure = outcome.pop(_EXCEPTION, None)  # an undeclared one's message is never recorded
        if failure is not None and not set(info.raises).isdisjoint(failure.classes):
            return {_REJECTED: failure.text[:MAX_MESSAGE] or failure.kind}
        if failure is not None and failure.chain:
            _log_failure(app, target, failure)
            causes.append(stand_in(failure.chain))
        return outcome

    begin_effect()
    outcome: Outcome = {}
    try:
        outcome = await observe_async(target, request)
    finally:
        if not pure and (not outcome or _FAILED in outcome):  # a client library's timeout, perhaps
            note_in_flight()
    if pure or _REJECTED in outcome:
        rule_out_effect()
    else:
        end_call(outcome.get(_YIELDED))
    if _REJECTED in outcome:
        raise invalid_value(outcome[_REJECTED])
    if _FAILED in outcome:
        error = type_error(outcome[_FAILED])
        error.detail = causes[0].args[0] if causes else ""
        raise error from next(iter(causes), None)
    if _ALL_VALUES not in outcome:
        return border.result(info, target, outcome[_YIELDED])
    values = outcome[_ALL_VALUES]
    is_string = info.returns == "String" and all(isinstance(value, str) for value in values)
    return border.result(info, target, "".join(values) if is_string else values)


class PythonBridge:
    """An app's state for Python handlers: the module folder, declared types and workers."""

    def __init__(self, app: App) -> None:
        self.folder = app.spec.python_folder
        self._codecs = app.codecs
        self._contracts = ContractRegistry(app.spec, app.codecs)
        self.loaded: set[str] = set()
        self._shares: WeakKeyDictionary[object, dict[tuple[str, str], HandlerShare]] = (
            WeakKeyDictionary()
        )
        self.workers = WorkerPool()
        app.at_close.append(self.workers.close)

    def share(self, cell: Cell, info: HandlerInfo) -> HandlerShare:
        """Return a handler's share of threads or workers on the running event loop."""
        shares = self._shares.setdefault(trio.lowlevel.current_trio_token(), {})
        name = cell.soma_path, info.name
        if name not in shares:
            shares[name] = HandlerShare(info.capacity or limits.PYTHON_THREADS)
        return shares[name]

    async def arguments(
        self, info: HandlerInfo, args: Sequence[Value], file_streams: bool
    ) -> list[Value]:
        """Return copies of the arguments, validated against their types. Raises SomaError."""
        if any(type(arg) is Lambda for arg in args):
            raise type_error(f"{info.name}(): a lambda cannot go to Python")
        contract = self._contracts.of(info)
        try:
            valid = with_old_values(contract.values, contract.types, args)
        except ValidationError as invalid:
            raise type_error(f"{info.name}(): {invalid}") from None
        if file_streams or self._codecs.types.streams_files:
            valid = await with_file_arguments(list(valid), file_streams)
        typed = zip_longest(valid, info.given.types, fillvalue="")
        return [self._codecs.python_objects(to_python(arg), declared) for arg, declared in typed]

    def result(self, info: HandlerInfo, target: str, value: Value) -> Value:
        """Return the function's result, validated against its declared type. Raises SomaError."""
        try:
            kind = self._codecs.of(info.returns)
            [found] = with_old_values(
                lambda given: [kind.accept(*given)], [kind], [as_declared(kind, value)]
            )
        except TypeMismatch as error:
            messages = []
            for wanted, got, path, _ in error.problems:
                if path:
                    got += " at " + "".join(f"[{part!r}]" for part in path)
                messages.append(f"{target} has yielded {got}, and {info.name}() declares {wanted}")
            raise type_error("; ".join(messages)) from None
        return as_data(found) if type(found) is dict else found


_borders: WeakKeyDictionary[App, PythonBridge] = WeakKeyDictionary()


def _bridge_of(app: App) -> PythonBridge:
    found = _borders.get(app)
    if found is None:
        found = _borders[app] = PythonBridge(app)
    return found


async def _invoke(
    border: PythonBridge,
    target: str,
    args: list[Value],
    pure: bool,
    process: bool,
    share: HandlerShare,
    seconds: float | None,
    on_yield: Callable[[Value], Awaitable[None]] | None,
) -> Outcome:
    call = SupervisedCall(CallRequest(border.folder, target, args, seconds, on_yield), share)
    try:
        found = await (
            call.in_process(border.workers) if process else call.in_thread(border.loaded)
        )
    except CallTimeout as late:
        return {_FAILED: f"{target} {late}"}
    except OSError as error:
        return {_FAILED: f"{target} cannot start a worker process: {error.strerror}"}
    except WorkerExited:
        return {_FAILED: f"{target} has ended its process"}
    return encode_outcome(target, found)


asking: Callable[..., Awaitable[Outcome]] = _invoke
"""The function that performs Python calls. The simulator replaces it."""


def encode_outcome(target: str, result: Any) -> Outcome:
    """Convert the result of `call_function` to an `Outcome`."""
    if isinstance(result, InvalidResult):
        return {_FAILED: f"{target} has yielded no value of Soma: {result.reason}"}
    if isinstance(result, PythonFailure):
        # The program's error omits the exception's message and location.
        return {_FAILED: f"{_headline(target, result)}: {result.kind}", _EXCEPTION: result}
    if isinstance(result, Stopped):
        return {_FAILED: f"{target} was stopped"}
    return {_ALL_VALUES: result.values} if isinstance(result, AllValues) else {_YIELDED: result}


def _headline(target: str, failure: PythonFailure) -> str:
    return f"{target} {'cannot be loaded' if failure.loading else 'has failed'}"


def _log_failure(app: App, target: str, failure: PythonFailure) -> None:
    """Log an exception with its frames and its causes, each innermost first."""
    lines = [f"[python] {_headline(target, failure)}: {failure.kind}: {failure.text}"]
    lines.append(f"  at {failure.location}")
    for number, (kind, text, frames) in enumerate(failure.chain):
        if number:
            lines.append(f"  caused by {kind}: {text}")
        lines += (f"    {file}:{line} in {name}" for file, line, name in reversed(frames))
    app.log_failure("\n".join(map(printable, lines)))

"""Loads and calls a Python function, in a thread of the node or in a worker process.

This module has no access to the program or the node's event loop.

Async functions run on one asyncio loop. It lasts as long as the process, so that a module can keep
connections and locks between calls.
"""

import asyncio
import importlib
import os
import sys
import threading
import traceback
from collections.abc import AsyncGenerator, Callable, Coroutine, Generator, Sequence
from contextlib import aclosing, closing, suppress
from contextvars import Context
from functools import cache, partial
from importlib.machinery import PathFinder
from inspect import isasyncgen, iscoroutine, isgenerator, unwrap
from queue import SimpleQueue
from typing import Any, NamedTuple

from ...base import limits, process_exit
from ...base.exception_summary import message_of, summarize
from ...errors import SomaError
from ...validation.declared_types import ANYTHING
from ...validation.python_values import as_declared
from ...values import Value
from ...values.from_python import from_python
from .call_state import CallState
from .file_streams import ReadFile, WriteFile, stored_stream, with_open_streams

ATTEMPT_PARAMETER = "soma_attempt"
"""The keyword-only parameter in which a function receives its `CallState`."""
_STARTING = threading.Lock()


def run_on_loop(
    source: Coroutine[Any, Any, Any] | AsyncGenerator[Any, Any],
    on_interrupt: Callable[[Callable[[], object]], None],
) -> Generator[Any, None, Any]:
    """Run a coroutine or an async generator as one task, and present it as a blocking generator.

    `on_interrupt` receives a function that cancels the task. Closing the generator cancels it too.
    The generator ends only when the task has.
    """
    with _STARTING:
        loop = _loop_of(os.getpid())
    messages: SimpleQueue[Any] = SimpleQueue()
    taken = asyncio.Semaphore(0)

    async def forward(values: AsyncGenerator[Any]) -> None:
        async with aclosing(values):
            async for value in values:
                messages.put(value)
                await taken.acquire()

    def start() -> None:
        started = loop.create_task(source if isinstance(source, Coroutine) else forward(source))
        started.add_done_callback(messages.put)
        messages.put(started)

    loop.call_soon_threadsafe(start)
    task = messages.get()
    on_interrupt(lambda: loop.call_soon_threadsafe(task.cancel))
    try:
        while (value := messages.get()) is not task:
            yield value
            loop.call_soon_threadsafe(taken.release)
    except GeneratorExit:
        loop.call_soon_threadsafe(task.cancel)
        messages.get()
        raise
    return task.result()


@cache
def _loop_of(process: int) -> asyncio.AbstractEventLoop:
    """Start the loop of a process. A forked one needs its own, as it inherits no threads."""
    loop = asyncio.new_event_loop()

    def run() -> None:
        while not loop.is_closed():
            # A task that raises one of these also ends `run_forever`. Its caller gets the error.
            with suppress(SystemExit, KeyboardInterrupt):
                loop.run_forever()

    threading.Thread(target=run, name="soma asyncio", daemon=True).start()
    return loop


class PythonFailure(NamedTuple):
    """An exception from the function. `classes` names its class and all base classes.

    `chain` has the fields of an `ExceptionSummary` for it and for each of its causes.
    """

    kind: str
    text: str
    location: str
    loading: bool = False
    classes: Sequence[str] = ()
    chain: Sequence[Sequence[Any]] = ()


class InvalidResult(NamedTuple):
    """The function returned something that is not a Soma value."""

    reason: str


class Stopped(NamedTuple):
    """A generator was closed before its end, because a stop was requested."""


class AllValues(NamedTuple):
    """The values of a generator that has returned nothing."""

    values: list[Value]


class Progress(NamedTuple):
    """A value that a running generator has yielded."""

    value: Value


REQUESTS = (Progress, ReadFile, WriteFile)
"""The messages after which a function waits for its node."""


def call_function(
    folder: str, target: str, args: Sequence[Value] | None, call: CallState | None = None
) -> Value | PythonFailure | InvalidResult | Stopped | AllValues:
    """Call a function and return its result as a Soma value, or the failure. Never raises.

    `folder` contains the program's own modules. If `args` is None, only load the function and
    return None.
    """
    try:
        function = load(folder, target)
    except BaseException as error:  # such as SystemExit, which must not end the process
        return _failure(error, folder, loading=True)
    if args is None:
        return None
    call = call or CallState()
    try:
        # A fresh context keeps the function out of its caller's transaction.
        return Context().run(_invoke, function, with_open_streams(list(args), call), call)
    except _NotAValue as error:
        return InvalidResult(str(error))
    except BaseException as error:
        return _failure(error, folder)
    finally:
        call.end()


class _NotAValue(Exception):
    """The function has returned or yielded something that is not a Soma value."""


def _value_of(given: object, call: CallState) -> Value:
    try:
        return from_python(given, keeps_classes=True, read_stream=partial(stored_stream, call))
    except (SomaError, RecursionError) as error:
        raise _NotAValue(str(error) or "it holds itself") from None


def _invoke(function: Callable[..., Any], args: Sequence[Value], call: CallState) -> Value:
    result = function(*args, **({ATTEMPT_PARAMETER: call} if _takes_attempt(function) else {}))
    if iscoroutine(result) or isasyncgen(result):
        if isasyncgen(result):
            return _exhaust(run_on_loop(result, call.on_interrupt), call)
        try:
            next(run_on_loop(result, call.on_interrupt))
        except StopIteration as end:
            result = end.value
    return _exhaust(result, call) if isgenerator(result) else _value_of(result, call)


def _takes_attempt(function: Any) -> bool:
    """Read the parameters from the code. In each of its formats, `inspect.signature` runs the
    annotations, which may name lazy imports or what only a type checker knows.
    """
    function = unwrap(function)
    if isinstance(function, partial):
        return _takes_attempt(function.func)
    if not hasattr(function, "__code__"):
        method = "__init__" if isinstance(function, type) else "__call__"
        function = unwrap(getattr(function, method, function))
    if (code := getattr(function, "__code__", None)) is None:  # it is built in
        return False
    return ATTEMPT_PARAMETER in code.co_varnames[code.co_argcount :][: code.co_kwonlyargcount]


def _exhaust(generator: Generator[Any, Any, Any], call: CallState) -> Value:
    """Emit each value of a generator. Return its return value, or else all the values."""
    values: list[Value] = []
    with closing(generator):
        while not call.stop_requested:
            try:
                value = _value_of(next(generator), call)
            except StopIteration as end:
                if end.value is not None:
                    return _value_of(end.value, call)
                if len(values) > limits.PYTHON_YIELDS:
                    raise _NotAValue(
                        f"a generator of more than {limits.PYTHON_YIELDS} values must return one"
                    ) from None
                return AllValues(values)
            if len(values) <= limits.PYTHON_YIELDS:
                values.append(value)
            if call.emits:
                call.request(Progress(as_declared(ANYTHING, value)))
    return Stopped()


def load(folder: str, target: str) -> Callable[..., Any]:
    """Import and return `module:function`. Propagates any exception from the import."""
    name, _, path = target.partition(":")
    if folder not in sys.path:
        sys.path.insert(0, folder)
    process_exit.has_user_code = True
    found: Any = importlib.import_module(name)
    _check_module_origin(folder, name, getattr(found, "__file__", None))
    for part in path.split("."):
        found = getattr(found, part)
    return found  # type: ignore[no-any-return]


def _check_module_origin(folder: str, name: str, file: str | None) -> None:
    """Raise ImportError if a different module with this name has already been imported.

    Two programs in one process may use the same module name, and Python keeps only the first.
    """
    own = PathFinder.find_spec(name.partition(".")[0], [folder])
    if own is None or own.origin is None or file is None:
        return
    if not os.path.realpath(file).startswith(os.path.realpath(os.path.dirname(own.origin))):
        raise ImportError(f"'{name}' is loaded already, from {file}: rename one of the two modules")


def _failure(error: BaseException, folder: str, loading: bool = False) -> PythonFailure:
    """Describe `error`, at the innermost frame in the program's modules if there is one."""
    frames = traceback.extract_tb(error.__traceback__)
    own = [frame for frame in frames if frame.filename.startswith(f"{folder}{os.sep}")]
    last = (own or frames)[-1]
    location = f"{os.path.basename(last.filename)}:{last.lineno}: {last.line or ''}".rstrip(" :")
    classes = [] if loading else [cls.__name__ for cls in type(error).__mro__]
    # As lists, which a worker process can send. The first frame is that of this module.
    chain = [[kind, text, list(map(list, stack))] for kind, text, stack in summarize(error)]
    chain[0][2] = [frame for frame in chain[0][2] if frame[0] != __file__]
    return PythonFailure(type(error).__name__, message_of(error), location, loading, classes, chain)

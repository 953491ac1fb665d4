"""Loads and calls a Python function, in a thread of the node or in a worker process.

This module has no access to the program or the event loop.
"""

from __future__ import annotations

import importlib
import os
import sys
import traceback
from collections.abc import Callable, Sequence
from contextvars import Context
from importlib.machinery import PathFinder
from inspect import iscoroutine
from threading import Lock
from typing import Any, NamedTuple

from ...errors import SomaError
from ...values import Value
from ...values.from_python import from_python

_LOADING = Lock()


class PythonFailure(NamedTuple):
    """An exception from the function. The program sees only `kind`; the rest is logged."""

    kind: str
    text: str
    place: str
    loading: bool = False


class InvalidResult(NamedTuple):
    """The function returned something that is not a Soma value."""

    reason: str


def call_function(
    folder: str, target: str, args: Sequence[Value] | None
) -> Value | PythonFailure | InvalidResult:
    """Call a function and return its result as a Soma value, or the failure.

    `folder` contains the program's own modules. If `args` is None, only load the function and
    return None.
    """
    try:
        function = load(folder, target)
    except Exception as error:
        return _failure(error, folder, loading=True)
    if args is None:
        return None
    try:
        # A fresh context keeps the function out of its caller's transaction.
        result = Context().run(_invoke, function, args)
    except Exception as error:
        return _failure(error, folder)
    try:
        return from_python(result)
    except (SomaError, RecursionError) as error:
        return InvalidResult(str(error) or "it holds itself")


def _invoke(function: Callable[..., Any], args: Sequence[Value]) -> object:
    result = function(*args)
    if not iscoroutine(result):
        return result
    import asyncio  # slow to import and rarely needed

    return asyncio.run(result)


def load(folder: str, target: str) -> Callable[..., Any]:
    """Import and return `module:function`. Propagates any exception from the import."""
    name, _, path = target.partition(":")
    with _LOADING:
        if folder not in sys.path:
            sys.path.insert(0, folder)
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


def _failure(error: Exception, folder: str, loading: bool = False) -> PythonFailure:
    """Describe `error`, at the innermost frame in the program's modules if there is one."""
    frames = traceback.extract_tb(error.__traceback__)
    own = [frame for frame in frames if frame.filename.startswith(f"{folder}{os.sep}")]
    last = (own or frames)[-1]
    place = f"{os.path.basename(last.filename)}:{last.lineno}: {last.line or ''}".rstrip(" :")
    return PythonFailure(type(error).__name__, str(error), place, loading)

"""Detects the debugger, profiler or tracer that has started this process, and cooperates with it.

A program runs in threads of its own, whereas pdb follows only the main thread.
See design/tooling.md.
"""

import os
import sys
import threading
from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager, nullcontext
from sys import monitoring
from types import FrameType
from typing import Any
lazy import sysconfig
lazy from bdb import Bdb
lazy from traceback import walk_stack

from somart.core.base import debugging
lazy import somac
lazy import somart

_VARIABLE = "SOMA_DEBUG"


def following_tools() -> AbstractContextManager[None]:
    """Note the tools in `debugging`, and return the context in which they follow new threads."""
    debugger = _pdb()
    is_requested = os.environ.get(_VARIABLE, "") not in ("", "0")
    has_debugger = debugger is not None or "pydevd" in sys.modules
    debugging.has_debugger = is_requested or has_debugger or _is_monitored(monitoring.DEBUGGER_ID)
    debugging.has_profiler = sys.getprofile() is not None or _is_monitored(monitoring.PROFILER_ID)
    debugging.has_tracer = sys.gettrace() is not None or _is_monitored(monitoring.COVERAGE_ID)
    return nullcontext() if debugger is None else _debugging_threads(debugger)


def _is_monitored(tool: int) -> bool:
    return monitoring.get_tool(tool) is not None


def _pdb() -> Bdb | None:
    """Return the debugger of `python -m pdb`, or of a tool that is derived from it."""
    if "bdb" not in sys.modules:
        return None
    for frame, _ in walk_stack(sys._getframe()):
        if frame.f_code is Bdb.run.__code__:
            debugger: Bdb = frame.f_locals["self"]
            return debugger
    return None


@contextmanager
def _debugging_threads(debugger: Bdb) -> Iterator[None]:
    """Let pdb trace the user's code in all threads. A `step` would else stop in the runtime."""
    folders = [*map(sysconfig.get_path, ("stdlib", "purelib")), *somac.__path__, *somart.__path__]
    libraries = ("<", *(folder + os.sep for folder in folders))
    stop_here = debugger.stop_here

    def is_of_interest(frame: FrameType) -> bool:
        file = frame.f_code.co_filename
        return not file.startswith(libraries) or file in debugger.breaks

    def trace(frame: FrameType, event: str, argument: Any) -> Any:
        return debugger.trace_dispatch(frame, event, argument) if is_of_interest(frame) else None

    overrides = vars(debugger)
    overrides["stop_here"] = lambda frame: is_of_interest(frame) and stop_here(frame)
    overrides["set_quit"] = _quit
    threading.settrace(trace)
    sys.settrace(trace)
    try:
        yield
    finally:
        del overrides["stop_here"], overrides["set_quit"]  # pdb will offer to start again


def _quit() -> None:
    """End the process. pdb's own `quit` would only fail the current call, in its thread."""
    sys.stdout.flush()
    os._exit(1)

"""Process-level setup: exit, the deep-stack thread and interrupts."""

import os
import sys
import threading
from collections.abc import Callable
from typing import NoReturn
lazy import traceback

from somart.core.base import debugging, process_exit
from somart.operator_commands.terminal import BROKEN_PIPE, INTERRUPTED, broken_pipe_exit_code
lazy from somart.core.base.thread_stacks import recursion_limit, start_deep

lazy from ...frontend.diagnostics import CompileError
lazy from .terminal import report_diagnostics

SIGNAL_POLL_SECONDS = 0.2


class CliUsageError(Exception):
    """A usage error whose message has already been printed. The exit code is 2."""


def exit_code(leaving: SystemExit) -> int:
    """Return the exit code of a SystemExit raised by an argument parser."""
    return leaving.code if isinstance(leaving.code, int) else int(leaving.code is not None)


def exit_process(code: int) -> NoReturn:
    """Flush the output and exit the process, silently if the pipe is closed.

    An interrupted program may still be running, so only `os._exit` abandons it at once.
    """
    try:
        sys.stdout.flush()
        sys.stderr.flush()
    except OSError:
        os._exit(code or BROKEN_PIPE)
    if code == INTERRUPTED and not debugging.has_tool():
        os._exit(code)
    process_exit.exit_process(code)


def with_deep_stack(work: Callable[[], int]) -> int:
    """Run `work` in a thread whose stack is large enough for the recursion limit.

    Ctrl-C and SIGTERM end the wait with exit code 130 (or 143). The program is abandoned, and its
    open transaction is rolled back as if the process had been killed.
    """
    outcome: list[int] = []
    failure: list[BaseException] = []

    def body() -> None:
        limit = sys.getrecursionlimit()
        sys.setrecursionlimit(max(recursion_limit(), limit))
        try:
            outcome.append(work())
        except BaseException as error:
            failure.append(error)
        finally:
            sys.setrecursionlimit(limit)  # the limit is global, and other stacks are small

    sys.set_int_max_str_digits(0)
    thread = threading.Thread(target=body, name="soma", daemon=True)
    # cProfile has one stack for all threads, so a wake-up would cut a handler's time short.
    poll_seconds = None if debugging.has_profiler else SIGNAL_POLL_SECONDS
    start_deep(thread)
    try:
        while thread.is_alive():  # z3 leaves SIGINT set up so that it interrupts no endless wait
            thread.join(poll_seconds)
    except KeyboardInterrupt:
        return INTERRUPTED
    if failure:
        return _failed(failure[0])
    return outcome[0]


def _failed(error: BaseException) -> int:
    if isinstance(error, BrokenPipeError):
        return broken_pipe_exit_code()
    if isinstance(error, KeyboardInterrupt):
        return INTERRUPTED
    if isinstance(error, CompileError):
        report_diagnostics([error.diagnostic])
        return 1
    raise error


def explain_failure(error: Exception) -> int:
    """Report an internal error in one line, with a traceback if SOMA_TRACEBACK is set."""
    if isinstance(error, BrokenPipeError):
        return broken_pipe_exit_code()
    if "SOMA_TRACEBACK" in os.environ:
        traceback.print_exception(error)
    kind = type(error).__name__
    print(
        f"error: internal error, please report it: {kind}: {error}\n"
        "  (SOMA_TRACEBACK=1 shows where it happened)",
        file=sys.stderr,
    )
    return 1

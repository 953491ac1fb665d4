"""Ends the process as any Python program ends, but within a deadline.

The interpreter joins threads, runs `atexit` hooks and closes files. If that takes too long, the
blocking call is interrupted as by Ctrl-C: Python shows where it was, and goes on with the rest.
"""

import os
import signal
import sys
import threading
import time
from contextlib import suppress
from functools import cache
from typing import NoReturn

from . import debugging, limits, system

has_user_code = False
"""Whether this process has imported a Python module of the program."""


def exit_process(code: int) -> NoReturn:
    """Exit, and skip the interpreter's slow teardown if nobody can be relying on it."""
    if debugging.has_tool():  # which continues after this, to write its results or to prompt
        sys.exit(code)
    if has_user_code:
        exit_with_hooks(code)
    os._exit(code)


def exit_with_hooks(code: int) -> NoReturn:
    """Raise SystemExit, and bound the time that the process has left. For the main thread."""
    _start_deadline(code)
    sys.exit(code)


@cache  # a forked worker also leaves through the exit of its supervisor
def _start_deadline(code: int) -> None:
    threading.Thread(target=_enforce_deadline, args=(code,), daemon=True).start()
    signal.signal(signal.SIGINT, signal.default_int_handler)  # a shell's `&` ignores it


def _enforce_deadline(code: int) -> None:
    seconds = limits.EXIT_HOOK_SECONDS
    time.sleep(seconds)
    with suppress(OSError):
        warning = f"warning: interrupting a Python thread or exit hook after {seconds:g} s\n"
        os.write(2, warning.encode())  # the blocked thread may hold the lock of `sys.stderr`
    system.interrupt_main_thread()
    time.sleep(seconds)
    os._exit(code)

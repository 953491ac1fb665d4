"""A child that starts with all that its parent has imported and compiled. Unix only."""

import gc
import os
import signal
import sys
from collections.abc import Callable


class ForkedProcess:
    """Runs `work`, whose result is the exit code. The methods are those of `subprocess.Popen`.

    The child leaves through SystemExit, so that the exit hooks of the program's Python run. The
    callers must therefore not clean up anything of the parent's when that passes them.
    """

    def __init__(self, work: Callable[[], int]) -> None:
        sys.stdout.flush()
        sys.stderr.flush()
        self._code: int | None = None
        self._pid = os.fork()
        if not self._pid:
            raise SystemExit(_in_child(work))

    def poll(self) -> int | None:
        return self._reap(os.WNOHANG)

    def wait(self) -> int:
        return self._reap(0) or 0

    def terminate(self) -> None:
        if self._code is None:
            os.kill(self._pid, signal.SIGTERM)

    def _reap(self, options: int) -> int | None:
        if self._code is None:
            pid, status = os.waitpid(self._pid, options)
            if pid:
                self._code = os.waitstatus_to_exitcode(status)
        return self._code


def _in_child(work: Callable[[], int]) -> int:
    signal.signal(signal.SIGTERM, signal.SIG_DFL)
    gc.freeze()  # a collection would visit the compiler's objects, and so copy their pages
    gc.enable()
    try:
        return work()
    finally:
        gc.freeze()

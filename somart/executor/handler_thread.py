"""A thread that stands in for the event loop's own, so that synchronous code can be suspended.

The two never run at the same time: the event loop blocks until the work has ended or paused. The
work may therefore use the store and trio as if it ran on the event loop (decision 062).
"""

from __future__ import annotations

import threading
from collections.abc import Callable
from typing import Any, NamedTuple

# trio has no public way to lend its thread-local state to another thread.
from trio._core._run import GLOBAL_RUN_CONTEXT, sniffio_library  # type: ignore[attr-defined]

from ..base.thread_stacks import start_deep


class Outcome(NamedTuple):
    """The result of some work, or its exception."""

    value: Any
    error: BaseException | None = None


def capture(work: Callable[[], Any]) -> Outcome:
    """Call `work` and return its outcome."""
    try:
        return Outcome(work())
    except BaseException as error:
        return Outcome(None, error)


class HandlerThread:
    """Runs one piece of work at a time. Raises RuntimeError if no thread can be started."""

    def __init__(self) -> None:
        self._go, self._back = threading.Lock(), threading.Lock()
        self._go.acquire()
        self._back.acquire()
        self._message: Any = None
        start_deep(threading.Thread(target=self._main, name="soma handler", daemon=True))

    # --- on the event loop ------------------------------------------------------------------------

    def run(self, work: Callable[[], Any]) -> Outcome | None:
        """Run `work` until it ends. Return None if it pauses first; `resume` must follow."""
        return self._switch((work, dict(vars(GLOBAL_RUN_CONTEXT))))

    def resume(self, error: BaseException | None) -> Outcome | None:
        """Continue paused work like `run`, in the same task. With `error`, `pause` raises it."""
        return self._switch(error)

    def close(self) -> None:
        """End the thread, which must have no work."""
        self._go.release()

    def _switch(self, message: Any) -> Outcome | None:
        self._message = message
        self._go.release()
        self._back.acquire()
        outcome: Outcome | None = self._take()
        return outcome

    def _take(self) -> Any:
        message, self._message = self._message, None
        return message

    # --- in the thread ----------------------------------------------------------------------------

    def pause(self) -> None:
        """Give control back to the event loop until `resume`."""
        self._back.release()
        self._go.acquire()
        if self._message is not None:
            raise self._take()

    def _main(self) -> None:
        sniffio_library.name = "trio"
        while self._go.acquire() and self._message is not None:
            self._message = self._run_as_task(*self._take())
            self._back.release()

    @staticmethod
    def _run_as_task(work: Callable[[], Any], trio_state: dict[str, Any]) -> Outcome:
        vars(GLOBAL_RUN_CONTEXT).update(trio_state)
        try:
            return capture(work)
        finally:
            vars(GLOBAL_RUN_CONTEXT).clear()

"""The running attempt of a job, as the code that it runs sees it (design/jobs.md).

The attempt has one deadline, which HTTP calls and Python handlers inherit. It counts only the time
in which the job works: waiting for one of the node's threads, processes or connections extends it.
Except where noted, an attempt is used only on the event loop.
"""

import math
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from typing import Any

lazy import trio

from ..base import limits
from ..errors import SomaError
from ..ops import PROPAGATES
from .external_effects import ExternalEffects

ERROR_OBSERVER: ContextVar[Callable[[Any, str, SomaError], None] | None] = ContextVar(
    "somart_job_errors", default=None
)
"""Lets a test see each error that a job raises, with the job's `JobRef` and the handler's name."""


class Attempt:
    """One attempt of a job. The dispatcher runs the job's handler inside `scope`.

    * `key`: the job's idempotency key. `number` counts its attempts, from 1.
    * `stop_requested`: the result is no longer wanted. Any thread may read this.
    * `on_stop`: called once, when `stop_requested` is set.
    * `retry_after`: the delay in ms that the last HTTP response demanded, or 0.
    * `response_bodies`: the Maps that were the bodies of its successful HTTP responses. They are
      data even if they have an `error`.
    * `on_idle`: called with True when it begins to wait in `queued(idle=True)`, and False after.
    * `compute_seconds`: how long a transactional job may compute.
    * `effects`: what it may have changed outside the program.
    * `endpoint_failed`: its last request had an untrusted URL, and has not succeeded. If the
      attempt fails now, that says nothing about the health of the service.
    * `was_redirected`: its last request got a redirect in place of a delivery.
    """

    def __init__(self, key: str, number: int, seconds: float = math.inf) -> None:
        self.key = key
        self.number = number
        self.scope: trio.CancelScope = trio.CancelScope(deadline=trio.current_time() + seconds)
        self.stop_requested = False
        self.on_stop: list[Callable[[], None]] = []
        self.retry_after = 0
        self.response_bodies: list[Any] = []
        self.on_idle: Callable[[bool], None] = lambda idle: None
        self.compute_seconds = math.inf
        self.effects = ExternalEffects()
        self.endpoint_failed = False
        self.was_redirected = False
        self._holds: list[trio.Event] = []
        self._propagated: object = None

    @contextmanager
    def running(self) -> Iterator[None]:
        """Make this the current attempt."""
        token, rule = ATTEMPT.set(self), PROPAGATES.set(self._propagates)
        try:
            with self.effects.tracking():
                yield
        finally:
            PROPAGATES.reset(rule)
            ATTEMPT.reset(token)

    def is_error(self, result: dict[str, Any]) -> bool:
        """Return whether a handler that returns this Map has failed because of its `error`.

        It has if `?` has cut the handler short. Otherwise the body of a successful response is
        data, and so is an `error` that says that there is none, such as `false` or `[]`.
        """
        if result is self._propagated:
            return True
        return names_error(result) and not self._is_response(result)

    def _propagates(self, value: dict[str, Any]) -> bool:
        if self._is_response(value) and not names_error(value):
            return False
        self._propagated = value
        return True

    def _is_response(self, value: dict[str, Any]) -> bool:
        return any(value is body for body in self.response_bodies)

    def seconds_left(self) -> float:
        """Return the time until the deadline."""
        return max(0.0, self.scope.deadline - trio.current_time())

    @contextmanager
    def queued(self, idle: bool = False) -> Iterator[None]:
        """Stop the clock during a wait for a resource of this node.

        With `idle`, the node may also run another job of the same handler meanwhile.
        """
        left = self.seconds_left()
        if self.stop_requested:
            self.scope.cancel()
        self.scope.deadline = math.inf
        if idle:
            self.on_idle(True)
        try:
            yield
        finally:
            self.scope.deadline = min(self.scope.deadline, trio.current_time() + left)
            if idle:
                self.on_idle(False)

    def request_stop(self) -> None:
        """Ask the work to stop. It has a moment to return its result, and is then interrupted."""
        if not self.stop_requested:
            self.stop_requested = True
            last = trio.current_time() + limits.CANCEL_GRACE_SECONDS
            self.scope.deadline = min(self.scope.deadline, last)
            for stop in self.on_stop:
                stop()

    def hold(self) -> Callable[[], None]:
        """Note work that cannot be interrupted, such as a thread. Call the result when it ends.

        Until then the job keeps its concurrency slot, and its next attempt does not begin.
        """
        self._holds.append(trio.Event())
        return self._holds[-1].set

    @property
    def is_held(self) -> bool:
        """Whether work that was passed to `hold` is still running."""
        return not all(ended.is_set() for ended in self._holds)

    async def wait_until_released(self) -> None:
        """Wait until all work that was passed to `hold` has ended."""
        for ended in self._holds:
            await ended.wait()


def names_error(value: dict[str, Any]) -> bool:
    """Return whether a Map has an `error`, other than one that says that there is none."""
    error = value.get("error")
    return type(error) is str or bool(error)


ATTEMPT: ContextVar[Attempt | None] = ContextVar("somart_attempt", default=None)
"""The attempt of the running job, or None outside a job. Only an `[outside]` handler's has a
deadline."""

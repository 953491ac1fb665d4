"""One call of a Python function from start to end: admission, loading, deadline and cleanup."""

import math
from collections.abc import Awaitable, Callable, Sequence
from contextlib import nullcontext, suppress
from functools import partial
from queue import SimpleQueue
from typing import Any, NamedTuple, Protocol

import trio

from ...base import limits
from ...context.job_context import ATTEMPT
from ...values import Value
from .call_state import CallState
from .file_requests import FileRequests
from .function_loader import REQUESTS, Progress, call_function
from .worker_pool import PythonWorker, WorkerExited, WorkerPool


class FunctionThread:
    """The `Runner` of one call in a thread. A thread cannot be killed, so it may outlive `end`."""

    def __init__(self) -> None:
        self._token = trio.lowlevel.current_trio_token()
        self._post, self._messages = trio.open_memory_channel[Any](math.inf)  # at most two
        self._replies: SimpleQueue[Value] = SimpleQueue()
        self._call = CallState()
        self._is_running = False
        self._on_end: Callable[[], None] | None = None

    async def start(
        self, folder: str, target: str, args: Sequence[Value] | None, call: CallState, emits: bool
    ) -> None:
        self._call = call
        call.exchange, call.emits = self._exchange, emits
        work = partial(call_function, folder, target, args, call)
        trio.lowlevel.start_thread_soon(work, lambda done: self._soon(self._finish, done.unwrap()))
        self._is_running = True

    async def receive(self) -> Any:
        return await self._messages.receive()

    async def resume(self, reply: Value = None) -> None:
        self._replies.put(reply)

    def request_stop(self) -> None:
        self._call.stop_requested = True

    def end(self, then: Callable[[], None]) -> None:
        """Interrupt the function as far as possible, and call `then` once it has returned."""
        if not self._is_running:
            then()
            return
        self._on_end = then
        self._call.interrupt()
        self._replies.put(None)

    def _finish(self, result: Any) -> None:
        self._is_running = False
        self._post.send_nowait(result)
        if self._on_end is not None:
            self._on_end()

    def _exchange(self, message: object) -> Value:
        self._soon(self._post.send_nowait, message)
        return self._replies.get()

    def _soon(self, function: Callable[[Any], None], argument: Any) -> None:
        with suppress(trio.RunFinishedError):
            self._token.run_sync_soon(function, argument)


class Runner(Protocol):
    """A thread or a process that runs `call_function`. A process may raise WorkerExited."""

    async def start(
        self, folder: str, target: str, args: Sequence[Value] | None, call: CallState, emits: bool
    ) -> None:
        """Begin the call. With `emits`, a generator's values are reported as they come."""

    async def receive(self) -> Any:
        """Return the result of `call_function`, or one of `REQUESTS`, which needs a `resume`."""

    async def resume(self, reply: Value = None) -> None:
        """Reply to a request, so that the function continues."""

    def request_stop(self) -> None:
        """Set the call's `stop_requested`."""


class CallTimeout(Exception):
    """A time limit expired. The message says what had not finished."""


class HandlerShare:
    """The threads or workers of one handler. Handlers do not compete, so none starves another.

    `abandoned` counts the calls that are over but whose function is still running.
    """

    def __init__(self, capacity: int) -> None:
        self.limiter = trio.CapacityLimiter(capacity)
        self.abandoned = 0


class CallRequest(NamedTuple):
    """What to call. `timeout` is the handler's own, in seconds. `on_yield` streams a generator."""

    folder: str
    target: str
    args: list[Value]
    timeout: float | None
    on_yield: Callable[[Value], Awaitable[None]] | None


class SupervisedCall:
    """A call that returns the result of `call_function`, or raises CallTimeout or WorkerExited.

    Only the time in which the function runs counts towards its timeout and its job's.
    """

    def __init__(self, request: CallRequest, share: HandlerShare) -> None:
        self._request = request
        self._share = share
        self._attempt = attempt = ATTEMPT.get()
        self._queued = nullcontext if attempt is None else attempt.queued
        inherits = attempt is not None and attempt.seconds_left() < math.inf
        default = math.inf if inherits else limits.PYTHON_MS / 1000
        self._seconds = default if request.timeout is None else request.timeout

    async def in_thread(self, loaded: set[str]) -> Any:
        """Run the function in a thread. `loaded` has the targets that this process has imported."""
        thread, target = FunctionThread(), self._request.target
        with self._queued():
            await self._wait_for_thread()
        try:
            if target not in loaded:
                with self._queued():
                    if (failure := await self._load(thread)) is not None:
                        return failure
                loaded.add(target)
            return await self._run(thread)
        finally:
            thread.end(self._hold())

    async def _wait_for_thread(self) -> None:
        """Take a thread of the share. A job waits for as long as any of them may come back."""
        share = self._share
        seconds = self._seconds if self._seconds < math.inf else limits.PYTHON_MS / 1000
        while True:
            with trio.move_on_after(seconds):
                await share.limiter.acquire_on_behalf_of(self)
                return
            busy = share.limiter.total_tokens
            if self._attempt is None or share.abandoned >= busy:
                raise CallTimeout(f"has waited {seconds:g} s for a thread: {busy} are busy")

    async def in_process(self, pool: WorkerPool) -> Any:
        """Run the function in a worker, which is killed at a timeout or cancellation."""
        worker: PythonWorker | None = None
        with self._queued():
            await self._share.limiter.acquire_on_behalf_of(self)
        try:
            with self._queued():
                while worker is None:
                    was_idle, worker = pool.has_idle, pool.take()
                    try:
                        failure = await self._load(worker)
                    except WorkerExited:
                        if not was_idle:
                            raise
                        pool.release(worker)
                        worker = None
            return await self._run(worker) if failure is None else failure
        finally:
            if worker is None:
                self._share.limiter.release_on_behalf_of(self)
            else:
                pool.release(worker, self._hold())

    def _hold(self) -> Callable[[], None]:
        """Keep the share and the job's concurrency slot taken until the result is called."""
        release_job = None if self._attempt is None else self._attempt.hold()
        self._share.abandoned += 1

        def release() -> None:
            self._share.abandoned -= 1
            self._share.limiter.release_on_behalf_of(self)
            if release_job is not None:
                release_job()

        return release

    async def _load(self, runner: Runner) -> Any:
        """Import the function, and return the failure or None. Large libraries load slowly."""
        with trio.move_on_after(limits.PYTHON_LOAD_SECONDS):
            await runner.start(self._request.folder, self._request.target, None, CallState(), False)
            return await runner.receive()
        raise CallTimeout(f"has not been loaded after {limits.PYTHON_LOAD_SECONDS:g} s")

    async def _run(self, runner: Runner) -> Any:
        attempt = self._attempt
        if attempt is None:
            return await self._converse(runner, CallState(seconds=self._seconds))
        if attempt.stop_requested:
            attempt.scope.cancel()
        seconds = min(self._seconds, attempt.seconds_left())
        attempt.on_stop.append(runner.request_stop)
        try:
            return await self._converse(runner, CallState(attempt.key, attempt.number, seconds))
        finally:
            attempt.on_stop.remove(runner.request_stop)

    async def _converse(self, runner: Runner, call: CallState) -> Any:
        """Start the function, and serve its requests until its result arrives."""
        folder, target, args, _, on_yield = self._request
        with trio.move_on_after(self._seconds):
            await trio.lowlevel.checkpoint_if_cancelled()
            await runner.start(folder, target, args, call, on_yield is not None)
            files = FileRequests()
            while isinstance(message := await runner.receive(), REQUESTS):
                if not isinstance(message, Progress):
                    await runner.resume(await files.reply(message))
                    continue
                if on_yield is not None and not (self._attempt and self._attempt.stop_requested):
                    await on_yield(message.value)
                await runner.resume()
            return message
        raise CallTimeout(f"has no result after {self._seconds:g} s")

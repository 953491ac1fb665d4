"""Stores the progress of an `[outside]` handler in batches, while the handler goes on."""

from __future__ import annotations

import sys
from collections import Counter
from collections.abc import Awaitable, Callable, Sequence
from typing import TYPE_CHECKING

from ..base import limits
from ..errors import SomaError

if TYPE_CHECKING:
    from ..txn.cell import Cell

Stream = tuple["Cell", str]
Commit = Callable[[Stream, Sequence[str], int], Awaitable[None]]
"""Stores values, given how many of the stream's came before. Raises SomaError; may be repeated."""


class ProgressPublisher:
    """A buffer and the task that empties it. The task ends in `close`."""

    def __init__(self, commit: Commit) -> None:
        import trio

        self._commit = commit
        self._pending: dict[Stream, list[str]] = {}
        self._stored: Counter[Stream] = Counter()
        self._values = self._size = 0
        """The number and the length of the values that are not stored yet."""
        self._closing = False
        self._error = "the store did not respond"
        self._added, self._drained, self._ended = trio.Event(), trio.Event(), trio.Event()
        self._scope, self._pause = trio.CancelScope(), trio.CancelScope()
        # A system task inherits neither the handler's transaction nor its cancellation.
        trio.lowlevel.spawn_system_task(self._run)

    async def add(self, stream: Stream, value: str) -> None:
        """Buffer a value, and wait while the buffer is full."""
        import trio

        self._pending.setdefault(stream, []).append(value)
        self._values += 1
        self._size += len(value)
        self._added.set()
        await trio.lowlevel.checkpoint()
        while self._is_full:
            self._pause.cancel()
            self._drained = trio.Event()
            await self._drained.wait()

    @property
    def _is_full(self) -> bool:
        return self._values >= limits.PROGRESS_PAGE or self._size >= limits.PROGRESS_BUFFER_BYTES

    async def close(self) -> None:
        """Store what is buffered, even if the caller is cancelled, or log that it is lost."""
        import trio

        self._closing = True
        self._added.set()
        self._pause.cancel()
        self._scope.deadline = trio.current_time() + limits.PROGRESS_FLUSH_SECONDS
        with trio.CancelScope(shield=True):
            await self._ended.wait()
        if self._values:
            sys.stderr.write(f"[progress] {self._values} events may be lost: {self._error}\n")

    async def _run(self) -> None:
        import trio

        try:
            with self._scope:
                while self._pending or not self._closing:
                    await self._added.wait()
                    self._added = trio.Event()
                    batch, self._pending = self._pending, {}
                    for stream, values in batch.items():
                        for start in range(0, len(values), limits.PROGRESS_BATCH):
                            await self._store(stream, values[start : start + limits.PROGRESS_BATCH])
                    if not (self._closing or self._is_full):
                        with trio.move_on_after(limits.PROGRESS_PAUSE_SECONDS) as self._pause:
                            await trio.sleep_forever()
        finally:
            self._ended.set()

    async def _store(self, stream: Stream, values: list[str]) -> None:
        import trio

        while True:
            try:
                await self._commit(stream, values, self._stored[stream])
                break
            except SomaError as error:
                self._error = str(error)
                await trio.sleep(limits.PROGRESS_RETRY_SECONDS)
        self._stored[stream] += len(values)
        self._values -= len(values)
        self._size -= sum(map(len, values))
        self._drained.set()

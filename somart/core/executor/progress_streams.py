"""An app's progress streams: publishing to them and following them (design/jobs.md)."""

import secrets
import sys
from collections import Counter
from collections.abc import Awaitable, Callable, Iterator, Sequence
from contextlib import contextmanager
from functools import partial

lazy import trio

from ..base import limits
from ..context.call_context import LATER, call_scope
from ..context.job_context import ATTEMPT
from ..errors import SomaError, type_error
from ..model.slot_properties import SlotRules
from ..storage.interface import TableHandle
from ..storage.rows import Key
from ..txn.outbox.progress_log import (
    AUDIENCE,
    PROGRESS,
    Cursor,
    ProgressEvent,
    ProgressLog,
    Source,
    stream_id,
    stream_of,
)
from ..txn.transaction import CURRENT, ReadOnlyTransaction, fetched
from ..values import Value, text
from ..values.json_codec import json_bytes
from .concealment import outbox_rules
from .transaction_loop import TransactionLoop, memory_only
lazy from ..txn.cell import Cell
lazy from ..txn.host import Host

Stream = tuple["Cell", str]
Commit = Callable[[Stream, Sequence[str], int], Awaitable[None]]
"""Stores values, given how many of the stream's came before. Raises SomaError; may be repeated."""


class ProgressPublisher:
    """A buffer and the task that empties it. The task ends in `close`."""

    def __init__(self, commit: Commit) -> None:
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
        self._closing = True
        self._added.set()
        self._pause.cancel()
        self._scope.deadline = trio.current_time() + limits.PROGRESS_FLUSH_SECONDS
        with trio.CancelScope(shield=True):
            await self._ended.wait()
        if self._values:
            sys.stderr.write(f"[progress] {self._values} events may be lost: {self._error}\n")

    async def _run(self) -> None:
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


class ProgressStreams:
    """The streams of the cells that have any. Create it before the store opens its data."""

    def __init__(self, app: Host, loop: TransactionLoop, cells: Sequence[Cell]) -> None:
        self._app = app
        self._loop = loop
        self._logs: dict[Cell, ProgressLog] = {}
        self._followers: dict[tuple[TableHandle, str], list[Callable[[], None]]] = {}
        for cell in cells:
            encrypted = outbox_rules(cell).encrypted
            rules = SlotRules(app.persistent, encrypted=encrypted, ttl=limits.PROGRESS_MS)
            table = app.engine.table(cell.soma_path + PROGRESS, rules)
            app.engine.watch(table, self._on_change)
            self._logs[cell] = ProgressLog(app.engine, table)

    @property
    def tables(self) -> list[TableHandle]:
        """The tables of the streams."""
        return [log.table for log in self._logs.values()]

    def _log(self, cell: Cell) -> ProgressLog:
        log = self._logs[cell]
        is_merged = self._app.node and cell.soma_scale is not None and not log.table.strong
        if is_merged and not log.segment:  # the node has no id yet when the app is created
            log.segment = self._app.new_key()[-8:]
        return log

    # --- publishing -------------------------------------------------------------------------------

    async def publish(self, cell: Cell, name: Value, value: Value, rows: str) -> None:
        """Append a value to a stream: at once in an `[outside]` handler, otherwise on commit."""
        data, stream, transaction = json_bytes(value), stream_id(text(name)), CURRENT.get()
        if len(data) > limits.PROGRESS_VALUE_BYTES:
            raise type_error(
                f"progress(): the value has {len(data)} bytes as JSON, and the limit is"
                f" {limits.PROGRESS_VALUE_BYTES}; publish it in parts, or publish its key"
            )
        if transaction.trial:  # nothing will be committed, and no handler can read a stream
            return
        event = data.decode() + (rows and AUDIENCE + rows)
        if not isinstance(transaction, ReadOnlyTransaction):
            await fetched(self._log(cell).append, transaction, stream, [event])
            return
        attempt = ATTEMPT.get()
        if attempt is not None and attempt.stop_requested:
            attempt.scope.cancel()
        if transaction.publisher is None:
            job = (None, None) if attempt is None else (attempt.key, attempt.number)
            source = Source(secrets.token_hex(8), *job)
            transaction.publisher = ProgressPublisher(partial(self._commit, source))
        await transaction.publisher.add((cell, stream), event)

    async def _commit(
        self, source: Source, stream: Stream, values: Sequence[str], stored: int
    ) -> None:
        cell, id = stream

        @memory_only
        async def append() -> None:
            await fetched(self._log(cell).append_once, CURRENT.get(), id, values, source, stored)

        with call_scope(cell.soma_path, "progress()", LATER):
            *_, failure = await self._loop.run(cell, True, append, ())
        if failure is not None:
            raise failure

    # --- following --------------------------------------------------------------------------------

    def _on_change(self, table: TableHandle, key: Key | None) -> None:
        streams = list(self._followers) if key is None else [(table, stream_of(key))]
        for stream in streams:
            for wake in self._followers.get(stream, ()):
                wake()

    @contextmanager
    def following(self, cell: Cell, name: str, wake: Callable[[], None]) -> Iterator[None]:
        """Call `wake` during the block whenever a stream may have new events."""
        stream = self._logs[cell].table, stream_id(name)
        followers = self._followers.setdefault(stream, [])
        followers.append(wake)
        try:
            with self._app.events.urgently():
                yield
        finally:
            followers.remove(wake)
            if not followers:
                del self._followers[stream]

    async def read(self, cell: Cell, name: str, cursor: Cursor) -> list[ProgressEvent]:
        """Return the next events once they are durable. Raises SomaError or Conflict."""
        store = self._app.engine
        reader = store.hints()
        events = await fetched(self._log(cell).read, reader, stream_id(name), cursor)
        await store.wait_durable(store.confirm(reader))
        return events

"""An app's progress streams: publishing to them and following them (decision 063)."""

from __future__ import annotations

import secrets
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from functools import partial
from typing import TYPE_CHECKING

from ..base import limits
from ..context.call_context import LATER, call_scope
from ..context.job_context import ATTEMPT
from ..errors import type_error
from ..model.slot_properties import SlotRules, rules_of
from ..storage.interface import TableHandle
from ..storage.rows import Key
from ..txn.progress_log import (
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
from .progress_publisher import ProgressPublisher, Stream
from .transaction_loop import TransactionLoop, memory_only

if TYPE_CHECKING:
    from ..txn.cell import Cell
    from ..txn.host import Host


class ProgressStreams:
    """The streams of the cells that have any. Create it before the store opens its data."""

    def __init__(self, app: Host, loop: TransactionLoop, cells: Sequence[Cell]) -> None:
        self._app = app
        self._loop = loop
        self._logs: dict[Cell, ProgressLog] = {}
        self._followers: dict[tuple[TableHandle, str], list[Callable[[], None]]] = {}
        for cell in cells:
            encrypted = any(rules_of(slot.props).encrypted for slot in cell.soma_slots.values())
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

    async def publish(self, cell: Cell, name: Value, value: Value) -> None:
        """Append a value to a stream: at once in an `[outside]` handler, otherwise on commit."""
        data, stream, transaction = json_bytes(value), stream_id(text(name)), CURRENT.get()
        if len(data) > limits.PROGRESS_VALUE_BYTES:
            raise type_error(
                f"progress(): the value has {len(data)} bytes as JSON, and the limit is"
                f" {limits.PROGRESS_VALUE_BYTES}; publish it in parts, or publish its key"
            )
        if transaction.trial:  # nothing will be committed, and no handler can read a stream
            return
        if not isinstance(transaction, ReadOnlyTransaction):
            await fetched(self._log(cell).append, transaction, stream, [data.decode()])
            return
        attempt = ATTEMPT.get()
        if attempt is not None and attempt.stop_requested:
            attempt.scope.cancel()
        if transaction.publisher is None:
            job = (None, None) if attempt is None else (attempt.key, attempt.number)
            source = Source(secrets.token_hex(8), *job)
            transaction.publisher = ProgressPublisher(partial(self._commit, source))
        await transaction.publisher.add((cell, stream), data.decode())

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

"""The node's side of a bulk load: stages rows, checks them as sets and publishes them at once.

It rejects nothing. Rows that it defers, or all if it declines, take the path of `row_import.py`.
"""

import os
import secrets
import stat
from collections import defaultdict
from collections.abc import AsyncGenerator, Callable, Sequence
from contextlib import aclosing, closing, suppress
from hashlib import sha256
from pathlib import Path
from tempfile import gettempdir
from typing import Any, Literal

import apsw
import msgspec
import trio

from ..core.backends.staged_rows import BulkLoader, StagedRows, TableBatch
from ..core.base import limits
from ..core.base.version import VERSION
from ..core.context.call_context import BY_HAND, SYSTEM, call_scope
from ..core.errors import FAILURES, SomaError
from ..core.protocols.wire.messages import Command, Status
from ..core.rules.set_checks import SetChecks
from ..core.storage.hints import checkpoint, yield_to_requests
from ..core.storage.interface import KeyRange, TableHandle
from ..core.storage.rows import is_reserved_key
from ..core.storage.value_codec import decode
from ..core.txn.slots.slot import Slot
from ..core.txn.transaction import CURRENT, fetched
from ..core.validation.declared_types import WITHIN
from ..core.validation.mismatch import TypeMismatch
from ..core.values import Value
lazy from ..core.executor.app import App

_FILE = "soma.import-"

_Row = tuple[int, Value, Value]
"""A position, a key and a value."""


class BulkRequest(msgspec.Struct):
    """The payload of the command. `rows` is an encoded List of rows, from the position `start`."""

    action: Literal["open", "stage", "advance", "deferred", "close"]
    token: str = ""
    start: int = 0
    digest: str = ""
    rows: str = ""


class BulkResponse(msgspec.Struct):
    """The result of an action. `progress` is empty once the rows are published."""

    declined: str = ""
    token: str = ""
    targets: list[str] = []
    digests: list[str] = []
    progress: str = ""
    deferred: list[int] = []


async def import_bulk(app: App, command: Command, _log: Callable[[str], None]) -> Status:
    """Run one action of a bulk load. Raises SomaError for an invalid request."""
    try:
        request = msgspec.json.decode(command.payload, type=BulkRequest)
    except msgspec.MsgspecError as error:
        raise SomaError(f"invalid request: {error}"[: limits.STORED_ERROR]) from None
    app.bulk_import = app.bulk_import or BulkImport(app)
    with trio.CancelScope(shield=True):  # the next importer must find a whole step
        response = await app.bulk_import.respond(request)
    return Status(msgspec.json.encode(response).decode())


class BulkImport:
    """The current load of a node. A new one replaces it, since its importer may have died."""

    def __init__(self, app: App) -> None:
        self._app, self._lock = app, trio.Lock()
        self._load: _Load | None = None

    async def respond(self, request: BulkRequest) -> BulkResponse:
        async with self._lock:
            try:
                return await self._respond(request)
            except (SomaError, OSError, apsw.Error) as error:
                await self._end(keeps_file=False)
                return BulkResponse(declined=str(error))

    async def _respond(self, request: BulkRequest) -> BulkResponse:
        if request.action == "open":
            await self._end(keeps_file=True)
            loader = getattr(self._app.engine, "bulk_loader", lambda: None)()
            if loader is None:
                return BulkResponse()
            self._load = _Load(self._app, loader)
            return await self._load.describe()
        if (load := self._load) is None or load.token != request.token:
            return BulkResponse(declined="the node has restarted, or another import has begun")
        if request.action == "advance":
            return BulkResponse(progress=await load.advance(request.start))
        if request.action == "deferred":
            return BulkResponse(deferred=load.staged.deferred(request.start))
        await (load.stage(request) if request.action == "stage" else self._end(keeps_file=False))
        return BulkResponse()

    async def _end(self, keeps_file: bool) -> None:
        load, self._load = self._load, None
        if load is not None:
            await load.close(keeps_file)


class _Load:
    def __init__(self, app: App, loader: BulkLoader) -> None:
        self._app, self._loader, self.token = app, loader, secrets.token_hex(8)
        self._slots: dict[str, Slot] = {}
        self._row_types: dict[str, str] = {}
        for cell in (app.cells[kind.soma_path] for kind in app.spec.all_cells):
            for decl in cell.soma_slots.values():
                name = ".".join([*cell.soma_path.split(".")[:-1], cell.soma_name, decl.name])
                bound = getattr(cell, decl.attribute)
                self._slots[name] = getattr(bound, "local", bound)
                self._row_types[name] = decl.declared.row.text
        self._checks = SetChecks(app, app.rules, [*self._slots.values()])
        self._steps: AsyncGenerator[str] | None = None
        self._is_truncated = False
        self.staged = StagedRows(self._staging_file(), self._checks.layouts)

    def _staging_file(self) -> Path:
        """Return a file whose name changes with anything that the staged form depends on."""
        app, layouts = self._app, self._checks.layouts
        tables = [(table.name, layout) for table, layout in layouts.items()]
        rules = [constraint.digest for constraint in app.rules.constraints] if app.rules else []
        types = msgspec.json.encode(app.spec.types.without_translations()), self._row_types
        folder = self._loader.folder or _private_folder(_digest(self._loader.identity))
        path = folder / f"{_FILE}{_digest((VERSION, tables, rules, types))}"
        for other in folder.glob(f"{_FILE}*"):
            if not other.name.startswith(path.name):
                other.unlink()
        path.touch(0o600)
        return path

    async def describe(self) -> BulkResponse:
        self._slots = await self._transact(self._loadable)
        return BulkResponse("", self.token, [*self._slots], self.staged.digests())

    async def _transact(self, body: Callable[..., Any], *args: Any) -> Any:
        owner = self._app.top_level[0]
        with call_scope(owner.soma_path, BY_HAND, "import", SYSTEM):
            return await self._app.run(owner, True, fetched, (body, *args))

    def _loadable(self) -> dict[str, Slot]:
        """Return the empty slots whose rows, and those that their checks read, can be staged."""
        return {
            name: slot
            for name, slot in self._slots.items()
            if slot.is_bulk_loadable
            and not (self._app.workflows and self._app.workflows.is_awaited(slot.table))
            and self._loader.accepts(slot.table)
            and all(map(self._can_stage, (slot.table, *self._checks.tables_read(slot.table))))
            and not CURRENT.get().keys(slot.table, KeyRange(limit=1))
        }

    def _can_stage(self, table: TableHandle) -> bool:
        migrations, rules = self._app.migrations, table.rules
        cell = migrations.guarded[table][0] if migrations and table in migrations.guarded else None
        if cell is not None and cell.version:
            fence, is_stored = cell.fence(CURRENT.get())
            if not is_stored or fence.done < cell.version:
                return False
        return table in self._checks.layouts and not (rules.encrypted or rules.ttl or rules.evict)

    # --- staging ----------------------------------------------------------------------------------

    async def _truncate(self, end: int) -> None:
        """Drop what an earlier attempt has staged beyond the batches that this one repeats."""
        if not self._is_truncated:
            await trio.to_thread.run_sync(self.staged.truncate, end)
            self._is_truncated = True

    async def stage(self, request: BulkRequest) -> None:
        try:
            rows = msgspec.convert(decode("json", request.rows), list[list[tuple[str, Any, Any]]])
        except msgspec.ValidationError as error:
            raise SomaError(f"invalid request: {error}") from None
        if self._steps is not None or request.start < 0:
            raise SomaError("invalid request: the batch is out of order")
        await self._truncate(request.start)
        by_slot: dict[str, list[_Row]] = defaultdict(list)
        for position, row in enumerate(rows, request.start):
            if len(row) == 1 and (write := row[0])[1] is not None and write[0] in self._slots:
                by_slot[write[0]].append((position, write[1], write[2]))
        batches: list[tuple[TableHandle, TableBatch]] = []
        for name, own in by_slot.items():
            for first in range(0, len(own), limits.IMPORT_ROWS):
                with self._checks.reading(self.staged):
                    batches += self._encoded(name, own[first : first + limits.IMPORT_ROWS])
                await checkpoint()
        staged = {row[0] for _, batch in batches for row in batch.rows}
        invalid = {*range(request.start, request.start + len(rows))} - staged
        add = self.staged.add_batch
        await trio.to_thread.run_sync(add, request.start, request.digest, batches, invalid)

    def _encoded(self, name: str, rows: list[_Row]) -> list[tuple[TableHandle, TableBatch]]:
        """Return the staged form of rows, without those on which only a transaction can decide."""
        slot, convert = self._slots[name], self._app.codecs.of(self._row_types[name]).convert
        with suppress(*FAILURES, TypeMismatch, UnicodeError):
            stored = [
                (position, slot.row_key(key), slot.stored_form(convert(value, WITHIN)))
                for position, key, value in rows
            ]
            keys = [key for _, key, _ in stored]
            fits = max(map(len, map(str.encode, keys))) <= limits.POSTGRES_KEY_BYTES
            if fits and not any(map(is_reserved_key, keys)):
                return [(slot.table, self._checks.encoders[slot.table].encode(stored))]
        half = len(rows) // 2
        return self._encoded(name, rows[:half]) + self._encoded(name, rows[half:]) if half else []

    # --- checking and publishing ------------------------------------------------------------------

    async def advance(self, total: int) -> str:
        """Work on the `total` staged rows for a while. Return the progress, or "" at the end."""
        self._steps = self._steps or self._finish(total)
        deadline = trio.current_time() + limits.BULK_STEP_SECONDS
        async for progress in self._steps:
            if trio.current_time() >= deadline:
                return progress
            await yield_to_requests()
        return ""

    async def _finish(self, total: int) -> AsyncGenerator[str]:
        await self._truncate(total)
        in_thread = trio.to_thread.run_sync
        loaded = await in_thread(list, filter(self.staged.count, self._checks.layouts))
        for phase in (self._copy_stored(loaded, total), self._checks.run(self.staged, loaded)):
            async with aclosing(phase):
                async for progress in phase:
                    yield progress
        if not {slot.table for slot in (await self._transact(self._loadable)).values()} >= {
            *loaded
        }:
            raise SomaError("the service has written to the slots meanwhile, or is migrating")
        written = 0
        with closing(self._loader.write(self.staged, loaded)) as steps:
            while (count := await in_thread(next, steps, None)) is not None:
                written += count
                yield f"storing: {written:,} rows and index entries"
        await self._transact(self._loader.publish, loaded)  # so that no handler is halfway
        for progress in self._loader.build_indexes():
            yield progress

    async def _copy_stored(self, loaded: Sequence[TableHandle], total: int) -> AsyncGenerator[str]:
        read = dict.fromkeys(*self._checks.tables_read(table) for table in loaded)
        copied = 0
        for table in (table for table in read if table not in loaded):
            async with aclosing(self._loader.watched_pages(table)) as stored:
                async for page in stored:
                    rows = [(-n, key, row.value) for n, (key, row) in enumerate(page, copied + 1)]
                    if not rows:
                        continue
                    with self._checks.reading(self.staged):
                        batch = self._checks.encoders[table].encode(rows)
                    await trio.to_thread.run_sync(self.staged.add_rows, table, batch)
                    if (copied := copied + len(page)) > limits.BULK_STORED_ROWS_RATIO * total:
                        raise SomaError(f"'{table.name}' has far more rows than the import")
                    yield f"reading {table.name}: {copied:,} rows"

    async def close(self, keeps_file: bool) -> None:
        if self._steps is not None:
            await self._steps.aclose()
        self.staged.close()
        folder = self.staged.path.parent
        if not keeps_file:
            for path in folder.glob(f"{_FILE}*"):
                path.unlink()
            if self._loader.folder is None:
                folder.rmdir()


def _digest(value: object) -> str:
    return sha256(ascii(value).encode()).hexdigest()[:24]


def _private_folder(name: str) -> Path:
    """Return a temporary directory that the node finds again after a restart. Raises SomaError."""
    folder = Path(gettempdir()) / f"{_FILE}{name}"
    folder.mkdir(0o700, exist_ok=True)
    status = folder.lstat()
    is_foreign = hasattr(os, "getuid") and (status.st_uid != os.getuid() or status.st_mode & 0o077)
    if is_foreign or not stat.S_ISDIR(status.st_mode):
        raise SomaError(f"other users have access to '{folder}'")
    return folder

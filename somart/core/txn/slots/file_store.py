"""The tables of streamed files, and the record of which rows hold each (design/files.md)."""

import secrets
from collections.abc import Callable, Container, Iterable, Sequence
from contextvars import ContextVar
from functools import partial
from hashlib import blake2b
from typing import Any, NamedTuple

from ...base import limits
from ...errors import SomaError, UnreadFile, invalid_value, type_error
from ...model.slot_properties import SlotRules
from ...model.stored_types import StoredTypes
from ...storage.fetching import gather
from ...storage.interface import NotFetched, Store, TableHandle
from ...storage.rows import Key, TableEntry, slot_of
from ...values import Value
from ...values.file_references import (
    ID_PREFIX,
    FileReference,
    reference_of,
    referenced_files,
    replace_references,
)
from ..loop_extension import LoopExtension, Stage
from ..transaction import CURRENT, Transaction, fetched
lazy from ..owner import SlotSpec

FILES, CHUNKS = "#files", "#chunks"
CHUNK_BYTES = 128 * 1024
"""The size of each chunk but a file's last. It is part of the storage format."""

TESTED_READER: ContextVar[Callable[[Value, slice], bytes]] = ContextVar("somart_tested_reader")
"""Runs `loaded` in a transaction for a test block, whose own statements are in none."""

WHOLE = slice(None)

_CANNOT_WAIT = (
    "the file cannot be fetched here, after an external call: pass `file.content` instead of the"
    " whole `File`"
)
_GONE = "the file no longer exists: it was deleted with the last row that held it"
_IN_LOG = "it is a List or `versioned`; keep the file in a Map, and its key here"
_DISABLED = "this program cannot read streamed files: give a route with a `File` a `max_body`"


class FileState(NamedTuple):
    """The row of a file: the number of its chunks, and of the rows that hold it.

    No other node deletes it before the time `leased_until`. Once it `is_deleted`, its chunks are
    being removed.
    """

    chunks: int = 0
    holders: int = 0
    leased_until: int = 0
    is_deleted: bool = False


def new_file_id() -> str:
    return ID_PREFIX + secrets.token_hex(16)


def chunk_key(file: str, number: int) -> str:
    return f"{file}/{number:08x}"


def holder_key(file: str, table: str, key: Key) -> str:
    """Return the key under which `FILES` records that a row holds a file."""
    digest = blake2b(ascii((table, key)).encode(), digest_size=16)
    return f"{file}/{digest.hexdigest()}"


def file_tables_of(types: StoredTypes) -> list[str]:
    return [FILES, CHUNKS] if types.streams_files else []


class _Lender:
    """Reads the chunks of another store. They never change, so the reads need no validation."""

    def __init__(self, engine: Store, chunks: TableHandle) -> None:
        self._engine, self._chunks = engine, chunks
        self._user: Transaction | None = None
        self._reader = engine.hints()

    def get(self, key: Key) -> TableEntry | None:
        # A reader has what it has fetched, which a transaction needs when it starts over.
        if self._user is not CURRENT.get():
            self._user, self._reader = CURRENT.get(), self._engine.hints()
        return self._reader.get(self._chunks, key)


class FileStore(LoopExtension):
    """The files of one app. It records their holders in the commit that writes those rows.

    * `divergent`: the names of the tables whose replicas may differ.
    * `uploading`: the files of this node's running requests and jobs.
    * `creators`: the transactions of the handlers that have generated some of those.
    * `candidates`: the keys in `files` that may have become garbage, as hints for the collector.
    """

    stage = Stage.FILES

    def __init__(
        self,
        types: StoredTypes,
        slots: Sequence[SlotSpec],
        engine: Store,
        divergent: Container[str],
    ) -> None:
        encrypted = any(prop.name == "encrypted" for slot in slots for prop in slot.props)
        self.files = engine.table(FILES, SlotRules(persistent=True))
        self.chunks = engine.table(
            CHUNKS, SlotRules(persistent=True, encrypted=encrypted, transient=True, binary=True)
        )
        self.uploading: set[str] = set()
        self.creators: dict[str, Transaction] = {}
        self.candidates: dict[str, None] = {}
        self._engine, self._divergent = engine, divergent
        self._lender: _Lender | None = None
        self._holding = {slot.table for slot in slots if types.has_file(slot.declared.row)}

    def borrow_from(self, original: FileStore) -> None:
        """Let a scratch copy of some rows use the files of their store, which may be very large.

        The copy then records no holders, so it must not run a collector.
        """
        self._lender = _Lender(original._engine, original.chunks)

    @property
    def is_borrowing(self) -> bool:
        return self._lender is not None

    @property
    def is_replicated(self) -> bool:
        """Whether chunks pass through the Raft log, which limits their size."""
        return self.chunks.strong and getattr(self.chunks, "backend", "") != "postgresql"

    def state(self, file: str) -> FileState | None:
        entry = CURRENT.get().get(self.files, file)
        return None if entry is None else FileState(*entry.value)

    def set_state(self, file: str, state: FileState) -> None:
        CURRENT.get().write(self.files, file, TableEntry(list(state)))

    def write_chunks(self, file: str, first: int, data: bytes, leased_until: int = 0) -> None:
        """Append data to a file that has `first` full chunks, and no holder yet."""
        starts = range(0, len(data), CHUNK_BYTES)
        for number, start in enumerate(starts, first):
            chunk = TableEntry(data[start : start + CHUNK_BYTES])
            CURRENT.get().write(self.chunks, chunk_key(file, number), chunk)
        self.set_state(file, FileState(first + len(starts), 0, leased_until))

    def read(self, file: str, start: int, end: int) -> bytes:
        """Return the bytes of a file from `start` up to `end`. Raises as `read_chunks` does."""
        if start >= end:
            return b""
        first, skipped = divmod(start, CHUNK_BYTES)
        chunks = self.read_chunks(file, range(first, -(-end // CHUNK_BYTES)))
        return b"".join(chunks)[skipped : skipped + end - start]

    def read_chunks(self, file: str, numbers: Iterable[int]) -> list[bytes]:
        """Return chunks of a file. Raises `NotFetched`, or SomaError if it has been deleted."""
        get = self._lender.get if self._lender else partial(CURRENT.get().get, self.chunks)
        entries = gather(partial(get, chunk_key(file, number)) for number in numbers)
        if None in entries:
            raise SomaError(_GONE)
        return [entry.value for entry in entries if entry is not None]

    async def before_commit(self, transaction: Transaction) -> None:
        for table, pending in list(transaction.writes.items()):
            if self._lender is not None:
                for row in filter(None, pending.data.values()):
                    if problem := misplaced_file(table, row.value):
                        raise type_error(problem)
            elif table.name not in (FILES, CHUNKS) and pending.data:
                await fetched(self._record_holders, transaction, table, pending.data)

    def _record_holders(
        self, transaction: Transaction, table: TableHandle, rows: dict[Key, TableEntry | None]
    ) -> None:
        """Record the files of written rows. This may be repeated, after a `NotFetched`."""
        held = {key: files for key, row in rows.items() if row and (files := files_in(table, row))}
        pairs = [(file, key) for key, files in held.items() for file in sorted(files)]
        gather(partial(self._hold, file, table, key, rows[key]) for file, key in pairs)
        if not table.log and (table.name in self._holding or held):
            self._holding.add(table.name)
            replaced = gather(partial(transaction.base.get, table, key) for key in rows)
            for key, row in zip(rows, replaced, strict=True):
                for file in files_in(table, row).difference(held.get(key, ())):
                    self.suggest(holder_key(file, table.name, key))

    def _hold(self, file: str, table: TableHandle, key: Key, row: Any) -> None:
        transaction, link = CURRENT.get(), holder_key(file, table.name, key)
        if transaction.get(self.files, link) is not None:
            return
        state, problem = self.state(file), self.problem_of(table)
        if state is not None and not state.is_deleted and not problem:
            self.set_state(file, state._replace(holders=state.holders + 1, leased_until=0))
            transaction.write(self.files, link, TableEntry([table.name, key]))
        elif file in referenced_files(row.value):  # otherwise a string only resembles an id
            raise type_error(_rejection(table, problem or _GONE))

    def problem_of(self, table: TableHandle) -> str:
        """Return why the collector could not tell whether a row of a table holds a file, or ""."""
        if _has_log(table):
            return _IN_LOG
        if table.name in self._divergent and not table.strong:
            return 'its replicas may differ; use `consistency: "strong"` or PostgreSQL'
        if table.strong != self.files.strong:
            return "it is local to a node, but files are shared; use a shared, persistent slot"
        return ""

    def suggest(self, key: str) -> None:
        """Have the collector examine a key soon. Its regular pass finds those beyond the limit."""
        if len(self.candidates) < limits.FILE_CANDIDATES:
            self.candidates[key] = None


def _has_log(table: TableHandle) -> bool:
    return bool(table.log or table.rules.versioned)


def _rejection(table: TableHandle, problem: str) -> str:
    return f"cannot store a streamed file in '{slot_of(table.name)}': {problem}"


def misplaced_file(table: TableHandle, value: Value) -> str:
    """Return the error for a value with a file that a table cannot hold on any backend, or ""."""
    return _rejection(table, _IN_LOG) if _has_log(table) and any(referenced_files(value)) else ""


def files_in(table: TableHandle, row: TableEntry | None) -> set[str]:
    """Return the files that a row holds. The runtime's own tables may nest encoded values."""
    return set() if row is None else set(referenced_files(row.value, "#" in table.name))


def has_files() -> bool:
    """Return whether the running app may meet streamed files."""
    return getattr(CURRENT.get().app, "files", None) is not None


def current_files() -> FileStore:
    """Return the files of the running app. Raises SomaError if it streams none."""
    files: FileStore | None = getattr(CURRENT.get().app, "files", None)
    if files is None:
        raise type_error(_DISABLED)
    return files


def loaded(content: Value, part: slice = WHOLE) -> Value:
    """Return the Bytes of a file's `content`, and any other value unchanged.

    This is for code that cannot wait. Raises SomaError, or `NotFetched`, after which the handler
    starts over.
    """
    reference = reference_of(content)
    if reference is None:
        return content
    transaction = CURRENT.get(None)
    if transaction is None:
        if (read := TESTED_READER.get(None)) is None:
            raise UnreadFile
        return read(content, part)
    try:
        return _load(reference, part)
    except NotFetched:
        # Starting over would repeat an effect, or create yet another file that is not fetched.
        if transaction.final or current_files().creators.get(reference.id) is transaction:
            raise type_error(_CANNOT_WAIT) from None
        raise


async def loaded_async(content: Value, part: slice = WHOLE) -> Value:
    """Do what `loaded` does, but wait for chunks that are in a database."""
    reference = reference_of(content)
    if reference is None or CURRENT.get(None) is None:
        return loaded(content, part)
    return await fetched(_load, reference, part)


def with_contents(value: Value) -> Value:
    """Return a value with the Bytes of all its streamed files. Raises as `loaded` does."""
    return replace_references(value, loaded) if any(referenced_files(value)) else value


async def with_contents_async(value: Value) -> Value:
    """Do what `with_contents` does, but wait for chunks that are in a database."""
    if not any(referenced_files(value)):
        return value
    references: list[Value] = []
    replace_references(value, references.append)
    contents = iter([await loaded_async(reference) for reference in references])
    return replace_references(value, lambda _: next(contents))


def _load(reference: FileReference, part: slice) -> bytes:
    start, end, _ = part.indices(reference.size)
    if end - start > limits.FILE_LOADED_BYTES:
        raise invalid_value(
            f"a file of {reference.size} bytes cannot be read into memory, where the limit is"
            f" {limits.FILE_LOADED_BYTES}: send it with `send_file`, or read a part with"
            " `slice(file.content, start, end)`"
        )
    return current_files().read(reference.id, start, end)

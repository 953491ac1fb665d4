"""The write buffer for history lines, in front of the buckets of `archive.py` (design/storage.md).

A group commit stores its lines as one row, a *page*, in the same write as the states. In memory the
lines are also buffered by bucket, and a bucket's buffer (its *share*) is flushed when it is large
or old. A page is deleted once all its lines are in buckets; the next process replays the remaining
pages. The cost of a transition is thus independent of the length of its history and of the number
of entities.

Without a database, the lines stay in memory.
"""

from collections import OrderedDict, deque
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from itertools import chain, islice
from typing import NamedTuple
from zlib import crc32

from ...base import limits
from ...context.call_context import CallContext
from ...errors import SomaError
from ...model.slot_properties import SlotRules
from ...storage.rows import Key, Move, TableEntry
from ..tables.table import BackingDatabase, StoredRows, Table
from .archive import ROOT_BUCKETS, TOP_SHIFT, HistoryStore, Stored, key_of, root_bucket
from .line_codec import (
    ENDING,
    encode_entity,
    encode_transitions,
    join_lines,
    line_timestamp,
    lines_of,
    retained_lines,
    timestamp_at,
)

PAGES, BUCKETS = ".#pages", ".#shelves"
"""The name suffixes of the page table and the bucket table."""

_DURABLE = SlotRules(persistent=True)
_NEARLY = 15 / 16
"""Buffers that have reached this fraction of the age limit are flushed along with the old ones."""


def erase_lines(
    database: BackingDatabase,
    tables: Sequence[Table],
    write: Callable[[StoredRows], None],
    buffers: list[bytes | bytearray],
) -> Iterator[None]:
    """Rewrite the rows of `tables`, and the `buffers`, without the lines up to each ending.

    Yields after each row. Raises SomaError.
    """
    ends: dict[str, int] = {}
    for table in tables:
        for _, entry in database.load(table):
            for line in ENDING.findall(entry.value):
                name = line.partition("\t")[0]
                ends[name] = max(ends.get(name, 0), line_timestamp(line))
            yield
    if not ends:
        return
    # The endings go last, so that an interruption uncovers no line that they hide.
    for marks in ({name: mark - 1 for name, mark in ends.items()}, ends):
        for number, buffer in enumerate(buffers):
            if buffer:
                buffers[number] = bytearray(_after(marks, buffer.decode()).encode())
        for table in tables:
            yield from _rewrite_rows(database, table, marks, write)


def _rewrite_rows(
    database: BackingDatabase,
    table: Table,
    marks: dict[str, int],
    write: Callable[[StoredRows], None],
) -> Iterator[None]:
    changes: StoredRows = {}
    for key, entry in database.load(table):
        if (text := _after(marks, entry.value)) != entry.value:
            changes[table.name, key] = (key, text, "string", entry.written, 0)
        if len(changes) >= limits.ROWS_PER_PAGE:
            write(changes)
            changes = {}
        yield
    if changes:
        write(changes)


def _after(marks: dict[str, int], text: str) -> str:
    """Return the lines whose mark exceeds that of their entity in `marks`."""
    lines = filter(None, text.split("\n"))
    return join_lines(
        [line for line in lines if line_timestamp(line) > marks.get(line.partition("\t")[0], -1)]
    )


class _FlushBatch(NamedTuple):
    """A write in progress: local lines, received lines, their page key, the buckets being flushed,
    and the number of oldest pages being deleted.
    """

    own: str
    received: dict[str, None]
    page: int
    shelved: list[int]
    gone: int


class HistoryBuffer:
    """A `table.HistorySink` that retains `keep` lines per entity, each for `retention_ms` ms."""

    def __init__(
        self, states: str, cell: str, keep: int, retention_ms: int, clock: Callable[[], int]
    ) -> None:
        self.pages = Table(states + PAGES, _DURABLE, log=True)
        self.buckets = Table(states + BUCKETS, _DURABLE)
        self.mark = timestamp_at(0)
        """The largest mark seen."""
        self.unread = False
        """Whether `ready` still has to load the pages."""
        self._cell, self._keep, self._retention_ms, self._clock = cell, keep, retention_ms, clock
        self._database: BackingDatabase | None = None
        self._buckets: HistoryStore | None = None
        self._reset()

    def _reset(self) -> None:
        self._own: list[tuple[int, str]] = []
        """The lines of pending commits, with their tickets."""
        self._transitions: list[tuple[int, Sequence[Move]]] = []
        """The transitions of pending commits that are not yet encoded, with their tickets."""
        self._received: dict[str, None] = {}
        self._agreed: list[str] = []
        self._group: _FlushBatch | None = None
        self._reset_pages()

    def _reset_pages(self) -> None:
        self._shares: list[bytes | bytearray] = [b""] * ROOT_BUCKETS
        """For each bucket, the lines that are stored only in pages. Non-empty buffers are
        bytearrays.
        """
        self._begun: OrderedDict[int, int] = OrderedDict()  # a dict is slow to find its first key
        """The first page of each non-empty buffer, oldest first. Without a database, the buffer's
        size when it was last trimmed.
        """
        self._full: dict[int, None] = {}
        self._loose: list[str] = []
        self._sorted = 0
        """`_loose` holds the newest pages, whose lines are not yet in any buffer, and `_sorted` is
        the key of the first of them.
        """
        self._retained_pages: deque[int] = deque()
        """The keys of the stored pages. Each exceeds the previous key by the size of that page."""
        self._next = self._stale = 0
        """The key of the next page, and the key below which pages are too old."""
        self._noted = (self._clock(), 0)
        """A point in time, and the key of the next page at that time."""

    # --- opening ---------------------------------------------------------------------------------

    def open(self, database: BackingDatabase) -> None:
        """See `HistorySink.open`."""
        self._database, self._buckets, self.unread = database, None, True
        self._reset()

    def ready(self) -> None:
        """See `HistorySink.ready`."""
        if not self.unread:
            return
        assert self._database is not None
        self._reset_pages()  # a failed attempt may have loaded some
        for page, entry in sorted(self._database.load(self.pages), key=lambda row: row[0]):
            self._on_page_stored(page, entry.value)
            self.mark = max(self.mark, entry.written)
        self._noted, self.unread = (self._clock(), self._next), False

    def _disk_store(self) -> HistoryStore | None:
        """Return the bucket store, or None without a database or disk space for its table."""
        if self._buckets is None and self._database is not None:
            rows = self._database.rows_of(self.buckets)
            self._buckets = None if rows is None else HistoryStore(rows, self._retained)
        return self._buckets

    def _retained(self, text: str) -> list[str]:
        return retained_lines(text, self._keep, self._clock() - self._retention_ms)

    # --- reading ---------------------------------------------------------------------------------

    def lines(self, entity: Key) -> str:
        """See `HistorySink.lines`."""
        self.ready()
        name, buckets = encode_entity(entity), self._disk_store()
        share = self._shares[crc32(name.encode()) >> TOP_SHIFT]
        waiting = lines_of(name, share.decode() + self._unbucketed_lines())
        return join_lines(
            self._retained(waiting if buckets is None else waiting + buckets.lines(name))
        )

    def _unbucketed_lines(self) -> str:
        group = () if self._group is None else (self._group.own, *self._group.received)
        self._encode_pending(0)
        own = (lines for _, lines in self._own)
        return "".join(chain(self._loose, group, own, self._received, self._agreed))

    def copy(self, endings: bool = True) -> tuple[int, Iterator[tuple[Key, TableEntry]]]:
        """See `HistorySink.copy`."""
        self.ready()
        loose: dict[int, bytearray] = {}
        for line in self._unbucketed_lines().encode().splitlines(keepends=True):
            number = crc32(line.partition(b"\t")[0]) >> TOP_SHIFT
            loose.setdefault(number, bytearray()).extend(line)
        buckets = self._disk_store()
        numbers = sorted({*loose, *self._begun, *(buckets.used() if buckets else ())})
        # The mark comes from the pages, and restored histories have only buckets.
        self.mark = max(self.mark, timestamp_at(self._clock()))
        return len(numbers), self._copy_buckets(numbers, loose, self.mark, endings)

    def _copy_buckets(
        self, numbers: list[int], loose: dict[int, bytearray], mark: int, endings: bool
    ) -> Iterator[tuple[Key, TableEntry]]:
        for number in numbers:
            bucket, buckets = root_bucket(number), self._disk_store()
            text = (loose.get(number, b"") + self._shares[number]).decode()
            text += "" if buckets is None else buckets.all_under(bucket)
            if self.mark > mark:
                later = range(mark + 1, self.mark + 1)
                text = join_lines([x for x in text.split("\n") if line_timestamp(x) not in later])
            text = join_lines(self._retained(text))
            text = text if endings else ENDING.sub("", text)
            yield key_of(bucket, self._clock(), 0, text), TableEntry(text)

    # --- new lines -------------------------------------------------------------------------------

    def ending(self, entity: str) -> Move:
        """See `HistorySink.ending`."""
        return entity, "", self._clock(), CallContext("", ""), ""

    def encode_transitions(self, transitions: Sequence[Move]) -> str:
        """See `HistorySink.encode_transitions`."""
        lines, self.mark = encode_transitions(transitions, self._cell, self.mark)
        return lines

    def add(self, entries: Sequence[Move] | str, ticket: int) -> None:
        """See `HistorySink.add`."""
        if self._database is None:
            self._keep_in_memory(
                entries if isinstance(entries, str) else self.encode_transitions(entries)
            )
        elif isinstance(entries, str):
            self._own.append((ticket, entries))
        else:
            self._transitions.append((ticket, entries))

    def _encode_pending(self, ticket: int) -> None:
        """Encode the pending transitions, as one batch if none has a later ticket than `ticket`."""
        waiting, self._transitions = self._transitions, []
        if waiting and waiting[-1][0] <= ticket:
            waiting = [(ticket, [*transitions for _, transitions in waiting])]
        self._own += [(own, self.encode_transitions(transitions)) for own, transitions in waiting]

    def hear(self, lines: str) -> None:
        """See `HistorySink.hear`."""
        valid = []
        for line in lines.split("\n"):
            if line and (mark := line_timestamp(line)):
                valid.append(line)
                if mark > self.mark:
                    self.mark = mark
        if self._database is None:
            self._keep_in_memory(join_lines(valid))
        elif valid:
            self._received[join_lines(valid)] = None

    def agree(self, lines: str, mark: int) -> None:
        """See `HistorySink.agree`."""
        if mark > self.mark:
            self.mark = mark
        if self._database is None:
            self._keep_in_memory(lines)
        else:
            self._agreed.append(lines)

    def release(self) -> None:
        """See `HistorySink.release`."""
        if self._agreed:
            self._received["".join(self._agreed)], self._agreed = None, []

    def _distribute(self, text: str, page: int) -> None:
        shares, full = self._shares, limits.BACKLOG_BUCKET_BYTES
        for line in text.encode().splitlines(keepends=True):
            number = crc32(line.partition(b"\t")[0]) >> TOP_SHIFT
            if share := shares[number]:
                share += line
                if len(share) >= full:
                    self._full[number] = None
            else:
                shares[number], self._begun[number] = bytearray(line), page

    def _keep_in_memory(self, lines: str) -> None:
        self._distribute(lines, 0)
        while self._full:
            number, _ = self._full.popitem()
            if len(self._shares[number]) >= 3 * self._begun[number]:
                self._trim_bucket(number)

    def _trim_bucket(self, number: int) -> None:
        share = bytearray(join_lines(self._retained(self._shares[number].decode())).encode())
        self._shares[number] = share
        del self._begun[number]
        if share:
            self._begun[number] = len(share)

    def _on_page_stored(self, page: int, text: str) -> None:
        """Record that a page is stored."""
        if not self._loose:
            self._sorted = page
        self._retained_pages.append(page)
        self._next = page + len(text) + limits.BACKLOG_PAGE_BYTES
        self._loose.append(text)
        if self._next - self._sorted >= limits.BACKLOG_LOOSE_BYTES:
            self._distribute_pending()

    def _distribute_pending(self) -> None:
        self._distribute("".join(self._loose), self._sorted)
        self._loose, self._sorted = [], self._next

    # --- writing ---------------------------------------------------------------------------------

    def writes(self, ticket: int, changes: StoredRows) -> None:
        """See `HistorySink.writes`."""
        if not (self._transitions or self._own or self.waits):
            return
        if not self._is_intact():  # already reported; these rows would fail other commits too
            self._own, self._transitions, self._received = [], [], {}
            return
        own, received, self._received = self._local_lines_up_to(ticket), self._received, {}
        text, page = own + "".join(received), self._next
        shelved = self._flush_buckets(len(text), changes) if self._is_due() else []
        gone = self._delete_pages(changes)
        # Write a page even without lines: the newest page carries the mark to the next process.
        changes[self.pages.name, page] = (page, text, "string", self.mark, 0)
        self._group = _FlushBatch(own, received, page, shelved, gone)

    def _is_intact(self) -> bool:
        try:
            self.ready()
        except SomaError:
            return False
        assert self._database is not None
        damaged = self._database.condition.damaged
        return not (damaged and {self.pages.name, self.buckets.name} & damaged.keys())

    def _local_lines_up_to(self, ticket: int) -> str:
        self._encode_pending(ticket)
        own = self._own
        self._own = [later for later in own if later[0] > ticket]
        return "".join([lines for at, lines in own if at <= ticket])

    def _first_needed_page(self) -> int:
        """Return the first page with lines that are not yet in a bucket."""
        return next(iter(self._begun.values()), self._sorted)

    def _is_due(self) -> bool:
        return bool(self._full) or self._is_old(self._first_needed_page())

    def _is_old(self, page: int, share: float = 1) -> bool:
        return page < self._stale or self._next - page > limits.BACKLOG_BYTES * share

    def _flush_buckets(self, coming: int, changes: StoredRows) -> list[int]:
        """Flush some buffers to their buckets, and return the bucket numbers.

        Of those that are due, at least twice the `coming` size is flushed, and more while that is
        cheap, since rows written together share pages of the database file.
        """
        if (buckets := self._disk_store()) is None:
            return []
        if self._is_old(self._sorted):
            self._distribute_pending()
        now = self._clock()
        stored: Stored = {}
        shelved: dict[int, None] = {}
        owed, work = 2 * coming, 0
        try:
            for number in chain(self._full, self._begun):
                enough = len(shelved) >= limits.BACKLOG_FEW or work >= limits.BACKLOG_WORK_BYTES
                if enough and owed <= 0:
                    break
                if number not in shelved:
                    if not (number in self._full or self._is_old(self._begun[number], _NEARLY)):
                        break
                    text, shelved[number] = self._shares[number].decode(), None
                    work += buckets.put(root_bucket(number), text, now, self._next, stored)
                    owed -= len(text)
        except SomaError:
            return []  # the lines stay in their pages
        for key, row in stored.items():
            changes[self.buckets.name, key] = None if row is None else (key, row, "string", 0, 0)
        return list(shelved)

    def _delete_pages(self, changes: StoredRows) -> int:
        """Delete some of the pages whose lines are all in buckets, and return how many."""
        retained, needed = self._retained_pages, self._first_needed_page()
        many = len(retained) > limits.BACKLOG_PAGES and retained[limits.BACKLOG_PAGES] <= needed
        if not (many or (retained and retained[0] < min(needed, self._stale))):
            return 0
        gone = [page for page in islice(retained, 4 * limits.BACKLOG_PAGES) if page < needed]
        changes.update({(self.pages.name, page): None for page in gone})
        return len(gone)

    def settled(self, stored: bool) -> None:
        """See `HistorySink.settled`."""
        group, self._group = self._group, None
        if not stored:
            self._own, self._transitions = [], []
            if group is not None:
                self._received.update(group.received)
        elif group is not None:
            for number in group.shelved:
                self._shares[number] = b""
                del self._begun[number]
                self._full.pop(number, None)
            for _ in range(group.gone):
                self._retained_pages.popleft()
            self._on_page_stored(group.page, group.own + "".join(group.received))

    # --- expiry -----------------------------------------------------------------------------------

    def sweep(self, changes: StoredRows) -> None:
        """See `HistorySink.sweep`."""
        now = self._clock()
        if self._database is None:
            for number in list(islice(self._begun, limits.BACKLOG_FEW)):
                self._trim_bucket(number)  # this moves it to the end
            return
        if not 0 <= now - self._noted[0] < limits.BACKLOG_MS and not self.unread:
            self._stale, self._noted = self._noted[1], (now, self._next)
        with suppress(SomaError):  # the buckets are corrupt
            if (buckets := self._disk_store()) is not None:
                over = buckets.older(now - self._retention_ms)
                changes.update({(self.buckets.name, key): None for key in over})

    def purge(self, write: Callable[[StoredRows], None]) -> Iterator[None]:
        """See `HistorySink.purge`."""
        assert self._database is not None
        self.ready()
        self._distribute_pending()
        yield from erase_lines(self._database, (self.pages, self.buckets), write, self._shares)

    @property
    def waits(self) -> bool:
        """See `HistorySink.waits`."""
        stale = len(self._retained_pages) > 1 and self._retained_pages[0] < self._stale
        return bool(self._received) or stale or self._is_due()

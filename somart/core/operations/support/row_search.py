"""Filters, searches, sorts and pages a slot, with a bounded scan for each request."""

import operator
from datetime import UTC, datetime
from decimal import Decimal
from functools import partial
from time import monotonic
from typing import Annotated, NamedTuple

import msgspec

from ...base import limits
from ...errors import invalid_value
from ...executor.audit.slot_view import KEY, Fields, SlotView, display_text, value_at
from ...storage.fetching import gather
from ...storage.hints import yield_to_requests
from ...storage.interface import KeyRange, TableHandle
from ...storage.rows import Item, Key, TableEntry
from ...txn.transaction import CURRENT
from ...values import Value
from ...values.slot_keys import escaped
from .deleted_rows import deletions_among, newest_versions
from .row_filters import DELETED_AT, DELETED_BY, NUMBERS, Filter, filter_test, number_in
from .row_history import replaced_row
lazy from ...executor.app import App

_SORTED_CHARS = 200

_StoredKey = Annotated[int, msgspec.Meta(ge=0, le=2**62)] | str
_Position = tuple[int, Decimal, str, _StoredKey]
"""Orders rows: `()` before numbers before strings, then by value, then by stored key."""


class Search(msgspec.Struct, kw_only=True):
    """Which rows to list. `search` has words that must all occur in a row.

    A filter's times are in the `zone`, unless they have an offset.
    """

    search: Annotated[str, msgspec.Meta(max_length=200)] = ""
    filters: Annotated[list[Filter], msgspec.Meta(max_length=10)] = []
    sort: str = ""
    descending: bool = False
    cursor: str = ""
    deleted: bool = False
    zone: Annotated[str, msgspec.Meta(max_length=100)] = "UTC"


class _Cursor(msgspec.Struct):
    """Where a scan resumes: `after` a key, with the `best` of the rows that it has `examined`.

    A sorted page has only rows that follow `previous`, the last row of the page before.
    """

    sort: str
    after: _StoredKey | None = None
    examined: int = 0
    best: Annotated[list[_StoredKey], msgspec.Meta(max_length=limits.ROWS_BROWSED + 1)] = []
    previous: _Position | None = None


class Match(NamedTuple):
    """A row that a search has selected, without its secrets."""

    position: _Position
    key: Value
    fields: Fields


class Page(NamedTuple):
    """Rows, and the cursor that continues a scan that `has_stopped`, or else the next page's."""

    rows: list[Match]
    is_log: bool
    examined: int
    has_stopped: bool
    cursor: str | None


async def search_rows(app: App, view: SlotView, search: Search) -> Page:
    """Return a page of the rows that a search selects. Raises SomaError."""
    table, cursor = await app.run(view.cell, False, _start, (view, search))
    selection = _Selection(view, table, search, cursor)
    if cursor.best:
        selection.add(await app.run(view.cell, False, _read_rows, (view, table, cursor.best)))
    deadline = monotonic() + limits.SCAN_SECONDS
    most_examined = cursor.examined + limits.SCAN_ROWS
    while cursor.examined < most_examined and monotonic() < deadline:
        size = min(limits.SCAN_PAGE_ROWS, most_examined - cursor.examined)
        wanted = KeyRange(cursor.after, limit=size)
        keys, rows = await app.run(view.cell, False, _read_page, (view, table, wanted))
        selection.add(rows)
        cursor.examined += len(keys)
        is_last = not keys if search.deleted else len(keys) < size
        if is_last or (selection.is_full and not cursor.sort):
            return selection.page(has_stopped=False)
        cursor.after = keys[-1]
        await yield_to_requests()
    return selection.page(has_stopped=True)


class _Selection:
    """The first matches of a scan: one page, and one more row if there is a next page."""

    def __init__(self, view: SlotView, table: TableHandle, search: Search, cursor: _Cursor) -> None:
        self._view = view
        self._is_log = table.log
        self._search = search
        self._words = search.search.casefold().split()
        self._tests = [(x.field, filter_test(view, x, search.zone)) for x in search.filters]
        self._cursor = cursor
        self._matches: list[Match] = []

    @property
    def is_full(self) -> bool:
        return len(self._matches) > limits.ROWS_BROWSED

    def add(self, rows: list[Item]) -> None:
        sort, previous = self._cursor.sort, self._cursor.previous
        follows = operator.lt if self._search.descending else operator.gt
        for stored, entry in rows:
            key, fields = self._shown(stored, entry)
            if not self._accepts(key, fields):
                continue
            # Tuple keys are stored in their order, which is not that of their text.
            is_stored_order = not sort or (sort == KEY and type(key) is list)
            position = _position(None if is_stored_order else value_at(sort, key, fields), stored)
            if previous is None or follows(position, previous):
                self._matches.append(Match(position, key, fields))
        if sort:
            self._matches.sort(key=lambda match: match.position, reverse=self._search.descending)
        del self._matches[limits.ROWS_BROWSED + 1 :]

    def _shown(self, stored: Key, entry: TableEntry) -> tuple[Value, Fields]:
        view = self._view
        if not self._search.deleted:
            return stored if self._is_log else view.key(stored), view.shown(view.row(entry))
        version = entry.value
        time = datetime.fromtimestamp(version["replaced_at"] / 1000, UTC)
        deletion = {DELETED_AT: time.isoformat("T", "milliseconds"), DELETED_BY: version.get("by")}
        return view.key(escaped(version["key"])), deletion | view.shown(replaced_row(view, version))

    def _accepts(self, key: Value, fields: Fields) -> bool:
        if not all(accepts(value_at(path, key, fields)) for path, accepts in self._tests):
            return False
        if not self._words:
            return True
        content = " ".join(filter(None, map(display_text, [key, *fields.values()]))).casefold()
        return all(word in content for word in self._words)

    def page(self, has_stopped: bool) -> Page:
        rows, cursor = self._matches[: limits.ROWS_BROWSED], self._cursor
        following = None
        if has_stopped:
            best = [match.position[-1] for match in self._matches]
            following = msgspec.structs.replace(cursor, best=best)
        elif self.is_full and cursor.sort:
            following = _Cursor(cursor.sort, previous=rows[-1].position)
        elif self.is_full:
            following = _Cursor("", after=rows[-1].position[-1])
        encoded = None if following is None else msgspec.json.encode(following).decode()
        return Page(rows, self._is_log, cursor.examined, has_stopped, encoded)


def _start(view: SlotView, search: Search) -> tuple[TableHandle, _Cursor]:
    """Return the table to scan, which is the log if a slot has only that, and where to begin."""
    if search.deleted:
        if view.slot.history is None:
            raise invalid_value(f"'{view.name}' is not versioned, so it keeps no deleted rows")
        cursor = _decode_cursor(search.cursor, str) if search.cursor else _Cursor(search.sort)
        return view.slot.history.table, cursor
    transaction, table = CURRENT.get(), view.slot.table
    first = transaction.keys(table, KeyRange(limit=1))
    if not first and (first := transaction.keys(view.slot.log, KeyRange(limit=1))):
        table = view.slot.log
    if search.cursor and first:
        return table, _decode_cursor(search.cursor, type(first[0]))
    if view.decl.int_keys and not search.sort:  # they are stored as text: 1, 10, 2
        most = limits.SORTED_BY_DEFAULT
        if len(transaction.keys(table, KeyRange(limit=most + 1))) <= most:
            return table, _Cursor(KEY)
    return table, _Cursor(search.sort)


def _decode_cursor(encoded: str, key_type: type) -> _Cursor:
    invalid = invalid_value("the cursor is invalid: start the search again")
    try:
        cursor = msgspec.json.decode(encoded, type=_Cursor)
    except msgspec.MsgspecError:
        raise invalid from None
    keys = [*cursor.best, cursor.after]
    if cursor.previous is not None:
        keys.append(cursor.previous[-1])
        if cursor.previous[1].is_nan():
            raise invalid
    if any(key is not None and type(key) is not key_type for key in keys):
        raise invalid
    return cursor


def _read_page(
    view: SlotView, table: TableHandle, wanted: KeyRange
) -> tuple[list[Key], list[Item]]:
    """Return the keys that a step of a scan examines, and the rows to select from."""
    history = view.slot.history
    if history is not None and table is history.table:
        keys = newest_versions(history, wanted)
        return keys, _read_rows(view, table, keys)
    rows = CURRENT.get().scan(table, wanted)
    return [key for key, _ in rows], rows


def _read_rows(view: SlotView, table: TableHandle, keys: list[Key]) -> list[Item]:
    entries = gather(partial(CURRENT.get().get, table, key) for key in keys)
    rows = [(key, entry) for key, entry in zip(keys, entries, strict=True) if entry is not None]
    history = view.slot.history
    return deletions_among(history, rows) if history and table is history.table else rows


def _position(value: Value, stored: Key) -> _Position:
    shown = display_text(value)
    if shown is None:
        return 0, Decimal(), "", stored
    if type(value) in NUMBERS and (number := number_in(shown)) is not None:
        return 1, number, "", stored
    return 2, Decimal(), shown[:_SORTED_CHARS].casefold(), stored

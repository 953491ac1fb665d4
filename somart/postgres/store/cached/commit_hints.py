"""What nodes tell each other about their commits, to keep their caches current. No I/O.

A hint has keys, versions and index positions, which the database validates. It has no values,
because a wrong value under a right version would go unnoticed.
"""

from collections.abc import Callable, Mapping

import msgspec

from ....core.base import limits
from ....core.storage.indexes import FIRST, SEPARATOR
from ..layout.table import PostgresTable
from .cache import Cache, version_of
from .range_cache import CachedIndex, Change
from .write_log import WriteLog

_Moves = list[tuple[str | int, list[bytes], list[bytes]]]
"""The keys of rows, with their old and new positions."""
_Hint = tuple[str, list[tuple[str, str | int, int]], list[tuple[str, str, list[bytes], _Moves]]]
"""A database; its rows by table, key and version; and by table and index the markers and moves."""
_DECODER = msgspec.msgpack.Decoder(_Hint)


class CommitHints:
    """Passes a message to `on_commit` for each of this node's batches, if that is set.

    `databases` has the tables of each database, by name.
    """

    def __init__(self, cache: Cache) -> None:
        self.on_commit: Callable[[bytes], None] | None = None
        self.databases: dict[str, Mapping[str, PostgresTable]] = {}
        self._cache = cache

    def announce(self, database: str, log: WriteLog) -> None:
        """Report committed writes, unless they are too many."""
        if self.on_commit is None or len(log.last) > limits.POSTGRES_FEED_ROWS:
            return
        rows = [
            (table.name, key, version_of(write.entry))
            for (table, key), write in log.last.items()
            if table.name != "#receipts"
        ]
        indexes = [
            (
                one.index.table.name,
                "" if one.index.index is None else one.index.index.text,
                list(one.markers),
                [(key, change.old, change.new) for key, change in one.by_key.items()],
            )
            for one in log.all_changes()
            if _is_announced(one.index)
        ]
        try:
            message = msgspec.msgpack.encode((database, rows, indexes))
        except UnicodeEncodeError:  # the deletion of a key that cannot be stored
            return
        if rows and len(message) <= limits.POSTGRES_HINT_BYTES:
            self.on_commit(message)

    def apply(self, message: bytes) -> None:
        """Apply another node's message. Whatever this node does not understand is ignored."""
        try:
            database, rows, indexes = _DECODER.decode(message)
        except msgspec.DecodeError, UnicodeDecodeError:
            return
        cache, tables = self._cache, self.databases.get(database, {})
        for name, key, version in rows:
            known = cache.rows.get((tables[name], key)) if name in tables else None
            if known is not None and version_of(known.entry) != version:
                cache.forget((tables[name], key))
        for name, text, markers, moves in indexes:
            if name in tables:
                for index in (None, *tables[name].indexes):
                    if text == ("" if index is None else index.text):
                        self._move(cache.ranges.of(tables[name], index), markers, moves)

    def _move(self, index: CachedIndex, markers: list[bytes], moves: _Moves) -> None:
        changes = {key: Change(old, new) for key, old, new in moves if _fits(index, key, new)}
        if index.index is not None:
            index.markers |= set(markers)
        self._cache.ranges.apply(index, changes, is_own=False)
        self._cache.shrink()


def _is_announced(cached: CachedIndex) -> bool:
    """A row can have hundreds of items, such as words, and searches do not use the cache."""
    return cached.table.name != "#receipts" and not (cached.index and cached.index.has_items)


def _fits(index: CachedIndex, key: str | int, positions: list[bytes]) -> bool:
    """Return whether positions can be those of a row. Logs have no pages that could be damaged."""
    if not isinstance(key, str):
        return index.table.log
    if index.index is None:
        return positions in ([], [key.encode()])
    end = SEPARATOR + key.encode()
    return len({one for one in positions if one >= FIRST and one.endswith(end)}) == len(positions)

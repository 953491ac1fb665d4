"""Removes the lines of deleted entities from the stored pages and buckets (decision 068)."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence

from ...base import limits
from ..tables.table import BackingDatabase, StoredRows, Table
from .line_codec import ENDING, join_lines, line_timestamp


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

"""The indexes that a backup names, which let a restore compute entries without the program."""

from collections.abc import Iterator, Mapping
from typing import Any

from ..storage.indexes import Index, index_of


def restorable_indexes(header: Mapping[str, Any]) -> Iterator[tuple[str, Index]]:
    """Yield the indexes that this version can compute, each with the name of its table."""
    for table, *_ in header["tables"]:
        for text in header.get("indexes", {}).get(table, ()):
            try:
                index = index_of(text)
            except ValueError:  # it is of another version, or has other rules for a time zone
                continue
            yield table, index


def indexing_progress(table: str, entries: int) -> str:
    return f"indexing {table}: {entries:,} entries"

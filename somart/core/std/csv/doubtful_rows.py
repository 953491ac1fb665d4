"""Finds a repeated header, and leaves out the doubtful rows that an option skips."""

from collections.abc import Iterable, Iterator, Sequence
from typing import Literal

from ...validation.form_file_messages import REPEATED_HEADER
from ..texts.strings import WHITE_SPACE
from .csv_records import Record, RowDoubt

Choice = Literal["skip", "keep"] | None

REPEATED = RowDoubt("repeated_header", "the header is repeated", REPEATED_HEADER)

_BLANK = WHITE_SPACE + "\ufeff"
"""Files that were joined keep their byte-order marks."""


def without(doubt: RowDoubt, records: Iterable[Record], skipped: list[Record]) -> Iterator[Record]:
    """Yield the records that do not have a certain doubt, and add the others to `skipped`."""
    for record in records:
        if record.doubt is doubt:
            skipped.append(record._replace(fields=[]))
        else:
            yield record


def with_repeats_marked(records: Iterable[Record], header: Record) -> Iterator[Record]:
    """Yield the records below a header. One that repeats it gets a `doubt`."""
    names = _folded(header.fields)
    at = next((at for at, name in enumerate(names) if name), 0)
    for record in records:
        cells = record.fields
        # One cell rules out almost every row.
        may_repeat = at < len(cells) and names[at : at + 1] == [cells[at].strip(_BLANK).casefold()]
        if not may_repeat or _folded(cells) != names:
            yield record
        else:
            yield record._replace(doubt=REPEATED)


def _folded(cells: Sequence[str]) -> list[str]:
    names = [cell.strip(_BLANK).casefold() for cell in cells]
    while names and not names[-1]:
        names.pop()
    return names

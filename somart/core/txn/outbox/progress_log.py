"""The rows of a cell's progress streams: appending events and reading them back (design/jobs.md).

A stream consists of segments. Where commits are serializable it has one. Where they are merged,
each process appends to its own, so that concurrent writers never choose the same key. The rows of a
stream share a prefix, the digest of its name:

* `.event.SEGMENT.NUMBER`: the event's time, that of its predecessor (or 0), and its JSON.
* `.head.SEGMENT`: the number before the segment's first event, and its last number and time.
* `.job.KEY`: the job's latest attempt, the id of its publisher, and how many events that stored.
"""

import heapq
from collections.abc import Iterator, Mapping, Sequence
from itertools import islice
from operator import attrgetter
from typing import NamedTuple

from ...base import limits
from ...base.key_digest import key_digest
from ...storage.interface import HintSource, KeyRange, Reader, TableHandle
from ...storage.rows import Key, TableEntry
from ...values import Value
from ...values.json_codec import to_json
lazy from ..transaction import Transaction

PROGRESS = ".#progress"
"""The suffix of the table's name."""

AUDIENCE = "\n: "
"""Separates an event's JSON from its `Event.rows` in a stored value."""

Cursor = Mapping[str, int]
"""The number of the last event that a client has seen in each segment."""


class Source(NamedTuple):
    """One run of an `[outside]` handler. `job` and `attempt` are None if it is not a job."""

    id: str
    job: str | None
    attempt: int | None


class ProgressEvent(NamedTuple):
    """A stored event. `after_gap` means that earlier events are no longer stored."""

    time: int
    segment: str
    number: int
    data: str
    after_gap: bool
    rows: str


def stream_id(name: str) -> str:
    """Return the prefix of a stream's keys. Names may be long, or secret."""
    return key_digest(name)


def stream_of(key: Key) -> str:
    """Return the id of the stream that a row belongs to."""
    return str(key).partition(".")[0]


class ProgressLog:
    """The streams of one cell. `segment` is the one to append to: "" unless commits are merged."""

    def __init__(self, store: HintSource, table: TableHandle) -> None:
        self._store = store
        self.table = table
        self.segment = ""

    # --- writing ----------------------------------------------------------------------------------

    def append(
        self,
        transaction: Transaction,
        stream: str,
        values: Sequence[str],
        job: str | None = None,
        attempt: int | None = None,
    ) -> None:
        """Append JSON values to a stream, and delete the events beyond its limit."""
        now, head_key = self._store.clock(), f"{stream}.head.{self.segment}"
        head = transaction.get(self.table, head_key)
        # Numbering from the clock keeps old event ids valid after a stream has expired.
        first, last, previous = (now * 1000, now * 1000, 0) if head is None else head.value
        opening = f'{{"job": {to_json(job)}, "attempt": {to_json(attempt)}, "value": '
        for number, value in enumerate(values, last + 1):
            data, separator, rows = value.partition(AUDIENCE)
            row = [now, previous, f"{opening}{data}}}{separator}{rows}"]
            self._write(transaction, _event_key(stream, self.segment, number), row, now)
            previous = now
            if (oldest := number - limits.PROGRESS_EVENTS) > first:
                transaction.write(self.table, _event_key(stream, self.segment, oldest), None)
        self._write(transaction, head_key, [first, last + len(values), now], now)

    def append_once(
        self,
        transaction: Transaction,
        stream: str,
        values: Sequence[str],
        source: Source,
        stored: int,
    ) -> None:
        """Append the values that follow the first `stored` of a source, unless that was done.

        Nothing is appended once a later attempt of the job has begun to publish. Attempts are
        numbered upwards even if an operator has reset the job's own count.
        """
        key = f"{stream}.job.{source.job or source.id}"
        entry = transaction.get(self.table, key)
        attempt, latest, count = (0, "", 0) if entry is None else entry.value
        if latest == source.id:
            if count > stored:  # an earlier commit had an unknown outcome
                return
        elif stored and entry is not None:
            return
        else:
            attempt = max(source.attempt or 0, attempt + 1)
        self.append(transaction, stream, values, source.job, source.attempt and attempt)
        row = [attempt, source.id, stored + len(values)]
        self._write(transaction, key, row, self._store.clock())

    def _write(self, transaction: Transaction, key: str, value: Value, now: int) -> None:
        transaction.write(self.table, key, TableEntry(value, now, now + limits.PROGRESS_MS))

    # --- reading ----------------------------------------------------------------------------------

    def read(self, reader: Reader, stream: str, cursor: Cursor) -> list[ProgressEvent]:
        """Return a page of the events after `cursor`, oldest first."""
        heads = {"": 0}
        if self.segment:
            rows = reader.scan(self.table, KeyRange(f"{stream}.head", f"{stream}.head/"))
            heads = {key.rpartition(".")[2]: entry.value[1] for key, entry in rows}
        segments = [
            self._read_segment(reader, stream, segment, cursor.get(segment, 0), last)
            for segment, last in heads.items()
        ]
        return list(islice(heapq.merge(*segments, key=attrgetter("time")), limits.PROGRESS_PAGE))

    def _read_segment(
        self, reader: Reader, stream: str, segment: str, seen: int, last: int
    ) -> Iterator[ProgressEvent]:
        after, before = _event_key(stream, segment, seen), f"{stream}.event.{segment}/"
        for key, entry in reader.scan(self.table, KeyRange(after, before, limits.PROGRESS_PAGE)):
            number, (time, previous, data) = int(key.rpartition(".")[2]), entry.value
            after_gap = bool(previous) and number != seen + 1
            if after_gap and self._may_still_arrive(number - 1, previous, last):
                return
            data, _, rows = data.partition(AUDIENCE)
            yield ProgressEvent(time, segment, number, data, after_gap, rows)
            seen = number

    def _may_still_arrive(self, number: int, time: int, last: int) -> bool:
        """Return whether a missing event is late, because replicas get rows in any order."""
        is_expired = time + limits.PROGRESS_MS <= self._store.clock()
        return bool(self.segment) and not is_expired and number > last - limits.PROGRESS_EVENTS


def purged_event(row: list[Value]) -> list[Value]:
    """Return a row without its event's value. Deleting it would leave followers waiting for it."""
    if not isinstance(row[2], str):  # a head or a job
        return row
    return [*row[:2], '{"job": null, "attempt": null, "value": null}']


def _event_key(stream: str, segment: str, number: int) -> str:
    return f"{stream}.event.{segment}.{number:018}"

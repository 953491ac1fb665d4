"""The stored position and items of a job's `each`, in the status table of its outbox."""

from collections.abc import Sequence
from functools import partial
from typing import NamedTuple

from ...storage.fetching import gather
from ...storage.interface import Reader, TableHandle
from ...storage.rows import Key, TableEntry
from ..transaction import CURRENT
from .job_outbox import job_id_of


class Position(NamedTuple):
    """`done` of `total` items are committed. `code` is the digest of the loop's continuation."""

    id: str
    code: str
    parts: int
    total: int
    done: int = 0


class JobRun:
    """The rows of one job, if its outbox has a status table. Reads may raise `NotFetched`."""

    def __init__(self, statuses: TableHandle | None, job_key: Key) -> None:
        self._table, self._key = statuses, f"each {job_id_of(job_key)}"

    def position(self, reader: Reader) -> Position | None:
        entry = None if self._table is None else reader.get(self._table, self._key)
        return None if entry is None else Position(**entry.value)

    def progress(self, reader: Reader) -> dict[str, dict[str, int]]:
        """Return what the loop adds to the job's status."""
        position = self.position(reader)
        return {"progress": {"done": position.done, "total": position.total}} if position else {}

    def state(self, position: Position) -> str | None:
        """Return the encoded items and variables, or None if a replica lacks some of them."""
        assert self._table is not None
        read = partial(CURRENT.get().get, self._table)
        parts = gather(partial(read, f"{self._key} {n}") for n in range(position.parts))
        return None if None in parts else "".join(part.value["text"] for part in parts if part)

    def store(self, position: Position, parts: Sequence[str] = ()) -> None:
        assert self._table is not None
        CURRENT.get().write(self._table, self._key, TableEntry(position._asdict()))
        for number, text in enumerate(parts):
            CURRENT.get().write(self._table, f"{self._key} {number}", TableEntry({"text": text}))

    def delete(self, position: Position | None) -> None:
        if self._table is not None and position is not None:
            for key in (self._key, *(f"{self._key} {n}" for n in range(position.parts))):
                CURRENT.get().write(self._table, key, None)

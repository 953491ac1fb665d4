"""Compares the rows that an import has read from a table with those that its slot holds."""

from collections.abc import Callable, Iterator
from contextlib import closing
from dataclasses import dataclass
from typing import IO, NamedTuple

import apsw

from somart.core.values import Value
from somart.core.values.row_digest import DIGEST_BYTES, row_digest
from somart.data_commands.row_import import ImportRequest, ImportResponse

_MODULUS = 256**DIGEST_BYTES


class Comparison(NamedTuple):
    """How many rows a slot lacks or has changed, how many more it has, and the report's line."""

    missing: int
    surplus: int
    line: str


@dataclass
class TableChecksum:
    """The `rows` of one table, invalid ones included. Their digests follow `start` in `spool`."""

    table: str
    target: str
    spool: IO[bytes]
    start: int
    rows: int = 0
    _digests: int = 0
    _sum: int = 0

    def add(self, key: Value, value: Value) -> None:
        self.spool.write(digest := row_digest(key, value))
        self._digests += 1
        self._sum += int.from_bytes(digest)

    def compare(self, send: Callable[[ImportRequest], ImportResponse]) -> Comparison:
        """Read the slot, and compare it in both directions."""
        count = total = 0
        for digest in self._stored(send):
            count, total = count + 1, total + int.from_bytes(digest)
        is_equal = (count, total) == (self.rows, self._sum)
        missing = 0 if is_equal else self.rows - self._matches(self._stored(send))
        surplus = max(0, count - self.rows)
        if not (is_equal or surplus):  # also if a handler has undone it before the second reading
            missing = max(missing, 1)
        parts = [f"{self.table}: {self.rows:,} in the source, {count:,} in {self.target}"]
        if missing:
            parts.append(f"{missing:,} missing or different")
        if surplus:
            parts.append(f"{'at least ' if missing else ''}{surplus:,} not in the source")
        if is_equal:
            parts.append(f"checksum {self._sum % _MODULUS:016x} matches")
        return Comparison(missing, surplus, ", ".join(parts))

    def numbered(self) -> Iterator[tuple[int, bytes]]:
        """Yield the digests of the valid rows, with their positions among those of all tables."""
        self.spool.seek(self.start)
        for position in range(self._digests):
            yield self.start // DIGEST_BYTES + position, self.spool.read(DIGEST_BYTES)

    def _stored(self, send: Callable[[ImportRequest], ImportResponse]) -> Iterator[bytes]:
        request = ImportRequest("digest", target=self.target)
        while digests := (page := send(request)).digests:
            yield from split_digests(digests)
            request.after = page.last

    def _matches(self, stored: Iterator[bytes]) -> int:
        """Count the source's rows in a slot that may have others too."""
        read = ((digest,) for _, digest in self.numbered())
        with closing(apsw.Connection("")) as scratch:  # a temporary file
            scratch.execute("create table seen(digest, read, stored); begin")
            scratch.executemany("insert into seen values (?, 1, 0)", read)
            scratch.executemany("insert into seen values (?, 0, 1)", zip(stored))
            pairs = "select min(sum(read), sum(stored)) n from seen group by digest"
            return int(scratch.execute(f"select total(n) from ({pairs})").get)


def split_digests(digests: bytes) -> Iterator[bytes]:
    return (digests[at : at + DIGEST_BYTES] for at in range(0, len(digests), DIGEST_BYTES))

"""The importer's side of a bulk load into empty slots (design/bulk.md)."""

from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from hashlib import sha256
from itertools import chain, count, islice
from tempfile import TemporaryFile
from typing import IO

import msgspec

from somart.core.base import limits
from somart.core.protocols.wire.messages import BULK, IMPORT, Command, Status
from somart.data_commands.bulk_import import BulkRequest, BulkResponse

Pending = tuple[str, str]
"""Where a row is in its source, and its encoded writes."""


class BulkLoad:
    """One load. `progress` describes it while it runs. Raises SomaError if the node is lost."""

    def __init__(self, call: Callable[[Command], Status], report: Callable[[str], None]) -> None:
        self._call, self._report = call, report
        self._opened = BulkResponse()
        self._prefixes: tuple[str, ...] = ()
        self._total = 0
        self._is_declined = False
        self.progress = ""

    def remaining(
        self, rows: Iterable[Pending], batch_chars: int, counts: Counter[str]
    ) -> Iterator[Pending]:
        """Load rows, count them as "stored", and yield in their order those that were not."""
        rows = iter(rows)
        first = list(islice(rows, limits.IMPORT_ROWS + 1))
        rows = chain(first, rows)
        if len(first) > limits.IMPORT_ROWS:  # fewer fit in one transaction
            self._opened = self._send(BulkRequest("open"))
            self._prefixes = tuple(f'[["{name}",' for name in self._opened.targets)
        if not self._prefixes:
            self._close()
            yield from rows
            return
        with TemporaryFile() as spool:
            has_others = self._stage(batches(rows, batch_chars), spool)
            while self._total and self.progress:
                self.progress = self._send(BulkRequest("advance", start=self._total)).progress
            deferred, self.progress = self._deferred(), ""
            counts["stored"] += deferred.count(0)
            self._close()
            spool.seek(0)
            positions = count()
            if has_others or 1 in deferred:
                for row in _spooled(spool):
                    if not row[1].startswith(self._prefixes) or deferred[next(positions)]:
                        yield row

    def _stage(self, parts: Iterable[list[Pending]], spool: IO[bytes]) -> bool:
        """Send what the node lacks from an earlier attempt. Return whether rows were left out."""
        known, has_others, skipped = iter(self._opened.digests), False, 0
        for batch in parts:
            spool.write(len(saved := msgspec.msgpack.encode(batch)).to_bytes(8) + saved)
            own = [writes for _, writes in batch if writes.startswith(self._prefixes)]
            has_others |= len(own) < len(batch)
            if not own:
                continue
            encoded = f"[{','.join(own)}]"
            digest = sha256(encoded.encode()).hexdigest()[:32]
            if skipped == self._total and digest == next(known, None):
                skipped += len(own)
            else:
                self._send(BulkRequest("stage", "", self._total, digest, encoded))
            self._total += len(own)
            self.progress = f"{self._total:,} rows staged"
        if skipped:
            self._report(f"resuming: {skipped:,} rows were staged already")
        return has_others

    def _deferred(self) -> bytes | bytearray:
        """Return for each position whether the node has not stored its row."""
        flags, start = bytearray(self._total), 0
        while self._total and (page := self._send(BulkRequest("deferred", start=start)).deferred):
            for position in page:
                flags[position] = 1
            start = page[-1] + 1
        return b"\1" * self._total if self._is_declined else flags

    def _close(self) -> None:
        if self._opened.token:
            self._send(BulkRequest("close"))

    def _send(self, request: BulkRequest) -> BulkResponse:
        if self._is_declined:
            return BulkResponse()
        request.token = self._opened.token
        status = self._call(Command(IMPORT, BULK, msgspec.json.encode(request).decode()))
        response = msgspec.json.decode(status.json, type=BulkResponse)
        if response.declined:
            self._is_declined = True
            self._report(f"warning: importing row by row, which is slower: {response.declined}")
        return response


def batches(rows: Iterable[Pending], chars: int) -> Iterator[list[Pending]]:
    """Split rows after about `chars` characters. The last batch may be empty."""
    batch, size = [], 0
    for row in rows:
        batch.append(row)
        if (size := size + len(row[1])) > chars:
            yield batch
            batch, size = [], 0
    yield batch


def _spooled(spool: IO[bytes]) -> Iterator[Pending]:
    while size := int.from_bytes(spool.read(8)):
        yield from msgspec.msgpack.decode(spool.read(size), type=list[Pending])

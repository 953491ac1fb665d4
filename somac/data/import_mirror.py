"""Makes slots equal to their tables, for `soma import --existing mirror`."""

import secrets
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Sequence
from itertools import islice
from typing import Any

import apsw
import msgspec

from somart.core.base import limits
from somart.core.errors import SomaError
from somart.core.storage.value_codec import decode
from somart.core.values import text
from somart.core.values.string_format import excerpt
from somart.data_commands.row_import import ImportRequest, ImportResponse
from somart.data_commands.staged_changes import Deletion

from .bulk_load import Pending, batches
from .import_checksums import TableChecksum, split_digests

ATOMIC_CHANGES = 100_000
"""The most changes that are first tried in one transaction, which the node holds in memory."""
_SHOWN_KEYS = 5

_SCHEMA = """create table missing(position integer primary key, place, writes);
    create table surplus(target, key, printed);
    create table source(position, digest); create table stored(digest, key, printed);
    create table pairs(position, id); begin"""
_PAIR_EQUAL_ROWS = """insert into pairs select position, id
    from (select position, digest, row_number() over (partition by digest) n from source)
    join (select rowid id, digest, row_number() over (partition by digest) n from stored)
    using (digest, n)"""
_KEEP_DIFFERENCES = """delete from missing where position in (select position from pairs);
    insert into surplus select ?, key, printed from stored
    where rowid not in (select id from pairs) and (printed is null or printed not in
        (select printed_key(writes) from source join missing using (position)));
    delete from source; delete from stored; delete from pairs"""
_MISSING = "select place, writes from missing order by position"


class Mirror:
    """The difference between a source and its slots, in a temporary file. Raises SomaError.

    `request` has the options of each commit, and `counts` are those of the importer.
    """

    def __init__(
        self,
        send: Callable[[ImportRequest], ImportResponse],
        request: ImportRequest,
        batch_chars: int,
        counts: Counter[str],
    ) -> None:
        self._send, self._request = send, request
        self._batch_chars, self._counts = batch_chars, counts
        self._scratch = apsw.Connection("")
        self._scratch.create_scalar_function("printed_key", _printed_key, 1)
        self._scratch.execute(_SCHEMA)
        self.has_stored_rows = False

    def close(self) -> None:
        self._scratch.close()

    def read(self, rows: Iterable[Pending]) -> None:
        """Take all rows of the source, in the order of their digests."""
        numbered = ((position, *row) for position, row in enumerate(rows))
        self._scratch.executemany("insert into missing values (?, ?, ?)", numbered)

    def compare(self, tables: Sequence[TableChecksum]) -> None:
        """Keep the rows that the slots lack or have changed, and find those that only they have."""
        for target, count in Counter(table.target for table in tables).items():
            if count > 1:
                raise SomaError(f"{target} cannot mirror {count} tables")
        scratch = self._scratch
        for table in tables:
            scratch.executemany("insert into source values (?, ?)", table.numbered())
            scratch.executemany("insert into stored values (?, ?, ?)", self._stored(table.target))
            scratch.execute(_PAIR_EQUAL_ROWS)
            self._counts["unchanged"] += scratch.changes()
            scratch.execute(_KEEP_DIFFERENCES, (table.target,))

    def _stored(self, target: str) -> Iterator[tuple[bytes, int | str, str | None]]:
        request = ImportRequest("keys", target=target)
        while (page := self._send(request)).keys:
            self.has_stored_rows, request.after = True, page.last
            for digest, keys in zip(split_digests(page.digests), page.keys, strict=True):
                yield digest, *keys

    def missing_rows(self) -> Iterator[Pending]:
        """Yield the rows to write, each table after those that it refers to."""
        yield from self._scratch.execute(_MISSING)

    def describe_deletions(self) -> list[str]:
        """Return a line such as `2 rows from Main.users: 7, 9` for each slot."""
        lines, sample = [], "select printed from surplus where target = ? and printed is not null"
        totals = "select target, count(*) from surplus group by 1 order by min(rowid)"
        for target, count in self._scratch.execute(totals):
            rows = self._scratch.execute(f"{sample} limit {_SHOWN_KEYS}", (target,))
            keys = [excerpt(key) for (key,) in rows]
            shown = f": {', '.join(keys)}{' …' if count > len(keys) else ''}" if keys else ""
            lines.append(f"{count:,} row{'' if count == 1 else 's'} from {target}{shown}")
        return lines

    def apply(self, warn: Callable[[str], None], reject: Callable[[str, str], None]) -> None:
        """Commit the difference: at once if it fits, since its parts may depend on each other."""
        outcome = "nothing was changed"
        done = self._commit_rest(warn) if self._size() <= ATOMIC_CHANGES else None
        if done is None or done.is_too_large:
            warn(
                "the changes exceed one transaction, so they are committed in parts:"
                " after an interruption, run the same command again"
            )
            outcome = "only a part was changed; correct this and run the same command again"
            self._delete_parts(warn)  # this frees unique values
            self._write_parts(warn)
            self._delete_parts(warn)  # the writes have moved references away from these rows
            self._write_parts(warn)
            done = self._commit_rest(warn)
        reasons = {position: reason for position, reason, _ in done.rejected}
        for position, (place, _) in enumerate(self.missing_rows() if reasons else ()):
            if position in reasons:
                reject(place, reasons[position])
        if done.failure:
            raise SomaError(f"{outcome}: {done.failure}")

    def _size(self) -> int:
        both = "select (select count(*) from missing) + (select count(*) from surplus)"
        return int(self._scratch.execute(both).get)

    def _commit_rest(self, warn: Callable[[str], None]) -> ImportResponse:
        deletions = self._scratch.execute("select target, key from surplus")
        return self._commit(self.missing_rows(), deletions, warn)

    def _page(self, query: str, last: int) -> list[Any]:
        return self._scratch.execute(query, (last, limits.IMPORT_ROWS)).fetchall()

    def _write_parts(self, warn: Callable[[str], None]) -> None:
        """Commit the pages of missing rows that are valid by themselves, and keep the others."""
        query, last = "select * from missing where position > ? order by 1 limit ?", -1
        while page := self._page(query, last):
            last = page[-1][0]
            if not self._commit([row[1:] for row in page], (), warn).failure:
                done = "delete from missing where position between ? and ?"
                self._scratch.execute(done, (page[0][0], last))

    def _delete_parts(self, warn: Callable[[str], None]) -> None:
        """Do the same for surplus rows, backwards so that referring rows go first."""
        query = "select rowid, target, key from surplus where rowid < ? order by 1 desc limit ?"
        last = 1 << 62
        while page := self._page(query, last):
            last = page[-1][0]
            if not self._commit((), [row[1:] for row in page], warn).failure:
                done = "delete from surplus where rowid between ? and ?"
                self._scratch.execute(done, (last, page[0][0]))

    def _commit(
        self, rows: Iterable[Pending], deletions: Iterable[Deletion], warn: Callable[[str], None]
    ) -> ImportResponse:
        """Send changes, and have the node commit all or none of them."""
        token, written, deleted, rest = secrets.token_hex(8), 0, 0, iter(deletions)
        for batch in filter(None, batches(rows, self._batch_chars)):
            self._send(ImportRequest("stage", rows=[writes for _, writes in batch], token=token))
            written += len(batch)
        while page := list(islice(rest, limits.IMPORT_ROWS)):
            self._send(ImportRequest("stage", deletions=page, token=token))
            deleted += len(page)
        if not written + deleted:
            return ImportResponse()
        request = msgspec.structs.replace(self._request, token=token, after=written + deleted)
        if not (done := self._send(request)).failure:
            self._counts["stored"] += written
            for warning in done.warnings:
                warn(warning)
        return done


def _printed_key(*writes: object) -> str:
    return text(decode("json", str(writes[0]))[0][1])

"""The backup of a running node: a snapshot of its engine (format: `core/backends/backup_file.py`).

In-memory entries are immutable, so a shallow copy is a snapshot of one revision and can be written
while the node keeps serving. Disk tables are read page by page, with concurrent changes tracked.
Strong tables are copied at the applied index and eventual tables with their versions. Sharded
entries that this node does not own are fetched from their owners.
"""

from base64 import b64encode
from collections.abc import Iterator
from typing import Any

from ..core.backends.backup_file import BackupError as BackupError
from ..core.backends.backup_file import file_chunks
from ..core.backends.program_facts import facts_of
from ..core.backends.version_rows import GONE
from ..core.bus.program_fingerprint import digests_of
from ..core.protocols.key_versions import encode_version
from .backup_tables import VersionSource, index_definitions, kept_tables, table_backups
lazy from ..core.backends.sqlite.engine import StandaloneEngine
lazy from ..core.txn.program import ProgramSpec

COUNTER = ".#next_id"


class BackupSnapshot:
    """A snapshot of an open engine's durable memory, taken on construction.

    A cluster node also passes its versions in `shared` and the `revision` of its strong memory.
    """

    def __init__(
        self,
        spec: ProgramSpec,
        engine: StandaloneEngine,
        node: str = "",
        shared: VersionSource | None = None,
        revision: int | None = None,
    ) -> None:
        self._engine = engine
        self.parts = table_backups(engine, shared)
        # A cluster declares the strong tables of other versions, so they are among the parts.
        self._kept = kept_tables(engine)
        self.counters = [p.table.name for p in self.parts if p.table.name.endswith(COUNTER)]
        self.ticket = engine.last_ticket
        """The commit that must be durable before any of the snapshot is sent."""
        self.ids: dict[str, int] = {}
        """Per counter, the highest id that any node may have used, if the caller knows it."""
        self.ticks: dict[str, int] | None = None
        """Per schedule of a strong cell, the due time of the last run in this snapshot."""
        self.stale = False
        """See `RestoreSummary.stale`."""
        self.revision = engine.revision if revision is None else revision
        self._header: dict[str, Any] = {
            "program": spec.name,
            "node": node,
            "time": engine.clock(),
            "revision": self.revision,
            **facts_of(spec),
            "indexes": index_definitions(engine),
            "strong": [part.table.name for part in self.parts if part.table.strong],
            "digests": digests_of(spec),
            "counters": sorted(t.name for t in engine.tables if t.name.endswith(COUNTER)),
            "proof": _to_base64(engine.proof()),
        }

    def chunks(self) -> Iterator[bytes]:
        """Yield the file in chunks. Raises SomaError if a value cannot be stored."""
        tables = [
            [c.table.name, c.table.log, c.table.textual, bool(c.versions is not None or c.fetched)]
            for c in self.parts
        ]
        tables += ([t.name, t.log, t.textual, is_versioned] for t, is_versioned, _ in self._kept)
        cluster = {"ids": self.ids, "ticks": self.ticks, "stale": self.stale}
        yield from file_chunks({**self._header, "tables": tables, **cluster}, self._rows())

    def _rows(self) -> Iterator[list[Any]]:
        for number, copy in enumerate(self.parts):
            for key, entry, known in copy.present():
                row = self._engine.row(copy.table, key, entry)
                assert row is not None
                version = "" if known is None else encode_version(known.version)
                yield [number, key, _encode_value(row[1]), *row[2:], version]
            for key, (deleted, expires, _) in copy.absent():
                yield [number, key, None, "", GONE, expires, encode_version(deleted)]
        for number, kept in enumerate(self._kept, len(self.parts)):
            for key, value, *rest in kept.rows:
                yield [number, key, _encode_value(value), *rest]


async def standalone_backup(
    spec: ProgramSpec, engine: StandaloneEngine, node: str
) -> Iterator[bytes]:
    """Return the chunks of a backup once its contents are durable. Raises SomaError."""
    copy = BackupSnapshot(spec, engine, node)
    await engine.wait_durable(copy.ticket)
    return copy.chunks()


def _encode_value(value: str | bytes) -> str | list[str]:
    """Encode a value for JSON. Encrypted or binary rows become a list of one base64 string."""
    return value if isinstance(value, str) else [b64encode(value).decode()]


def _to_base64(value: bytes | None) -> str | None:
    return None if value is None else b64encode(value).decode()

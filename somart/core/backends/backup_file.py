"""The backup file format, which all backends read and write.

A backup is a JSON Lines file: a header (program, revision, slot types, tables), one line per row,
and a trailer with the row count and a SHA-256 of all preceding lines, which detects truncation and
corruption.
"""

import hashlib
import json
import os
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any

FORMAT = 1
CHUNK_BYTES = 32 * 1024
"""The size of a chunk. Producing one blocks the node for a few milliseconds."""

Meter = Callable[[Iterable[bytes]], Iterable[bytes]]
"""Passes on the lines of a backup as they are read, so that a command can count them."""
Report = Callable[[str], None]
"""Shows the progress of a restore after it has read the last line."""


class BackupError(Exception):
    """The backup is incomplete or cannot be restored to the target. The message is for the user."""


def file_chunks(header: Mapping[str, Any], rows: Iterable[list[Any]]) -> Iterator[bytes]:
    """Yield the file with this header and these rows, in chunks of about CHUNK_BYTES."""
    digest = hashlib.sha256()
    count, buffer = 0, bytearray(_json_line({"soma_backup": FORMAT, **header}))
    for row in rows:
        buffer += _json_line(row)
        count += 1
        if len(buffer) >= CHUNK_BYTES:
            digest.update(buffer)
            yield bytes(buffer)
            buffer.clear()
    digest.update(buffer)
    yield bytes(buffer + _json_line({"rows": count, "sha256": digest.hexdigest()}))


def _json_line(what: Any) -> bytes:
    return json.dumps(what, separators=(",", ":")).encode() + b"\n"


@dataclass(frozen=True, slots=True)
class RestoreSummary:
    """A summary of a backup's contents."""

    program: str
    node: str
    revision: int
    rows: int
    sealed: bool
    """Whether some values are encrypted with the key of the source node."""
    stale: bool = False
    """True if no quorum confirmed that the node had all acknowledged writes to strong memory."""
    lacks_strong: bool = False
    """True if its node, of Soma 0.8 or older, had strong memory in etcd, which it lacks."""


class BackupReader:
    """An iterator that validates a backup's lines as it reads them. Raises BackupError."""

    def __init__(self, lines: Iterable[bytes], name: str) -> None:
        self._lines = iter(lines)
        self._name = name
        self._digest = hashlib.sha256()
        self.header: Mapping[str, Any] = self._read_header()
        self.rows = 0

    def _read_header(self) -> Mapping[str, Any]:
        first = next(self._lines, b"")
        self._digest.update(first)
        try:
            parsed = json.loads(first)
        except ValueError:
            parsed = None
        if not isinstance(parsed, dict) or "soma_backup" not in parsed:
            raise BackupError(f"'{self._name}' is not a Soma backup")
        if parsed["soma_backup"] != FORMAT:
            raise BackupError(
                f"'{self._name}' has format {parsed['soma_backup']}, but this version reads format "
                f"{FORMAT}"
            )
        return parsed

    def __iter__(self) -> Iterator[list[Any]]:
        """Yield the rows, holding back the last one until the checksum has been verified."""
        held: list[Any] | None = None
        for line in self._lines:
            try:
                parsed = json.loads(line)
            except ValueError:
                if not line.endswith(b"\n"):
                    break
                raise self._corruption_error() from None
            if isinstance(parsed, dict):
                self._finish(parsed)
                if held is not None:
                    yield held
                return
            self._digest.update(line)
            self.rows += 1
            if held is not None:
                yield held
            held = parsed
        raise BackupError(f"'{self._name}' is truncated: its last line is missing")

    def _finish(self, trailer: Mapping[str, Any]) -> None:
        if trailer != {"rows": self.rows, "sha256": self._digest.hexdigest()}:
            raise self._corruption_error()
        if next(self._lines, None) is not None:
            raise self._corruption_error()

    def _corruption_error(self) -> BackupError:
        return BackupError(f"'{self._name}' is damaged: checksum mismatch")


def is_backup(source: str) -> bool:
    """Return whether a name is that of a readable file that begins as a backup does."""
    start = b'{"soma_backup"'
    if not (os.path.isfile(source) and os.access(source, os.R_OK)):  # a pipe can be read only once
        return False
    with open(source, "rb") as file:
        return file.read(len(start)) == start


def verify(file: Path, meter: Meter = iter) -> RestoreSummary:
    """Read and verify a whole backup. Raises BackupError if it is invalid, or OSError."""
    with file.open("rb") as lines:
        reader = BackupReader(meter(lines), str(file))
        for _ in reader:
            continue
    return summary_of(reader.header, reader.rows)


def summary_of(header: Mapping[str, Any], rows: int) -> RestoreSummary:
    """Return the summary of a backup that has this header and this number of rows."""
    sealed = header["proof"] is not None
    return RestoreSummary(
        header["program"],
        header["node"],
        header["revision"],
        rows,
        sealed,
        header.get("stale", False),
        bool(header.get("in_etcd")),
    )

"""Unpacks the parts of a workbook, in bounded memory and with pauses for other requests."""

from collections.abc import Iterator
from contextlib import suppress
from typing import IO, BinaryIO
from xml.etree.ElementTree import Element, TreeBuilder, XMLParser
from xml.parsers import expat
from zipfile import ZIP_DEFLATED, ZIP_STORED, ZipFile

from ..core.base import limits
from ..core.base.pacing import worked
from ..core.std.csv.csv_records import UnreadableFile
from ..core.validation.form_file_messages import (
    HAS_PASSWORD,
    LARGE_WORKBOOK,
    OTHER_FORMAT,
)

_CHUNK_BYTES = 16 * 1024
_CHUNK_WORK = 1024
_WHOLE_PART_BYTES = 1024 * 1024
"""The size of a part that openpyxl parses at once, such as the list of sheets."""
_ELEMENT_BYTES = 2 * 1024 * 1024
"""The size of one row, string or style. Its tree takes up to 30 times as much."""
_ENCRYPTED = "EncryptedPackage".encode("utf-16-le")
_OTHER_FORMATS = {"mimetype": ".ods", "xl/workbook.bin": ".xlsb", "Index/Document.iwa": ".numbers"}


def too_large(detail: str) -> UnreadableFile:
    return UnreadableFile(LARGE_WORKBOOK, detail)


class Archive:
    """The zip file of a workbook, as openpyxl uses one. Raises UnreadableFile."""

    def __init__(self, file: BinaryIO) -> None:
        file.seek(0)
        if file.read(2) != b"PK":
            if _ENCRYPTED in file.read():
                raise UnreadableFile(HAS_PASSWORD)
            raise UnreadableFile(OTHER_FORMAT, ".xls")
        self._zip = ZipFile(file)
        self.names = set(self._zip.namelist())
        for name in self.names & _OTHER_FORMATS.keys():
            raise UnreadableFile(OTHER_FORMAT, _OTHER_FORMATS[name])
        if not any(name.startswith("xl/") for name in self.names):
            raise UnreadableFile(OTHER_FORMAT, ".zip")
        self._unpacked = 0
        self._require_room(sum(part.file_size for part in self._zip.infolist()))

    def _require_room(self, size: int) -> None:
        if size > limits.WORKBOOK_BYTES:
            raise too_large(f"more than {limits.WORKBOOK_BYTES // 2**20} MiB when unpacked")

    def _open(self, name: str) -> IO[bytes]:
        part = self._zip.getinfo(name)
        if part.flag_bits & 1:
            raise UnreadableFile(HAS_PASSWORD)
        if part.compress_type not in (ZIP_STORED, ZIP_DEFLATED):  # others unpack without a bound
            raise UnreadableFile(OTHER_FORMAT, ".zip")
        return self._zip.open(part)

    def _chunks(self, name: str) -> Iterator[bytes]:
        prolog: _Prolog | None = _Prolog()
        with self._open(name) as part:
            while chunk := part.read(_CHUNK_BYTES):
                self._unpacked += len(chunk)
                self._require_room(self._unpacked)  # several sheets may name the same part
                if prolog is not None and prolog.ends_in(chunk):
                    prolog = None
                worked(_CHUNK_WORK)
                yield chunk

    def read(self, name: str) -> bytes:
        """Return a whole part. Raises KeyError if there is none."""
        if self._zip.getinfo(name).file_size > _WHOLE_PART_BYTES:
            raise too_large(f"more than 1 MiB in {name[:40]}")
        return b"".join(self._chunks(name))

    def has_more(self, name: str, marker: bytes, most: int) -> bool:
        """Return whether some bytes occur more than `most` times in a part, without parsing it."""
        if self._zip.getinfo(name).file_size <= most * len(marker):
            return False
        with self._open(name) as part:
            while most >= 0 and (chunk := part.read(16 * _CHUNK_BYTES)):
                most -= chunk.count(marker)
                worked(_CHUNK_WORK)
        return most < 0

    def elements(self, name: str, depth: int) -> Iterator[tuple[str, Element]]:
        """Yield the elements at a depth below the root of a part, each after its parent's tag."""
        builder = TreeBuilder()
        top = builder.start("part", {})  # through which the tree is visible while it grows
        parser = XMLParser(target=builder)
        held = 0
        for chunk in self._chunks(name):
            parser.feed(chunk)
            complete = list(_take_complete(top, depth, is_open=True))
            held = 0 if complete else held + len(chunk)
            if held > _ELEMENT_BYTES:
                raise too_large("more than 2 MiB in one row")
            yield from complete
        parser.flush()
        builder.end("part")
        parser.close()
        yield from _take_complete(top, depth, is_open=False)


def _take_complete(parent: Element, depth: int, is_open: bool) -> Iterator[tuple[str, Element]]:
    """Remove the complete elements of a tree, and yield those at a depth below its children.

    Only the last child of an open element may still grow.
    """
    children = parent[:]
    last = children.pop() if is_open and children else None
    del parent[: len(children)]
    for child in children:
        if depth:
            yield from _take_complete(child, depth - 1, is_open=False)
        else:
            yield parent.tag, child
    if depth and last is not None:
        yield from _take_complete(last, depth - 1, is_open=True)


class _Prolog:
    """Rejects a DOCTYPE, whose entities could multiply the size of a part. No workbook has one."""

    def __init__(self) -> None:
        self._parser = expat.ParserCreate()
        self._parser.StartDoctypeDeclHandler = _reject_doctype
        self._parser.StartElementHandler = _stop

    def ends_in(self, chunk: bytes) -> bool:
        with suppress(StopIteration):
            self._parser.Parse(chunk)
            return False
        return True


def _reject_doctype(*_: object) -> None:
    raise ValueError("a part has a DOCTYPE")


def _stop(*_: object) -> None:
    raise StopIteration

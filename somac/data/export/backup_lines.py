"""Reads the rows of a backup again, once its checksum has been verified."""

import json
from collections.abc import Collection, Iterator
from itertools import repeat
from operator import contains
from typing import IO, Any

import msgspec

Line = list[Any]
"""A row of a backup."""


class BackupLines:
    """A verified backup. It stays open, so that a newer file of the same name is not mixed in."""

    def __init__(self, file: IO[bytes]) -> None:
        self._file = file
        self.header: dict[str, Any] = json.loads(file.readline())
        self._start = file.tell()

    def mentions(self, word: str) -> bool:
        """Return whether a word that JSON does not escape occurs in any row."""
        self._file.seek(self._start)
        return any(map(contains, self._file, repeat(word.encode())))

    def of_tables(self, numbers: Collection[int]) -> Iterator[Line]:
        """Yield the rows of some tables, without parsing those of the others."""
        starts, parse = {b"[%d" % number for number in numbers}, msgspec.json.Decoder().decode
        self._file.seek(self._start)
        for line in self._file:
            if line[: line.find(b",")] in starts:
                try:
                    yield parse(line)
                except msgspec.DecodeError:  # only `json` accepts lone surrogates
                    yield json.loads(line)

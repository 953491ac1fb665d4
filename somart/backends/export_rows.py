"""Decodes the rows of a backup as the program's data, for `soma export` (decision 068)."""

from __future__ import annotations

import re
from base64 import b64decode
from collections.abc import Iterable, Iterator, Mapping
from datetime import UTC, datetime
from pathlib import Path
from typing import Any, NamedTuple

from ..storage.entities import parse_history_row
from ..storage.rows import is_reserved_key
from ..storage.value_codec import decode
from ..values import Value
from ..values.json_codec import looks_like_json
from ..values.tuple_keys import decode_key
from .history.conversion import rows_of_bucket
from .history.history_rows import HISTORY
from .history.write_buffer import SHELVES
from .sqlite.encryption import SEALED, Cipher, check_key, load_key

_MACHINE = re.compile(rf"(.+)\.#machine\.(\w+)({re.escape(SHELVES)}|{re.escape(HISTORY)})?")
_TUPLE_KEY = re.compile(r"Map<\s*\(")
_STRINGS = re.compile(r"[<,]\s*String\??>$")


class ExportRow(NamedTuple):
    """A row of the table `table`. `value` is a list of at most one value."""

    table: str
    columns: dict[str, Value]
    value: list[Value]


class BackupRows:
    """The slots, logs, states and histories in a backup with this header. Raises SomaError.

    `sealed` collects the tables whose values are left out for lack of a key.
    """

    def __init__(self, header: Mapping[str, Any], key_file: Path | None) -> None:
        self._header = header
        self._stored: list[str] = [name for name, *_ in header["tables"]]
        self._names = {stored: self._name_of(stored) for stored in self._stored}
        self.sealed: set[str] = set()
        self._cipher = None
        if key_file is not None and header["proof"] is not None:
            self._cipher = Cipher(load_key(key_file, create=False))
            check_key(self._cipher, b64decode(header["proof"]), key_file)

    def _name_of(self, stored: str) -> str:
        """Return a table's name in the export, or "" for one of the runtime's own."""
        if machine := _MACHINE.fullmatch(stored):
            return f"{machine[1]}.{machine[2]}" + (".history" if machine[3] else "")
        slot = stored.removesuffix("#log")
        if slot not in self._header["slots"]:
            return ""
        return slot if slot == stored else f"{slot}.log"

    @property
    def slots(self) -> list[str]:
        """The tables of the keyed slots, which are exported even if they are empty."""
        return [self._names[name] for name in self._stored if name in self._header["slots"]]

    def decode(self, lines: Iterable[list[Any]]) -> Iterator[ExportRow]:
        """Yield the live rows among the lines of the backup."""
        for number, key, value, kind, written, expires, *_ in lines:
            stored = self._stored[number]
            name, is_expired = self._names[stored], 0 < expires <= self._header["time"]
            if not name or value is None or is_expired:
                continue
            if stored.endswith(SHELVES):
                for entity, row, _ in rows_of_bucket(value):
                    yield from self._history(name, entity, row)
            elif stored.endswith(HISTORY):
                yield from self._history(name, key, value)
            elif ".#machine." in stored:
                yield ExportRow(name, {"id": key, "state": value, "since": _time(written)}, [])
            elif not is_reserved_key(key):
                yield ExportRow(name, self._key(stored, key), self._value(stored, key, kind, value))

    def _history(self, name: str, entity: str, row: str) -> Iterator[ExportRow]:
        for at, state, handler, by, node in parse_history_row(row):
            fields = {"at": _time(at), "state": state, "handler": handler, "caller": by}
            yield ExportRow(name, {"id": entity, **fields, "node": node}, [])

    def _key(self, stored: str, key: Any) -> dict[str, Value]:
        if stored.endswith("#log"):
            return {"position": key}
        is_tuple = _TUPLE_KEY.match(self._header["slots"][stored])
        return {"key": (is_tuple and decode_key(key)) or key}

    def _value(self, stored: str, key: Any, kind: str, text: Any) -> list[Value]:
        if kind == SEALED:
            if self._cipher is None:
                self.sealed.add(self._names[stored])
                return []
            plain = self._cipher.open(b64decode(text[0]), f"{stored}\0{key}")
            kind, _, text = plain.partition("\n")
        value = decode(kind, text)
        holds_strings = _STRINGS.search(self._header["slots"][stored.removesuffix("#log")])
        is_parsed = isinstance(value, str) and value and not holds_strings  # as in `Slot.get`
        return [looks_like_json(value) if is_parsed else value]


def _time(milliseconds: int) -> str | None:
    if not milliseconds:
        return None
    return datetime.fromtimestamp(milliseconds / 1000, UTC).isoformat(timespec="milliseconds")

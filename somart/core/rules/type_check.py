"""Tests stored rows against a declared type, which each write enforces itself."""

from __future__ import annotations

from collections.abc import Sequence

from ..errors import SomaError
from ..model.stored_types import TypeName
from ..storage.interface import TRANSIENT
from ..storage.rows import Key, TableEntry
from ..txn.transaction import fetched
from ..validation.codecs import Codecs
from ..values.json_codec import looks_like_json
from .constraint import Check, Source


class TypeCheck(Check):
    """Each row has a type, including its constraints."""

    def __init__(self, sources: Sequence[Source], codecs: Codecs, declared: TypeName) -> None:
        self.sources, self._codecs, self._declared = sources, codecs, declared

    async def problem(self, source: Source, key: Key, entry: TableEntry) -> str:
        if type(entry.value) is str and entry.value and self._declared.name != "String":
            entry = TableEntry(looks_like_json(entry.value))  # as `get` does
        row = source.value(entry)
        try:
            await fetched(self._codecs.checked, row, source.name, self._declared.text)
        except SomaError as error:
            if error.kind in TRANSIENT:
                raise
            return f"is violated ({error.message.partition(': ')[2]})"
        return ""

"""The row in which the schema is stored with the data. No I/O."""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import dataclass, replace

from ..base import limits
from ..errors import SomaError
from .model import Schema

KEY, DIGEST = "schema", "digest"
"""The keys of the record and of its program's digest, which is all that most starts read."""


@dataclass(frozen=True)
class SchemaRecord:
    """What is known about the shape of the stored data.

    * `schemas`: that of the last program, then earlier ones with only those tables that may still
      hold rows which the last program does not fit.
    * `accepted`: the digests of the programs that have started, the last one last.
    * `warnings`: those of the last start.
    """

    schemas: tuple[Schema, ...] = ()
    accepted: tuple[str, ...] = ()
    warnings: tuple[str, ...] = ()

    def followed_by(
        self, schema: Schema, digest: str, unsettled: list[Collection[str]], warnings: list[str]
    ) -> SchemaRecord:
        """Return the record after a start. `unsettled` has the tables to keep of each schema."""
        earlier = [
            replace(old, tables={name: old.tables[name] for name in sorted(names)}, steps={})
            for old, names in zip(self.schemas, unsettled, strict=True)
            if names
        ]
        accepted = (*(one for one in self.accepted if one != digest), digest)
        current = _inheriting(schema, self.schemas[0]) if self.schemas else schema
        distinct = [one for at, one in enumerate(earlier) if one not in earlier[:at]]
        schemas = (current, *distinct[-limits.SCHEMAS_KEPT :])
        return SchemaRecord(schemas, accepted[-limits.SCHEMAS_KEPT :], tuple(warnings))


def _inheriting(new: Schema, old: Schema) -> Schema:
    """Return a schema that remembers the ids and jobs which its program no longer produces."""
    tables = dict(new.tables)
    for name in tables.keys() & old.tables.keys():
        now, before = tables[name], old.tables[name]
        calls = [call for call in before.calls if call[0] in new.handlers]
        waiting = (call for call in calls if call[1] <= len(new.handlers[call[0]].params))
        if not now.counters:
            now = replace(now, counters=before.counters, ids=before.ids)
        tables[name] = replace(now, calls=tuple(sorted({*now.calls, *waiting})))
    return replace(new, tables=tables)


def decode_record(stored: str) -> SchemaRecord:
    """Decode a record, ignoring what a later version has added. Raises SomaError."""
    import msgspec

    try:
        return msgspec.json.decode(stored, type=SchemaRecord)
    except msgspec.DecodeError as error:
        raise SomaError(f"the stored schema cannot be read: {error}") from None

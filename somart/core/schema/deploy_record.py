"""The stored list of the versions that may write shared data (design/schemas.md)."""

from collections.abc import Sequence
from hashlib import sha256
from typing import NamedTuple

from ..storage.interface import Reader, TableHandle
from ..storage.rows import TableEntry
from ..txn.transaction import Transaction
from .model import KEY, Schema, SchemaRecord, decode_record, to_json

DEPLOY = "deploy"
"""The key of the `DeployRecord` in the table of the stored schema."""


def version_id(mark: str, held: Sequence[str] = ()) -> str:
    """Return the short name of a schema with its constraints and its `held` migrations."""
    return sha256(" ".join((mark, *held)).encode()).hexdigest()[:8]


class DeployRecord(NamedTuple):
    """The last completed version, and those that have started since.

    * `serial` grows with each change, and with each start during a deploy.
    * `mark` is the stored digest that the last change has left. Soma 0.3 has stored only that.
    * `accepted` is that of the `SchemaRecord` before the deploy.
    * `completing` is the version that has fenced the others, and is examining their rows.
    """

    versions: Sequence[str] = ()
    serial: int = 0
    mark: str = ""
    accepted: Sequence[str] = ()
    completing: str = ""

    @property
    def is_open(self) -> bool:
        return len(self.versions) > 1

    def admits(self, version: str) -> bool:
        """Return whether no completion has fenced a version."""
        return version in self.versions and self.completing in ("", version)

    def joined_by(self, version: str) -> DeployRecord:
        return self._replace(versions=[*dict.fromkeys((*self.versions, version))], completing="")


class DeployTable:
    """The rows about deploys in the table of the stored schema. Reads may raise NotFetched."""

    def __init__(self, table: TableHandle) -> None:
        self._table = table

    def record(self, reader: Reader) -> DeployRecord:
        entry = reader.get(self._table, DEPLOY)
        stored = {} if entry is None else entry.value
        return DeployRecord(
            **{name: stored[name] for name in DeployRecord._fields if name in stored}
        )

    def schemas(self, reader: Reader, versions: Sequence[str]) -> dict[str, Schema]:
        """Return the schemas of versions. One that has none of its own has started last."""
        schemas = {}
        for version in versions:
            if entry := reader.get(self._table, _key(version)) or reader.get(self._table, KEY):
                schemas[version] = decode_record(entry.value).schemas[0]
        return schemas

    def last_completed(self, reader: Reader) -> Schema | None:
        """Return the schema that a deploy starts from, if any is stored."""
        record = self.record(reader)
        version = record.versions[0] if record.is_open else ""
        return self.schemas(reader, [version]).get(version)

    def store(self, transaction: Transaction, record: DeployRecord) -> None:
        row = record._replace(
            versions=[*record.versions], accepted=[*record.accepted], serial=record.serial + 1
        )
        transaction.write(self._table, DEPLOY, TableEntry(row._asdict()))

    def store_schema(self, transaction: Transaction, version: str, schema: Schema | None) -> None:
        entry = None if schema is None else TableEntry(to_json(SchemaRecord((schema,))))
        transaction.write(self._table, _key(version), entry)


def _key(version: str) -> str:
    return f"version {version}"

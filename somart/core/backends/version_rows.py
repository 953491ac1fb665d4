"""How a data directory stores the versions of replicated rows.

A backup and a restore use this form on every node, so that their data can found a cluster.
"""

from collections.abc import Iterable
from typing import Any, NamedTuple, Protocol
from zlib import crc32

from ..protocols.key_versions import Version, encode_version

STAMPS = "#stamps"
"""The suffix of the name of a table's version table."""
SYSTEM = "#cluster."
"""The name prefix of the cluster's system tables."""
RESTORED_STRONG = "restored_strong"
"""The system table that lists the tables which were strong in a restored backup."""
GONE = -1
"""The pseudo-checksum of a key that has no entry."""


class VersionInfo(NamedTuple):
    """A key's version, its entry's expiry time (0 for never), and whether it has an entry."""

    version: Version
    expires: int
    present: bool


class VersionSnapshot(Protocol):
    """A point-in-time view of a table's versions, unaffected by later writes."""

    def get(self, key: str) -> VersionInfo | None:
        """Return a key's version information as of the snapshot."""

    def items(self) -> Iterable[tuple[str, VersionInfo]]:
        """Return all keys with their version information, in any order."""


def table_type(log: bool) -> str:
    """Return the value with which a system table lists a strong table."""
    return "log" if log else "map"


def row_checksum(row: tuple[Any, ...] | None) -> int:
    """Return the checksum of a stored value, which reveals changes made outside the cluster."""
    if row is None:
        return GONE
    value: str | bytes = row[1]
    return crc32(value if isinstance(value, bytes) else value.encode())


def version_row(key: str, version: Version, check: int, expires: int) -> tuple[Any, ...]:
    """Return the row that stores a version. Its write-time column holds the checksum."""
    return (key, encode_version(version), "string", check, expires)

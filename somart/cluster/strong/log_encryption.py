"""Encrypts the Raft log on disk if it may hold the secrets of runs. This is log format 2.

An entry's checksum stays that of its plain form, so version 0.4 rejects the log as damaged.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable
from typing import Any

from ...core.backends.sqlite.encryption import Cipher
from ...core.errors import SomaError
from ...core.storage.readers import TableHandle
from ..raft.log_storage import LOG, Changes, DamagedLog

_SEALED = "sealed2/"
"""Precedes the type tag of an encrypted entry."""
PLAIN_LOG = (
    "warning: the Raft log holds recent writes to encrypted slots in plain text until it is"
    " compacted: keep the data directory on an encrypted volume"
)


def needs_encryption(tables: Iterable[TableHandle]) -> bool:
    """Return whether the log must be encrypted, because a table may hold the secrets of runs.

    Other programs keep format 1, so that their nodes can be rolled back to an earlier release.
    """
    return any(table.rules.encrypted and table.rules.has_run_secrets for table in tables)


def exposure_warning(tables: Collection[TableHandle]) -> str:
    """Return a warning if the log holds the rows of encrypted tables in plain text, or else ""."""
    is_exposed = any(table.rules.encrypted for table in tables) and not needs_encryption(tables)
    return PLAIN_LOG if is_exposed else ""


def seal_entries(changes: Changes, cipher: Cipher) -> None:
    """Encrypt the log entries of a write batch in place."""
    for (table, index), row in changes.items():
        if table == LOG and row is not None and not is_sealed(row):
            sealed = cipher.seal_bytes(row[1], f"{LOG}\0{index}")
            changes[table, index] = index, sealed, _SEALED + row[2], *row[3:]


def is_sealed(row: tuple[Any, ...]) -> bool:
    return str(row[2]).startswith(_SEALED)


def decrypted_row(row: tuple[Any, ...], cipher: Cipher) -> tuple[Any, ...]:
    """Return an encrypted entry in its plain form. Raises DamagedLog."""
    index, sealed, tag, *rest = row
    try:
        return index, cipher.open_bytes(sealed, f"{LOG}\0{index}"), tag.removeprefix(_SEALED), *rest
    except (SomaError, TypeError) as error:
        raise DamagedLog(f"entry {index} cannot be decrypted") from error

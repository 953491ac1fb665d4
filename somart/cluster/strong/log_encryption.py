"""Encrypts the Raft log on disk if any strong table is encrypted. This is log format 2.

An entry's checksum stays that of its plain form.
"""

from typing import Any

from ...core.backends.sqlite.encryption import Cipher
from ...core.errors import SomaError
from ..raft.log_storage import LOG, Changes, DamagedLog

_SEALED = "sealed2/"
"""Precedes the type tag of an encrypted entry."""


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

"""Encryption at rest for [encrypted] slots: AES-256-GCM with a random nonce per record.

A record's slot and key are its associated data, so a record that was moved fails to decrypt, just
like one that was modified.
"""

import os
from contextlib import suppress
from pathlib import Path

lazy from cryptography.exceptions import InvalidTag
lazy from cryptography.hazmat.primitives.ciphers.aead import AESGCM

from ...base.atomic_files import write_atomic
from ...errors import SomaError, type_error

SEALED = "sealed"
"""The type tag of an encrypted record."""

KEY_BYTES = 32
_NONCE_BYTES = 12
_OTHER_NAME = {"#answers": "#answers.near", "#answers.near": "#answers"}
"""A move between backends renames these tables of stored responses, and needs no key."""
_LOST = "restore it from a backup; encrypted slots cannot be read without it"


class Cipher:
    """Encrypts and decrypts records with one key."""

    def __init__(self, key: bytes) -> None:
        self._aead = AESGCM(key)

    def seal(self, plain: str, context: str) -> bytes:
        return self.seal_bytes(plain.encode(), context)

    def open(self, sealed: bytes, context: str) -> str:
        return self.open_bytes(sealed, context).decode()

    def seal_bytes(self, plain: bytes, context: str) -> bytes:
        """Return the nonce followed by the ciphertext, with `context` as associated data."""
        nonce = os.urandom(_NONCE_BYTES)
        return nonce + self._aead.encrypt(nonce, plain, context.encode())

    def open_bytes(self, sealed: bytes, context: str) -> bytes:
        """Decrypt a record. Raises SomaError if the key is wrong or it was modified or moved."""
        nonce, body = sealed[:_NONCE_BYTES], sealed[_NONCE_BYTES:]
        table = context.partition("\0")[0]
        for name in (table, _OTHER_NAME.get(table, table)):
            with suppress(InvalidTag, ValueError):
                return self._aead.decrypt(nonce, body, (name + context[len(table) :]).encode())
        raise type_error(f"cannot decrypt a record of {table}")


def load_key(path: Path, create: bool) -> bytes:
    """Read the key from a file.

    Pass `create` when nothing is encrypted yet: a new key is then generated if the file is missing
    or empty (the node crashed before writing it). Raises SomaError if the file is missing,
    unreadable or not a key.
    """
    try:
        if create and (not path.exists() or not path.stat().st_size):
            write_atomic(path, os.urandom(KEY_BYTES))
        key = path.read_bytes()
    except OSError as error:
        hint = f": {_LOST}" if isinstance(error, FileNotFoundError) else ""
        raise type_error(f"cannot read the key file '{path}': {error.strerror}{hint}") from error
    if not key:
        raise type_error(f"the key file '{path}' is empty: {_LOST}")
    if len(key) != KEY_BYTES:
        raise type_error(f"the key file '{path}' must hold exactly {KEY_BYTES} bytes")
    return key


def check_key(cipher: Cipher, proof: bytes, path: Path) -> None:
    """Raise SomaError unless the key is the one that the data was encrypted with."""
    try:
        cipher.open(proof, "proof")
    except SomaError as error:
        raise type_error(f"wrong encryption key: '{path}' does not decrypt this data") from error

"""Encryption at rest for [encrypted] slots: AES-256-GCM, one random nonce for each record.

The slot and the key of a record are its associated data, so that a record moved to another
place, like a changed one, does not decrypt.
"""

from __future__ import annotations

import os
from pathlib import Path

from ..base.atomic_files import write_atomic
from ..errors import SomaError, type_error

KEY_BYTES = 32
_NONCE_BYTES = 12
_LOST = "put the copy that you have kept in its place; nothing else opens the encrypted slots"


class Cipher:
    """Seals and opens records with one key."""

    def __init__(self, key: bytes) -> None:
        from cryptography.hazmat.primitives.ciphers.aead import AESGCM

        self._aead = AESGCM(key)

    def seal(self, plain: str, place: str) -> bytes:
        """The nonce and the sealed text, bound to its place."""
        nonce = os.urandom(_NONCE_BYTES)
        return nonce + self._aead.encrypt(nonce, plain.encode(), place.encode())

    def open(self, sealed: bytes, place: str) -> str:
        """The text. Raises SomaError when the key is wrong or the record was changed or moved."""
        from cryptography.exceptions import InvalidTag

        nonce, body = sealed[:_NONCE_BYTES], sealed[_NONCE_BYTES:]
        try:
            return self._aead.decrypt(nonce, body, place.encode()).decode()
        except (InvalidTag, ValueError) as error:
            raise type_error(f"cannot decrypt a record of {place.split(chr(0))[0]}") from error


def load_key(path: Path, create: bool) -> bytes:
    """The key in a file. With `create`, when nothing is encrypted yet, a new one if the file is
    absent, or empty: a node died before it had written it.

    Raises SomaError when the file is missing, unreadable or not a key.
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
    """Raises SomaError when the key is not the one that the data were written with."""
    try:
        cipher.open(proof, "proof")
    except SomaError as error:
        raise type_error(f"wrong encryption key: '{path}' does not open this data") from error

"""Generated session secrets that a shared one has replaced (design/identity.md).

They verify the sessions from before the change, and sign no more. They are stored and sent only
encrypted by their successor, so a copy forges nothing, and rotating the successor voids them.
"""

from __future__ import annotations

import hashlib
import hmac
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path

import msgspec

from ...base.atomic_files import write_atomic
from ...protocols.wire.messages import SESSION_KEYS_MAX, SessionKey
from .secrets import SHORTEST
from .session_keys import SESSION_KEY, learned_keys
from .sessions import SessionSigner

RETIRED_KEYS = "session.keys.retired"
"""The file in the data directory that holds the sealed secrets."""

IN_USE = "session.key.in-use"
"""Exists while the generated secrets sign. Without it they are leftovers, and may have leaked."""

_TAG_BYTES = 32


def seal(key: SessionKey, successor: bytes) -> SessionKey:
    """Encrypt a secret, and authenticate it together with the time of its retirement.

    The tag doubles as the nonce (SIV). Only packages with encrypted slots have a cipher library.
    """
    tag = _tag(key, successor)
    return SessionKey(key.since, tag + _masked(key.secret, tag, successor))


def unseal(sealed: Iterable[SessionKey], successor: bytes) -> list[SessionKey]:
    """Return the secrets that were sealed for `successor`, and skip the others."""
    keys = []
    for item in sealed:
        tag, encrypted = item.secret[:_TAG_BYTES], item.secret[_TAG_BYTES:]
        key = SessionKey(item.since, _masked(encrypted, tag, successor))
        if hmac.compare_digest(tag, _tag(key, successor)):
            keys.append(key)
    return keys


def _tag(key: SessionKey, successor: bytes) -> bytes:
    return hmac.digest(successor, b"soma retired tag %d %b" % (key.since, key.secret), "sha256")


def _masked(data: bytes, tag: bytes, successor: bytes) -> bytes:
    seed = hmac.digest(successor, b"soma retired mask " + tag, "sha256")
    mask = hashlib.shake_256(seed).digest(len(data))
    return bytes(left ^ right for left, right in zip(data, mask, strict=True))


def mark_in_use(folder: Path, is_in_use: bool) -> None:
    """Record whether the sessions of a directory's generated secrets may be carried over."""
    with suppress(OSError):  # a node also starts on a full disk
        if is_in_use:
            (folder / IN_USE).touch(0o600)
        else:
            (folder / IN_USE).unlink()


def secrets_in_use(folder: Path, now: int) -> list[SessionKey]:
    """Return the generated secrets of a directory's last run, retired `now`. Raises OSError."""
    if not (folder / IN_USE).exists() or not (folder / SESSION_KEY).exists():
        return []
    own = (folder / SESSION_KEY).read_bytes()
    secrets = [key.secret for key in learned_keys(folder, own)] or [own]
    return [SessionKey(now, secret) for secret in secrets if len(secret) >= SHORTEST]


def ended_sessions_warning(folder: Path) -> str:
    """Return a warning if a directory has a generated secret that is not carried over, or ""."""
    is_recorded = (folder / IN_USE).exists() or (folder / RETIRED_KEYS).exists()
    if is_recorded or not (folder / SESSION_KEY).exists():
        return ""
    return (
        f"warning: any sessions that '{folder / SESSION_KEY}' has signed end. To keep them, first"
        " run this version of Soma there without a cluster secret; otherwise delete that file"
    )


def sealed_secrets(folder: Path) -> list[SessionKey]:
    """Return the retired secrets that a directory has stored."""
    with suppress(OSError, msgspec.MsgspecError):
        return msgspec.json.decode((folder / RETIRED_KEYS).read_bytes(), type=list[SessionKey])
    return []


class RetiredKeyRing:
    """Keeps `signer` up to date with the secrets that the cluster secret `successor` replaced."""

    def __init__(self, successor: bytes, folder: Path, signer: SessionSigner) -> None:
        self._successor = successor
        self._folder = folder
        self._signer = signer
        self.keys: list[SessionKey] = []
        """The sealed secrets."""
        self.learn(sealed_secrets(folder))

    def retire_generated(self, now: int) -> None:
        """Add the directory's generated secrets, if they have signed until now. Raises OSError."""
        if self.learn(seal(key, self._successor) for key in secrets_in_use(self._folder, now)):
            self.store()
        mark_in_use(self._folder, False)

    def learn(self, keys: Iterable[SessionKey]) -> bool:
        """Merge sealed secrets in any order, and return whether anything has changed."""
        known = unseal([*self.keys, *keys], self._successor)
        # A secret has signed until the last node retired it.
        latest = {key.secret: key for key in sorted(known, key=lambda key: key.since)}
        retired = [latest[secret] for secret in sorted(latest)][:SESSION_KEYS_MAX]
        sealed = [seal(key, self._successor) for key in retired]
        if sealed == self.keys:
            return False
        self.keys = sealed
        self._signer.accept_retired(retired)
        return True

    def store(self) -> None:
        """Write the sealed secrets to disk. Raises OSError."""
        write_atomic(self._folder / RETIRED_KEYS, msgspec.json.encode(self.keys))

"""Generated session secrets that a shared one has replaced (design/access-control.md).

They verify the sessions from before the change, and sign no more. They are stored and sent only
encrypted by their successor, so a copy forges nothing, and rotating the successor voids them.
"""

from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path

import msgspec
lazy from cryptography.exceptions import InvalidTag
lazy from cryptography.hazmat.primitives.ciphers.aead import AESSIV
lazy from cryptography.hazmat.primitives.hashes import SHA256
lazy from cryptography.hazmat.primitives.kdf.hkdf import HKDF

from ...base.atomic_files import write_atomic
from ...base.short_secrets import SHORTEST
from ...protocols.wire.messages import SESSION_KEYS_MAX, SessionKey
from .old_data import secret_of_0_7
from .session_keys import SESSION_KEY, learned_keys
from .sessions import SessionSigner

RETIRED_KEYS = "session.keys.retired"
"""The file in the data directory that holds the sealed secrets."""

IN_USE = "session.key.in-use"
"""Exists while the generated secrets sign. Without it they are leftovers, and may have leaked."""

_KEY_LABEL = b"soma retired secrets 2"  # the format
_KEY_BYTES = 64  # AES-256-SIV takes two keys


def seal(key: SessionKey, successor: bytes) -> SessionKey:
    """Encrypt a secret, and authenticate it together with the time of its retirement."""
    return SessionKey(key.since, _cipher(successor).encrypt(key.secret, [b"%d" % key.since]))


def unseal(sealed: Iterable[SessionKey], successor: bytes) -> dict[SessionKey, SessionKey]:
    """Return the secrets that were sealed for `successor` by their sealed form. Skip the others."""
    opened = {item: _opened(item, successor) or secret_of_0_7(item, successor) for item in sealed}
    return {item: SessionKey(item.since, secret) for item, secret in opened.items() if secret}


def _cipher(successor: bytes) -> AESSIV:
    return AESSIV(HKDF(SHA256(), _KEY_BYTES, salt=None, info=_KEY_LABEL).derive(successor))


def _opened(item: SessionKey, successor: bytes) -> bytes | None:
    with suppress(InvalidTag):
        return _cipher(successor).decrypt(item.secret, [b"%d" % item.since])
    return None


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
        oldest_first = sorted(known, key=lambda item: (item.since, item.secret))
        latest = {known[item].secret: item for item in oldest_first}
        sealed = [latest[secret] for secret in sorted(latest)][:SESSION_KEYS_MAX]
        if sealed == self.keys:
            return False
        self.keys = sealed
        self._signer.accept_retired(known[item] for item in sealed)
        return True

    def store(self) -> None:
        """Write the sealed secrets to disk. Raises OSError."""
        write_atomic(self._folder / RETIRED_KEYS, msgspec.json.encode(self.keys))

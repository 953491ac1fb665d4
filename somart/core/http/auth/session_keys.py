"""The session secrets of a cluster without a configured one (design/serving.md).

Each node generates a secret, and learns those of the others. All nodes sign with the oldest and
accept every one, so the sessions from before a join or an upgrade stay valid.
"""

import hashlib
from collections.abc import Callable, Iterable
from contextlib import suppress
from pathlib import Path

import msgspec

from ...base.atomic_files import write_atomic
from ...protocols.wire.messages import SESSION_KEYS_MAX, SessionKey
from .sessions import SessionSigner

SESSION_KEY = "session.key"
"""The file in the data directory that holds the session secret if none is configured."""

LEARNED_KEYS = "session.keys"
"""The file in the data directory that holds the secrets of the whole cluster."""


class _Stored(msgspec.Struct):
    """`owner` is the digest of the node's own secret. Replacing that secret voids the file."""

    owner: bytes
    keys: list[SessionKey]
    format: int = 1


def learned_keys(folder: Path, own: bytes) -> list[SessionKey]:
    """Return the secrets that were stored by the node whose secret is `own`."""
    with suppress(OSError, msgspec.MsgspecError):  # the other nodes have the same secrets
        stored = msgspec.json.decode((folder / LEARNED_KEYS).read_bytes(), type=_Stored)
        if stored.owner == hashlib.sha256(own).digest():
            return stored.keys
    return []


class SessionKeyRing:
    """Keeps `signer` up to date with the secrets that a node knows, starting with its `own`.

    `clock` returns Unix milliseconds.
    """

    def __init__(
        self, own: bytes, folder: Path, signer: SessionSigner, clock: Callable[[], int]
    ) -> None:
        self._file, self._signer, self._clock = folder / LEARNED_KEYS, signer, clock
        self._owner = hashlib.sha256(own).digest()
        self.keys: list[SessionKey] = []
        """The oldest first."""
        self.learn(learned_keys(folder, own) or [SessionKey(clock(), own)])

    def learn(self, keys: Iterable[SessionKey]) -> bool:
        """Merge another node's secrets in any order, and return whether anything has changed."""
        oldest: dict[bytes, SessionKey] = {}
        for key in sorted([*self.keys, *keys], key=lambda key: (key.since, key.secret)):
            oldest.setdefault(key.secret, key)
        signing, *others = oldest.values()
        # A secret signs only until its node meets the others, so its sessions end within this time.
        horizon = self._clock() - self._signer.max_lifetime * 1000
        merged = [signing, *[key for key in others if key.since > horizon][1 - SESSION_KEYS_MAX :]]
        if merged == self.keys:
            return False
        self.keys = merged
        self._signer.use([key.secret for key in merged])
        return True

    def store(self) -> None:
        """Write the secrets to disk, readable only by their owner. Raises OSError."""
        write_atomic(self._file, msgspec.json.encode(_Stored(self._owner, self.keys)))

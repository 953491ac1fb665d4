"""Admits to an unprotected bus only the local users who can read the node's data directory.

The node rejects the first connection of an operator or a member, and names a file in that
directory. The peer connects again with a proof of the file's content.
"""

import hmac
import os
import secrets
from contextlib import suppress
from pathlib import Path
from urllib.parse import quote, unquote_to_bytes

from msgspec.structs import replace

from ..base.atomic_files import make_folder, write_atomic
from ..protocols.wire.cluster_config import ClusterConfig
from ..protocols.wire.cluster_options import split_address
from ..protocols.wire.handshake import Hello, Judge, KeyWanted
from ..protocols.wire.transport_security import BusSecurity
from .channel import Channel, LinkError, dial

KEY_FILE = "operator.key"

_KEY_BYTES = 32
_USE_SECRET = "give the node --cluster-secret-file, and the command --secret-file"


class OperatorKey:
    """The key of a node. Each start replaces it, so that a copy of the directory opens nothing."""

    def __init__(self, folder: Path) -> None:
        self._file = folder.absolute() / KEY_FILE
        # Without a directory this fails, and on a full disk the previous key stays valid.
        with suppress(OSError):
            self._renew()

    def _renew(self) -> None:
        write_atomic(self._file, secrets.token_bytes(_KEY_BYTES))

    def rejection(self, peer: Hello, port: int) -> str | None:
        """Return why a peer that has connected to `port` is rejected, or None."""
        try:
            if not self._file.exists():
                make_folder(self._file.parent)
                self._renew()
            wanted = _proof(self._file, port)
        except OSError as error:
            return f"the node cannot store {KEY_FILE} ({error.strerror}): {_USE_SECRET}"
        if not peer.key_proof:
            reason = KeyWanted(
                f"connect as a user who can read {KEY_FILE}, or with a cluster secret"
            )
            reason.key_file = quote(os.fsencode(self._file))
            return reason
        if hmac.compare_digest(peer.key_proof.encode(), wanted.encode()):
            return None
        return f"{KEY_FILE} is valid only on the node's own machine and port: {_USE_SECRET}"


async def dial_with_key(
    address: str, me: Hello, protection: BusSecurity, config: ClusterConfig, judge: Judge
) -> Channel:
    """Do what `dial` does, and prove the node's key if it wants that. Raises LinkError."""
    try:
        return await dial(address, me, protection, config, judge)
    except LinkError as error:
        named = error.key_file
        if not named.endswith(KEY_FILE):
            raise
    _, port = split_address(address) or ("", 0)
    try:
        proof = _proof(Path(os.fsdecode(unquote_to_bytes(named))), port)
    except OSError as error:
        raise LinkError(
            f"cannot read {named!r} ({error.strerror}): run this on the node's machine as "
            f"the owner of its data directory, or {_USE_SECRET}"
        ) from None
    return await dial(address, replace(me, key_proof=proof), protection, config, judge)


def _proof(file: Path, port: int) -> str:
    """Sign the port, so that no other server can use the proof that it receives."""
    return hmac.digest(file.read_bytes(), b"soma operator %d" % port, "sha256").hex()

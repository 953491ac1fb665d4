"""What `restore --moved-from` takes from a stopped node's directory, because no backup has it."""

import time
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from ..core.backends.sqlite.closed_directory import closed_directory
from ..core.backends.sqlite.database import DATABASE
from ..core.backends.sqlite.member_directory import reject_unapplied_log
from ..core.errors import SomaError
from ..core.http.auth.retired_secrets import sealed_secrets, secrets_in_use
from ..core.protocols.wire.messages import SessionKey
from .session_secrets import store_moved_secrets
from .store.administration.conversion import COUNTER
from .store.connections.connection import Blocking

MEMBER_ID_GAP = 1_000_000
"""The ids that are skipped for the other members of a cluster, whose directories are not read."""


@dataclass(frozen=True, slots=True)
class StoppedNode:
    """The `MoveSource` of a data directory."""

    last_ids: Mapping[str, int]
    id_gap: int
    plain_secrets: list[SessionKey]
    sealed_secrets: list[SessionKey]

    def store_secrets(self, connection: Blocking) -> None:
        """See `MoveSource.store_secrets`."""
        store_moved_secrets(connection, self.plain_secrets, self.sealed_secrets)


def read_stopped_node(folder: Path, header: Mapping[str, Any]) -> StoppedNode:
    """Read the directory from which the backup with `header` was taken.

    Raises SomaError if its node still runs, and could issue more ids. Also raises OSError.
    """
    fix = "--moved-from takes the --data directory of the backup's node, once that has stopped"
    if not (folder / DATABASE).is_file():
        raise SomaError(f"'{folder}' is not a data directory: {fix}")
    counters = [name for name, *_ in header["tables"] if name.endswith(COUNTER)]
    try:
        with closed_directory(folder) as directory:
            if not header["node"] or not directory.names.keys() >= set(counters):
                raise SomaError(f"the backup was not taken from '{folder}'")
            if not directory.is_member:
                reject_unapplied_log(directory.connection, folder)
            last_ids = {name: int(directory.string(name, "next_id") or 0) for name in counters}
            id_gap = MEMBER_ID_GAP if directory.is_member else 0
    except SomaError as error:
        raise SomaError(f"{error}; {fix}") from error
    now = time.time_ns() // 1_000_000
    return StoppedNode(last_ids, id_gap, secrets_in_use(folder, now), sealed_secrets(folder))

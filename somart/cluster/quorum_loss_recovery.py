"""Disaster recovery after the permanent loss of a majority of the voters.

Strong memory waits indefinitely for a quorum, because a node cannot tell dead peers from
partitioned ones. An operator can, and confirms it by naming the lost members. The node then writes
a backup, quarantines its old data and founds a new cluster from the backup, all in the same
process. The new cluster name keeps the old nodes out, so the two histories never mix.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping
from pathlib import Path
from typing import Any

import trio
import trio.lowlevel

from ..core.base.atomic_files import private_opener, sync_folder
from ..core.base.system import sync_file
from ..standalone.restore import restore
from .eventual.standalone_import import quarantine_database
from .membership.member_table import ALIVE

RECOVER = "recover"
"""The name of the bus command."""

FILE = "recovery.json"
"""The name of the backup in the data directory, where it stays until it has been restored."""


def recovery_rejection_reason(status: Mapping[str, Any], lost: Iterable[str]) -> str:
    """Return why the node may not recover without the `lost` members, or "" if it may.

    `status` is the body of `/__soma/cluster`.
    """
    named = set(lost)
    consensus = status.get("consensus")
    if not consensus:
        return "this program has no strong memory: its nodes accept writes without a majority"
    if not consensus["applied"]:
        return "this node has none of the cluster's strong memory: recover a node that has it"
    voters = consensus["voters"]
    majority = len(voters) // 2 + 1
    if consensus["present"] >= majority:
        return f"{consensus['present']} of {len(voters)} voters are reachable, which is a majority"
    without_data = consensus["without_data"]
    alive = {member["id"] for member in status["members"] if member["status"] == ALIVE}
    alive -= set(without_data)
    gone = [voter for voter in voters if voter not in alive]
    if reachable := sorted(named & alive):
        return (
            f"{_quote_names(reachable)} is reachable: only unreachable members can be declared lost"
        )
    if non_voters := sorted(named - set(gone)):
        return f"{_quote_names(non_voters)} is not a voter of this cluster: {_quote_names(voters)}"
    # The operator must name every missing voter, to confirm that each is permanently lost.
    if named != set(gone):
        options = " ".join(f"--lost {voter}" for voter in gone)
        unreachable = [voter for voter in gone if voter not in without_data]
        return (
            f"{_describe_missing(unreachable, without_data)}. Only if they are permanently lost, "
            f"this node can continue with its own data at revision {consensus['revision']}. Writes "
            "that only they stored will be lost, and they must never be restarted with their "
            f"data. To proceed, repeat the command with {options}"
        )
    return ""


def _describe_missing(unreachable: list[str], without_data: list[str]) -> str:
    reasons = {"cannot be reached": unreachable, "restarted without data": without_data}
    return ", ".join(f"{_quote_names(names)} {what}" for what, names in reasons.items() if names)


def _quote_names(names: Iterable[str]) -> str:
    return ", ".join(f"'{name}'" for name in names)


async def write_recovery_backup(chunks: Iterator[bytes], data: Path) -> None:
    """Atomically write the backup that seeds the new cluster. Raises OSError or SomaError."""
    temporary = data / f".{FILE}.new"
    async with await trio.open_file(temporary, "wb", opener=private_opener) as out:
        for chunk in chunks:  # yields, so that probes are still acknowledged
            await out.write(chunk)
        await out.flush()
        sync_file(out.fileno())
    temporary.replace(data / FILE)
    sync_folder(data)


def restore_recovery_backup(data: Path, log: Callable[[str], None]) -> None:
    """Restore the recovery backup in a closed data directory, if there is one.

    After a crash, the next start repeats the restore. Raises BackupError, SomaError or OSError.
    """
    file = data / FILE
    if not file.exists():
        return
    archive = quarantine_database(data)
    if archive is not None:
        log(f"cluster: the old cluster's data was archived in '{archive}'")
    restored = restore(file, data, anew=True)
    file.unlink()
    log(
        f"cluster: starting a new cluster with {restored.rows} rows "
        f"from revision {restored.revision}"
    )

"""How a node that is left goes on when the majority of the voters is gone for good.

Strong memory waits for a majority of its voters, for ever if need be, since no node can tell
whether the others are dead or cut off. A person can, and says so by naming those that are gone. The
node then writes a backup, sets its old data aside and founds another cluster with that backup, in
the same process. Nodes of the old cluster are kept out, as theirs has another name: so two
histories never mix.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Iterable, Iterator, Mapping
from pathlib import Path
from typing import Any

import trio
import trio.lowlevel

from ..backends.eventual.standalone_import import quarantine_database
from ..base.atomic_files import private_opener, sync_folder
from .backup import restore
from .membership.member_table import ALIVE

RECOVER = "recover"
"""The name of the command."""

FILE = "recovery.json"
"""The backup in the data directory. It stays there until the new cluster has read it."""


def recovery_rejection_reason(status: Mapping[str, Any], lost: Iterable[str]) -> str:
    """Why a node must not begin anew without the members named; empty if it may. `status` is what
    `/__soma/cluster` shows."""
    named, consensus = set(lost), status.get("consensus")
    if not consensus:
        return "this program has no strong memory: its nodes take writes without a majority"
    if not consensus["applied"]:
        return "this node has none of the cluster's strong memory: recover a node that has it"
    voters = consensus["voters"]
    majority = len(voters) // 2 + 1
    if consensus["present"] >= majority:
        return f"{consensus['present']} of {len(voters)} are here, and that is a majority"
    without_data = consensus["without_data"]
    alive = {one["id"] for one in status["members"] if one["status"] == ALIVE} - {*without_data}
    gone = [voter for voter in voters if voter not in alive]
    if wrong := sorted(named & alive):
        return f"{_quote_names(wrong)} answers: only members that are gone can be given up"
    if strange := sorted(named - set(gone)):
        return f"{_quote_names(strange)} is no voter of this cluster: {_quote_names(voters)}"
    if named != set(gone):
        options = " ".join(f"--lost {one}" for one in gone)
        silent = [voter for voter in gone if voter not in without_data]
        return (
            f"{_describe_missing(silent, without_data)}. If they are gone for good, and"
            " only then, this "
            f"node can go on with what it has, revision {consensus['revision']}. What only they "
            "have stored is lost, and they must never start again with their data. To do that, "
            f"repeat the command with {options}"
        )
    return ""


def _describe_missing(silent: list[str], without_data: list[str]) -> str:
    reasons = {"cannot be reached": silent, "came back without the data": without_data}
    return ", ".join(f"{_quote_names(names)} {what}" for what, names in reasons.items() if names)


def _quote_names(names: Iterable[str]) -> str:
    return ", ".join(f"'{name}'" for name in names)


async def write_recovery_backup(pieces: Iterator[bytes], data: Path) -> None:
    """Writes the backup with which the new cluster begins, whole or not at all. Raises OSError and
    SomaError."""
    fresh = data / f".{FILE}.new"
    async with await trio.open_file(fresh, "wb", opener=private_opener) as out:
        for piece in pieces:  # probes are answered meanwhile
            await out.write(piece)
        await out.flush()
        os.fsync(out.fileno())
    fresh.replace(data / FILE)
    sync_folder(data)


def restore_recovery_backup(data: Path, log: Callable[[str], None]) -> None:
    """If there is a backup in this closed data directory, makes the database of a new cluster of
    it. After a crash on the way the next start does it again. Raises BackupError, SomaError and
    OSError."""
    file = data / FILE
    if not file.exists():
        return
    kept = quarantine_database(data)
    if kept is not None:
        log(f"cluster: the data of the old cluster are set aside in '{kept}'")
    found = restore(file, data, anew=True)
    file.unlink()
    log(f"cluster: begins anew with {found.rows} rows, those of revision {found.revision}")

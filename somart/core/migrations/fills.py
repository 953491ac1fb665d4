"""What lets a version run after migrations that have only filled optional fields. No I/O.

The earlier version sets the fence back, so those migrations run again when the later one returns.
Two entries in a cell's stored history make that safe (design/schemas.md):

    fills   the numbers of the started migrations that have changed nothing but empty fields
    undone  the `EarlierRun` of each one that was set back, by its digest
"""

from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

from ..base import limits
from ..model.migration_spec import MigrationSpec
from ..storage.rows import Key
from ..values import Value
from ..values.string_format import excerpt
from .history import Fence
from .progress import BACKFILLING, CHECKING, WAITING, MigrationProgress

FILLS = "fills"
UNDONE = "undone"

StoredHistory = Mapping[str, Any]


class EarlierRun(NamedTuple):
    """How far a migration had come before a rollback.

    Unless it `is_complete`, `cursor` has the index of a backfill and the last key that it visited.
    `known_fields` has, by table, the fields that the earlier version can store as `()`.
    """

    is_complete: bool = False
    cursor: Sequence[Any] = ()
    known_fields: Mapping[str, Sequence[str]] = frozendict()

    def has_passed(self, index: int, key: Key) -> bool:
        """Return whether the backfill at `index` had gone past a key."""
        return self.is_complete or (index, key) <= tuple(self.cursor)


class ReportedFields:
    """The first rows of each field that a repeated backfill names in the log."""

    def __init__(self) -> None:
        self._keys: dict[tuple[str, str], dict[str, None]] = {}

    def add(self, slot: str, field: str, key: Value) -> None:
        keys = self._keys.setdefault((slot, field), {})
        is_full = len(keys) >= limits.BACKFILL_REPORTED_ROWS and excerpt(key) not in keys
        keys["and further rows" if is_full else excerpt(key)] = None

    def take(self) -> str:
        """Return them as text, and forget them."""
        reported, self._keys = self._keys, {}
        return "; ".join(
            f"'{field}' in row {', '.join(keys)} of slot '{slot}'"
            for (slot, field), keys in reported.items()
        )


def earlier_run(history: StoredHistory, migration: MigrationSpec) -> EarlierRun:
    """Return what a migration has done before a rollback, which is usually nothing."""
    undone = history.get(UNDONE, {})
    runs = (EarlierRun(**undone[digest]) for digest in migration.digests if digest in undone)
    return next(runs, EarlierRun())


def as_seen_by(version: int, fence: Fence, history: StoredHistory) -> Fence:
    """Return the fence without the migrations after `version`, if they have only filled fields."""
    later = {*range(version + 1, fence.started + 1)}
    if later and fence.done >= version and later.issubset(history.get(FILLS, ())):
        return Fence(version, version, version, fence.announced, is_set_back=True)
    return fence


def set_back(
    history: StoredHistory,
    version: int,
    done: int,
    progress: MigrationProgress | None,
    known_fields: Mapping[str, Sequence[str]],
) -> dict[str, Any]:
    """Return a history in which the migrations after `version` have to run again.

    `done` is the last finished migration, and `progress` the stored progress of the next.
    """
    applied = {}
    undone = dict(history.get(UNDONE, {}))
    for number, digests in history["applied"].items():
        if int(number) <= version:
            applied[number] = digests
            continue
        runs = [EarlierRun(**undone[digest]) for digest in digests if digest in undone]
        runs.append(EarlierRun(is_complete=int(number) <= done))
        if progress is not None and progress.number == int(number):
            runs.append(_interrupted_run(progress))
        is_complete = any(run.is_complete for run in runs)
        cursor = max(list(run.cursor) for run in runs)
        undone |= dict.fromkeys(digests, EarlierRun(is_complete, cursor, known_fields)._asdict())
    fills = [number for number in history[FILLS] if number <= version]
    return {**history, "applied": applied, FILLS: fills, UNDONE: undone}


def _interrupted_run(progress: MigrationProgress) -> EarlierRun:
    if progress.phase != BACKFILLING:
        return EarlierRun(is_complete=progress.phase not in (CHECKING, WAITING))
    if progress.after is None:
        return EarlierRun(cursor=[progress.part])
    return EarlierRun(cursor=[progress.part, progress.after])

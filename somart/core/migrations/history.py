"""Compares a cell's migrations with those that have run on its data. No I/O.

The fence `(done, floor, started)` advances as follows during migration 2:

    (1, 1, 1)  rows are checked; the previous version may still run
    (1, 1, 2)  rows are converted and stamped; the previous version is excluded
    (1, 2, 2)  all rows are converted; stamps are removed, and offline rewrites run
    (2, 2, 2)  the migration is done
"""

from collections.abc import Collection, Mapping, Sequence
from itertools import dropwhile
from typing import NamedTuple

from ..model.migration_spec import MigrationSpec
from ..storage.rows import Key, TableEntry, is_reserved_key

Applied = Mapping[str, Sequence[str]]
"""The digests of the migrations that have started, by their numbers. They may be unknown."""

_OTHER_BRANCH = (
    "If another branch has run it, merge that branch or, in development, archive the data with"
    " --fresh"
)


class Fence(NamedTuple):
    """Three migration numbers, in ascending order.

    Migration `done` has finished. Every row has at least version `floor`, and no row a version
    above `started`, so a program whose last migration is below that must not run.
    `announced` grows whenever a version with another schema starts (`schema/other_versions.py`).
    If it `is_set_back`, the stored numbers are higher, but allow a rollback (`fills.py`).
    """

    done: int = 0
    floor: int = 0
    started: int = 0
    announced: int = 0
    is_set_back: bool = False

    def entry(self) -> TableEntry:
        """Return the row that stores it. Soma 0.9.0 reads `announced` from its write time."""
        numbers = {"done": self.done, "floor": self.floor, "started": self.started}
        return TableEntry(numbers, written=self.announced)

    def for_key(self, key: Key) -> Fence:
        """Return the fence as it applies to a key.

        Scans skip reserved keys, so no step ever converts their rows: for them, no migration
        is ever done.
        """
        return Fence(started=self.started) if is_reserved_key(key) else self


def held_back(migrations: Collection[MigrationSpec], started: int) -> list[MigrationSpec]:
    """Return the migrations that may not start: the next one with `[hold]`, and those after it."""
    return list(
        dropwhile(lambda migration: not migration.hold or migration.number <= started, migrations)
    )


class Obstacle(NamedTuple):
    """Why a node cannot accept ordinary writes, and what to do about it."""

    reason: str
    advice: str

    def __str__(self) -> str:
        return f"{self.reason}: {self.advice}"


def readiness_obstacle(cell: str, held: Sequence[MigrationSpec]) -> Obstacle | None:
    """Return what keeps a node from being ready while these migrations are held, if anything."""
    for migration in held:
        if migration.unwritable:
            slot = migration.unwritable[0]
            return Obstacle(
                f"slot '{slot}' of {cell} cannot be written",
                f"add `revert {slot}` to migration {migration.number}, or remove [hold] from"
                f" migration {held[0].number}",
            )
    return None


def last_pruned(migrations: Collection[MigrationSpec]) -> int:
    """Return the last migration whose steps were deleted from the program, or 0 if none was.

    The program can only use data on which that migration has finished.
    """
    emptied = [
        migration.number
        for migration in migrations
        if not (migration.conversions or migration.rewrites or migration.drops or migration.digests)
    ]
    return max([min((migration.number for migration in migrations), default=1) - 1, *emptied])


def conflict(
    cell: str, migrations: Collection[MigrationSpec], fence: Fence, applied: Applied
) -> str:
    """Return why a cell's migrations do not fit the stored data, or "" if they do.

    The message's first sentence is the problem, and the others are the ways out.
    """
    if fence.started > max((migration.number for migration in migrations), default=0):
        return (
            f"this version of the program is too old: migration {fence.started} of {cell} has"
            " changed the stored data. Deploy a version that has it, or restore a backup. After"
            " `git revert`, restore the migration's file and `use migrations`, and let `soma"
            f" migrate --write` write the way back; what it has dropped needs a new name."
            f" {_OTHER_BRANCH}"
        )
    if fence.done < last_pruned(migrations):
        return (
            f"the stored data still needs migration {last_pruned(migrations)} of {cell}, which is"
            " missing or empty in this version of the program. Restore its steps"
        )
    declared = {
        str(migration.number): migration.digests for migration in migrations if migration.digests
    }
    # A migration is intact if one of its digests is among those stored under its number.
    intact = {number for number in declared if {*declared[number]} & {*applied.get(number, ())}}
    unmatched = {
        number: applied_digests
        for number, applied_digests in applied.items()
        if applied_digests and number not in intact
    }
    for number, digests in declared.items():
        if number in intact:
            continue
        for former, applied_digests in unmatched.items():
            if {*digests} & {*applied_digests}:  # It has been renumbered.
                return (
                    f"migration {number} of {cell} has already run, as migration {former}. Keep it"
                    f" as migration {former}, and number new migrations from {fence.started + 1}"
                )
    edited = [number for number in unmatched if number in declared]
    if edited:
        number = edited[0]
        return (
            f"migration {number} of {cell} differs from the one that has run: its steps, or a"
            " constant or handler that they use, have changed. Restore it, and make the change in"
            f" migration {fence.started + 1}; or, to leave the converted rows as they are, write"
            f' `migrate {number} [same("{declared[number][0]}", '
            f'"{unmatched[number][0]}")]`. {_OTHER_BRANCH}'
        )
    return ""

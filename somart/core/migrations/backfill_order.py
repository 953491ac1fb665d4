"""The order between the migrations of several cells, which only backfills create. No I/O."""

from collections.abc import Iterator, Mapping, Sequence

from ..model.migration_spec import MigrationSpec
from .history import Fence

MigrationsByCell = Mapping[str, Sequence[MigrationSpec]]
"""The migrations of each cell, by its stored path."""
REWRITE = "`soma migrate --write --replace DEPLOYED`, and `--backfill` for a backfill"


def stages(cells: MigrationsByCell, goals: Mapping[str, int]) -> Iterator[tuple[str, int]]:
    """Yield in order how far to migrate which cell, so that each reaches its number in `goals`.

    If migration 2 of A waits for 1 of B, the goal `A: 3` gives (A, 1), (B, 1), (A, 2), (A, 3).
    """
    reached = dict.fromkeys(cells, 0)

    def advance(path: str, goal: int) -> Iterator[tuple[str, int]]:
        for migration in cells[path]:
            if migration.waits_for and reached[path] < migration.number <= goal:
                yield from advance(path, migration.number - 1)
                for awaited in migration.waits_for:
                    yield from advance(*awaited)
                reached[path] = migration.number
                yield path, migration.number
        if reached[path] < goal:
            reached[path] = goal
            yield path, goal

    for path, goal in goals.items():
        yield from advance(path, goal)


def order_conflict(cells: MigrationsByCell, fences: Mapping[str, Fence]) -> str:
    """Return the problem and its way out if a migration has overtaken a backfill, or else "".

    That happens when the two come from different branches.
    """
    backfills = {(path, x.number) for path in fences for x in cells[path] if x.backfills}
    fills = {(path, x.number) for path in fences for x in cells[path] if x.only_fills}
    for path, fence in fences.items():
        for migration in cells[path]:
            # A write can start all pending migrations at once, but a backfill still waits its turn.
            if migration.number > (fence.done if migration.backfills else fence.started):
                break
            for owner, number in migration.waits_for:
                if migration.only_fills and (owner, number) in fills:
                    continue  # a rollback may have set back only the first of the two
                if (owner, number) in backfills and fences[owner].done < number:
                    return (
                        f"the backfill in migration {number} of {owner} must run before migration"
                        f" {migration.number} of {path}, which has already run. In its file,"
                        f" declare the slots of {path} as they are stored now, with"
                        f" `[after {fence.started}]`, or write it again with {REWRITE}"
                    )
    return ""

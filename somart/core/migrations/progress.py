"""The stored progress of a cell's running migration. `steps.py` describes its phases."""

from dataclasses import dataclass, field

from ..storage.rows import Key

PROGRESS = "progress"
"""The key of the progress row."""
CHECKING = "checking"
WAITING = "waiting"
BACKFILLING = "backfilling"
CONVERTING = "converting"
CLEANING = "cleaning up"
CONVERTING_JOBS = "converting jobs"
REWRITING = "rewriting"


@dataclass(frozen=True)
class MigrationProgress:
    """How far migration `number` has come. The fields are stored under these names.

    `part` is an index into `tables_of` the phase, and `after` the last key processed in that table,
    or None at its start. `rows` counts the rows of the phase so far. `runner` names the process
    that made the last step. `error` says why that step failed, and `failed` has the keys of the
    rows involved.
    """

    number: int
    phase: str = CHECKING
    part: int = 0
    after: Key = None
    rows: int = 0
    runner: str = ""
    error: str = ""
    failed: list[Key] = field(default_factory=list)

"""The stored records of attempts and runners (`jobs/attempt_ledger.py`)."""

from typing import Any, NamedTuple

from ...base.key_digest import key_digest
from ...storage.rows import TableEntry

RATE = "l"


def limit_row(kind: str, concurrency_key: str) -> str:
    """Return the key of the row with recent starts, or the prefix of the slots of `at_once`."""
    return f"{kind} {key_digest(concurrency_key, 12)}"


class AttemptRecord(NamedTuple):
    """A stored attempt.

    * `runner` and `number` identify it. The runner is "" once it is known to be dead.
    * `stage` and `tried` are the job's, and show whether the outcome has been stored.
    * `key` is the job's concurrency key if it has limits, and `slot` the row that it occupies.
    * `outside` and `suspect` describe the job. `blamed` says that it is taken to have ended its
      runner.
    * `is_cleanup` says that the job was cancelled before, so the attempt only removes it.
    """

    runner: str
    number: int
    stage: str
    tried: int
    key: str | None = None
    slot: str = ""
    outside: bool = False
    suspect: bool = False
    blamed: bool = False
    is_cleanup: bool = False


class RunnerRecord(NamedTuple):
    """A stored runner. It changes `beat` to renew its lease, and when it is `challenged`."""

    node: str
    state: str
    beat: int
    challenged: bool = False


def _fields(record: type[AttemptRecord | RunnerRecord], entry: TableEntry) -> list[Any]:
    return list(entry.value[: len(record._fields)])  # a later version may add fields


def attempt_of(entry: TableEntry | None) -> AttemptRecord | None:
    """Return the attempt in a row, if the row exists."""
    return None if entry is None else AttemptRecord(*_fields(AttemptRecord, entry))


def runner_of(entry: TableEntry | None) -> RunnerRecord | None:
    """Return the runner in a row, if the row exists."""
    return None if entry is None else RunnerRecord(*_fields(RunnerRecord, entry))

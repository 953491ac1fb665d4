"""The timers and jobs that the search runs in a step, which a replay must also run."""

from typing import NamedTuple

from somart.core.txn.outbox.job_outbox import Job


class TimerRun(NamedTuple):
    """A run at `time` of the block at `index` of a cell. A state timeout has an `entity`."""

    time: int
    cell: str
    index: int  # type: ignore[assignment]
    entity: str | None = None


Work = TimerRun | Job

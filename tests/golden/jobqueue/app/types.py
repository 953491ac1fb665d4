"""The types of app.cell."""

from typing import NotRequired, TypedDict


class NewJob(TypedDict):
    """cell type NewJob — app.cell"""

    id: NotRequired[str | None]
    task: str
    ttl_ms: int


class Job(TypedDict):
    """cell type Job — app.cell"""

    id: str
    task: str
    expires_ms: int
    attempts: int
    worker: NotRequired[str | None]
    result: NotRequired[str | None]
    reason: NotRequired[str | None]


class JobView(TypedDict):
    """cell type JobView — app.cell"""

    id: str
    task: str
    expires_ms: int
    attempts: int
    worker: NotRequired[str | None]
    result: NotRequired[str | None]
    reason: NotRequired[str | None]
    status: str


class Stats(TypedDict):
    """cell type Stats — app.cell"""

    jobs: int
    workers: int

"""The types of app.cell."""

from __future__ import annotations

import sys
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


# Each type can also be imported from a module of its own name.
for _name in ("new_job", "job", "job_view", "stats"):
    sys.modules[f"{__package__}.{_name}"] = sys.modules[__name__]

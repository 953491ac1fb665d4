"""Calls the handlers of app.cell over HTTP."""

import builtins as _builtins
from typing import NotRequired, TypedDict

from ._somart.client import BaseAsyncClient, BaseClient, ServiceError

__all__ = [
    "AsyncClient",
    "AsyncJobQueueClient",
    "Client",
    "Job",
    "JobQueueClient",
    "JobView",
    "NewJob",
    "ServiceError",
    "Stats",
]

_OBJECT_TYPES = ("Date", "DateTime", "UUID", "Bytes")
_FIELD_TYPES: dict[str, dict[str, str]] = {
    "NewJob": {"id": "String?", "task": "String", "ttl_ms": "Int"},
    "Job": {
        "id": "String",
        "task": "String",
        "expires_ms": "Int",
        "attempts": "Int",
        "worker": "String?",
        "result": "String?",
        "reason": "String?",
    },
    "JobView": {
        "id": "String",
        "task": "String",
        "expires_ms": "Int",
        "attempts": "Int",
        "worker": "String?",
        "result": "String?",
        "reason": "String?",
        "status": "String",
    },
    "Stats": {"jobs": "Int", "workers": "Int"},
}


class NewJob(TypedDict):
    """cell type NewJob"""

    id: NotRequired[str | None]
    task: NotRequired[str]
    ttl_ms: NotRequired[int]


class Job(TypedDict):
    """cell type Job"""

    id: str
    task: str
    expires_ms: int
    attempts: int
    worker: NotRequired[str | None]
    result: NotRequired[str | None]
    reason: NotRequired[str | None]


class JobView(TypedDict):
    """cell type JobView"""

    id: str
    task: str
    expires_ms: int
    attempts: int
    worker: NotRequired[str | None]
    result: NotRequired[str | None]
    reason: NotRequired[str | None]
    status: str


class Stats(TypedDict):
    """cell type Stats"""

    jobs: int
    workers: int


class Client(BaseClient):
    """A client for cell JobQueue. The default URL is port 8080 on this host."""

    _object_types = _OBJECT_TYPES
    _field_types = _FIELD_TYPES

    def submit(self, new: NewJob) -> JobView:
        """on submit(new: NewJob)"""
        result: JobView = self._request(
            "POST /submit", {"new": new}, "JobView", {"new": ("body", "new")}
        )
        return result

    def claim(self, worker: str) -> JobView:
        """on claim(worker: String)"""
        result: JobView = self._request("POST /claim/{worker}", {"worker": worker}, "JobView")
        return result

    def complete(self, id_: str, result: str) -> JobView:
        """on complete(id: String, result: String)"""
        result_2: JobView = self._request(
            "POST /complete/{id}/{result}", {"id": id_, "result": result}, "JobView"
        )
        return result_2

    def report_failure(self, id_: str, reason: str) -> JobView:
        """on report_failure(id: String, reason: String)"""
        result: JobView = self._request(
            "POST /fail/{id}/{reason}", {"id": id_, "reason": reason}, "JobView"
        )
        return result

    def cancel(self, id_: str) -> JobView:
        """on cancel(id: String)"""
        result: JobView = self._request("POST /cancel/{id}", {"id": id_}, "JobView")
        return result

    def job(self, id_: str) -> JobView:
        """on job(id: String)"""
        result: JobView = self._request("GET /job/{id}", {"id": id_}, "JobView")
        return result

    def stats(self) -> Stats:
        """on stats()"""
        result: Stats = self._request("GET /stats", {}, "Stats")
        return result

    @_builtins.property
    def JobQueue(self) -> Client:
        """The handlers of cell JobQueue."""
        return self._as(Client)


class AsyncClient(BaseAsyncClient):
    """`Client` for asyncio and trio."""

    _object_types = _OBJECT_TYPES
    _field_types = _FIELD_TYPES

    async def submit(self, new: NewJob) -> JobView:
        """on submit(new: NewJob)"""
        result: JobView = await self._request_async(
            "POST /submit", {"new": new}, "JobView", {"new": ("body", "new")}
        )
        return result

    async def claim(self, worker: str) -> JobView:
        """on claim(worker: String)"""
        result: JobView = await self._request_async(
            "POST /claim/{worker}", {"worker": worker}, "JobView"
        )
        return result

    async def complete(self, id_: str, result: str) -> JobView:
        """on complete(id: String, result: String)"""
        result_2: JobView = await self._request_async(
            "POST /complete/{id}/{result}", {"id": id_, "result": result}, "JobView"
        )
        return result_2

    async def report_failure(self, id_: str, reason: str) -> JobView:
        """on report_failure(id: String, reason: String)"""
        result: JobView = await self._request_async(
            "POST /fail/{id}/{reason}", {"id": id_, "reason": reason}, "JobView"
        )
        return result

    async def cancel(self, id_: str) -> JobView:
        """on cancel(id: String)"""
        result: JobView = await self._request_async("POST /cancel/{id}", {"id": id_}, "JobView")
        return result

    async def job(self, id_: str) -> JobView:
        """on job(id: String)"""
        result: JobView = await self._request_async("GET /job/{id}", {"id": id_}, "JobView")
        return result

    async def stats(self) -> Stats:
        """on stats()"""
        result: Stats = await self._request_async("GET /stats", {}, "Stats")
        return result

    @_builtins.property
    def JobQueue(self) -> AsyncClient:
        """The handlers of cell JobQueue."""
        return self._as(AsyncClient)


JobQueueClient = Client
AsyncJobQueueClient = AsyncClient

"""Calls the handlers of app.cell over HTTP."""

import builtins as _builtins

from ._somart.client import BaseAsyncClient, BaseClient, ServiceError, Value

__all__ = ["AsyncClient", "AsyncKeyValueClient", "Client", "KeyValueClient", "ServiceError"]

_OBJECT_TYPES = ("Date", "DateTime", "UUID", "Bytes")
_FIELD_TYPES: dict[str, dict[str, str]] = {}


class Client(BaseClient):
    """A client for cell KeyValue. The default URL is port 8080 on this host."""

    _object_types = _OBJECT_TYPES
    _field_types = _FIELD_TYPES

    def entry_request(
        self, method: str, key: str, body: Value, query: dict[str, Value]
    ) -> dict[str, Value]:
        """on entry_request(method: String, key: String, body: Any, query: Map)"""
        result: dict[str, Value] = self._request(
            "entry_request", {"method": method, "key": key, "body": body, "query": query}, "Map"
        )
        return result

    def read(self, key: str) -> dict[str, Value]:
        """on read(key: String)"""
        result: dict[str, Value] = self._request("read", {"key": key}, "Map")
        return result

    def write(self, key: str, value: Value, expected: str | None = None) -> dict[str, Value]:
        """on write(key: String, value: Any, expected: String?)"""
        result: dict[str, Value] = self._request(
            "write", {"key": key, "value": value, "expected": expected}, "Map"
        )
        return result

    def erase(self, key: str) -> dict[str, Value]:
        """on erase(key: String)"""
        result: dict[str, Value] = self._request("erase", {"key": key}, "Map")
        return result

    @_builtins.property
    def KeyValue(self) -> Client:
        """The handlers of cell KeyValue."""
        return self._as(Client)


class AsyncClient(BaseAsyncClient):
    """`Client` for asyncio and trio."""

    _object_types = _OBJECT_TYPES
    _field_types = _FIELD_TYPES

    async def entry_request(
        self, method: str, key: str, body: Value, query: dict[str, Value]
    ) -> dict[str, Value]:
        """on entry_request(method: String, key: String, body: Any, query: Map)"""
        result: dict[str, Value] = await self._request_async(
            "entry_request", {"method": method, "key": key, "body": body, "query": query}, "Map"
        )
        return result

    async def read(self, key: str) -> dict[str, Value]:
        """on read(key: String)"""
        result: dict[str, Value] = await self._request_async("read", {"key": key}, "Map")
        return result

    async def write(self, key: str, value: Value, expected: str | None = None) -> dict[str, Value]:
        """on write(key: String, value: Any, expected: String?)"""
        result: dict[str, Value] = await self._request_async(
            "write", {"key": key, "value": value, "expected": expected}, "Map"
        )
        return result

    async def erase(self, key: str) -> dict[str, Value]:
        """on erase(key: String)"""
        result: dict[str, Value] = await self._request_async("erase", {"key": key}, "Map")
        return result

    @_builtins.property
    def KeyValue(self) -> AsyncClient:
        """The handlers of cell KeyValue."""
        return self._as(AsyncClient)


KeyValueClient = Client
AsyncKeyValueClient = AsyncClient

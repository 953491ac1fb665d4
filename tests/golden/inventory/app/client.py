"""Calls the handlers of app.cell over HTTP."""

import builtins as _builtins

from ._somart.client import BaseAsyncClient, BaseClient, ServiceError, Value

__all__ = ["AsyncClient", "AsyncInventoryClient", "Client", "InventoryClient", "ServiceError"]

_OBJECT_TYPES = ("Date", "DateTime", "UUID", "Bytes")
_FIELD_TYPES: dict[str, dict[str, str]] = {}


class Client(BaseClient):
    """A client for cell Inventory. The default URL is port 8080 on this host."""

    _object_types = _OBJECT_TYPES
    _field_types = _FIELD_TYPES

    def receive(self, item: str, quantity: int) -> dict[str, Value]:
        """on receive(item: String, quantity: Int)"""
        result: dict[str, Value] = self._request(
            "receive", {"item": item, "quantity": quantity}, "Map"
        )
        return result

    def reserve(self, order: str, item: str, quantity: int) -> dict[str, Value]:
        """on reserve(order: String, item: String, quantity: Int)"""
        result: dict[str, Value] = self._request(
            "reserve", {"order": order, "item": item, "quantity": quantity}, "Map"
        )
        return result

    def ship(self, order: str) -> dict[str, Value]:
        """on ship(order: String)"""
        result: dict[str, Value] = self._request("ship", {"order": order}, "Map")
        return result

    def release(self, order: str) -> dict[str, Value]:
        """on release(order: String)"""
        result: dict[str, Value] = self._request("release", {"order": order}, "Map")
        return result

    def stock_of(self, item: str) -> dict[str, Value]:
        """on stock_of(item: String)"""
        result: dict[str, Value] = self._request("stock_of", {"item": item}, "Map")
        return result

    @_builtins.property
    def Inventory(self) -> Client:
        """The handlers of cell Inventory."""
        return self._as(Client)


class AsyncClient(BaseAsyncClient):
    """`Client` for asyncio and trio."""

    _object_types = _OBJECT_TYPES
    _field_types = _FIELD_TYPES

    async def receive(self, item: str, quantity: int) -> dict[str, Value]:
        """on receive(item: String, quantity: Int)"""
        result: dict[str, Value] = await self._request_async(
            "receive", {"item": item, "quantity": quantity}, "Map"
        )
        return result

    async def reserve(self, order: str, item: str, quantity: int) -> dict[str, Value]:
        """on reserve(order: String, item: String, quantity: Int)"""
        result: dict[str, Value] = await self._request_async(
            "reserve", {"order": order, "item": item, "quantity": quantity}, "Map"
        )
        return result

    async def ship(self, order: str) -> dict[str, Value]:
        """on ship(order: String)"""
        result: dict[str, Value] = await self._request_async("ship", {"order": order}, "Map")
        return result

    async def release(self, order: str) -> dict[str, Value]:
        """on release(order: String)"""
        result: dict[str, Value] = await self._request_async("release", {"order": order}, "Map")
        return result

    async def stock_of(self, item: str) -> dict[str, Value]:
        """on stock_of(item: String)"""
        result: dict[str, Value] = await self._request_async("stock_of", {"item": item}, "Map")
        return result

    @_builtins.property
    def Inventory(self) -> AsyncClient:
        """The handlers of cell Inventory."""
        return self._as(AsyncClient)


InventoryClient = Client
AsyncInventoryClient = AsyncClient

"""Calls the handlers of app.cell over HTTP."""

import builtins as _builtins
from typing import NotRequired, TypedDict

from ._somart.client import BaseAsyncClient, BaseClient, ServiceError, Value

__all__ = [
    "AsyncClient",
    "AsyncOrdersClient",
    "Caller",
    "Client",
    "Customer",
    "Order",
    "OrderView",
    "OrdersClient",
    "Profile",
    "ServiceError",
]

_OBJECT_TYPES = ("Date", "DateTime", "UUID", "Bytes")
_FIELD_TYPES: dict[str, dict[str, str]] = {
    "Customer": {"hash": "String", "roles": "List<String>"},
    "Profile": {"name": "String", "roles": "List<String>"},
    "Order": {"id": "String", "item": "String", "cents": "Int", "customer": "String"},
    "OrderView": {
        "id": "String",
        "item": "String",
        "cents": "Int",
        "customer": "String",
        "status": "String",
    },
    "Caller": {"user": "String", "roles": "List<String>", "claims": "Map"},
}


class Customer(TypedDict):
    """cell type Customer"""

    hash: str
    roles: list[str]


class Profile(TypedDict):
    """cell type Profile"""

    name: str
    roles: list[str]


class Order(TypedDict):
    """cell type Order"""

    id: str
    item: str
    cents: int
    customer: str


class OrderView(TypedDict):
    """cell type OrderView"""

    id: str
    item: str
    cents: int
    customer: str
    status: str


class Caller(TypedDict):
    """cell type Caller"""

    user: str
    roles: NotRequired[list[str]]
    claims: NotRequired[dict[str, Value]]


class Client(BaseClient):
    """A client for cell Orders. The default URL is port 8080 on this host."""

    _object_types = _OBJECT_TYPES
    _field_types = _FIELD_TYPES

    def register(self, name: str, password: str) -> Profile:
        """on register(name: String [pattern( ^  w+$ ), max_length(40)], password: String [min_length(8)])"""
        result: Profile = self._request(
            "POST /register", {"name": name, "password": password}, "Profile"
        )
        return result

    def login(self, name: str, password: str) -> Profile:
        """on login(name: String, password: String)"""
        result: Profile = self._request(
            "POST /login", {"name": name, "password": password}, "Profile"
        )
        return result

    def logout(self) -> Value:
        """on logout()"""
        result: Value = self._request("POST /logout", {}, "")
        return result

    def appoint(self, name: str, role: str) -> Profile:
        """on appoint(name: String, role: String)"""
        result: Profile = self._request(
            "POST /appoint/{name}/{role}", {"name": name, "role": role}, "Profile"
        )
        return result

    def buy(self, item: str, cents: int) -> OrderView:
        """on buy(item: String, cents: Int [gt(0)])"""
        result: OrderView = self._request("POST /buy", {"item": item, "cents": cents}, "OrderView")
        return result

    def mine(self) -> list[OrderView]:
        """on mine()"""
        result: list[OrderView] = self._request("GET /mine", {}, "List<OrderView>")
        return result

    def cancel(self, id_: str) -> OrderView:
        """on cancel(id: String)"""
        result: OrderView = self._request("POST /cancel/{id}", {"id": id_}, "OrderView")
        return result

    def refund(self, id_: str) -> OrderView:
        """on refund(id: String)"""
        result: OrderView = self._request("POST /refund/{id}", {"id": id_}, "OrderView")
        return result

    @_builtins.property
    def Orders(self) -> Client:
        """The handlers of cell Orders."""
        return self._as(Client)


class AsyncClient(BaseAsyncClient):
    """`Client` for asyncio and trio."""

    _object_types = _OBJECT_TYPES
    _field_types = _FIELD_TYPES

    async def register(self, name: str, password: str) -> Profile:
        """on register(name: String [pattern( ^  w+$ ), max_length(40)], password: String [min_length(8)])"""
        result: Profile = await self._request_async(
            "POST /register", {"name": name, "password": password}, "Profile"
        )
        return result

    async def login(self, name: str, password: str) -> Profile:
        """on login(name: String, password: String)"""
        result: Profile = await self._request_async(
            "POST /login", {"name": name, "password": password}, "Profile"
        )
        return result

    async def logout(self) -> Value:
        """on logout()"""
        result: Value = await self._request_async("POST /logout", {}, "")
        return result

    async def appoint(self, name: str, role: str) -> Profile:
        """on appoint(name: String, role: String)"""
        result: Profile = await self._request_async(
            "POST /appoint/{name}/{role}", {"name": name, "role": role}, "Profile"
        )
        return result

    async def buy(self, item: str, cents: int) -> OrderView:
        """on buy(item: String, cents: Int [gt(0)])"""
        result: OrderView = await self._request_async(
            "POST /buy", {"item": item, "cents": cents}, "OrderView"
        )
        return result

    async def mine(self) -> list[OrderView]:
        """on mine()"""
        result: list[OrderView] = await self._request_async("GET /mine", {}, "List<OrderView>")
        return result

    async def cancel(self, id_: str) -> OrderView:
        """on cancel(id: String)"""
        result: OrderView = await self._request_async("POST /cancel/{id}", {"id": id_}, "OrderView")
        return result

    async def refund(self, id_: str) -> OrderView:
        """on refund(id: String)"""
        result: OrderView = await self._request_async("POST /refund/{id}", {"id": id_}, "OrderView")
        return result

    @_builtins.property
    def Orders(self) -> AsyncClient:
        """The handlers of cell Orders."""
        return self._as(AsyncClient)


OrdersClient = Client
AsyncOrdersClient = AsyncClient

"""Calls the handlers of app.cell over HTTP."""

from __future__ import annotations

from typing import TypedDict

from ._somart.client import BaseAsyncClient, BaseClient, ServiceError, Value

__all__ = ["AsyncClient", "Client", "Customer", "Order", "OrderView", "Profile", "ServiceError"]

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


class Client(BaseClient):
    """Cell Orders of the service; without a URL that on port 8080 here."""

    _object_types = _OBJECT_TYPES
    _field_types = _FIELD_TYPES

    def register(self, name: str, password: str) -> Profile:
        """on register(name: String [pattern( ^  w+$ ), max_length(40)], password: String [min_length(8)])"""
        answer: Profile = self._ask(
            "POST /register", {"name": name, "password": password}, "Profile"
        )
        return answer

    def login(self, name: str, password: str) -> Profile:
        """on login(name: String, password: String)"""
        answer: Profile = self._ask("POST /login", {"name": name, "password": password}, "Profile")
        return answer

    def logout(self) -> Value:
        """on logout()"""
        answer: Value = self._ask("POST /logout", {}, "")
        return answer

    def appoint(self, name: str, role: str) -> Profile:
        """on appoint(name: String, role: String)"""
        answer: Profile = self._ask(
            "POST /appoint/{name}/{role}", {"name": name, "role": role}, "Profile"
        )
        return answer

    def buy(self, item: str, cents: int) -> OrderView:
        """on buy(item: String, cents: Int [gt(0)])"""
        answer: OrderView = self._ask("POST /buy", {"item": item, "cents": cents}, "OrderView")
        return answer

    def mine(self) -> list[OrderView]:
        """on mine()"""
        answer: list[OrderView] = self._ask("GET /mine", {}, "List<OrderView>")
        return answer

    def cancel(self, id_: str) -> OrderView:
        """on cancel(id: String)"""
        answer: OrderView = self._ask("POST /cancel/{id}", {"id": id_}, "OrderView")
        return answer

    def refund(self, id_: str) -> OrderView:
        """on refund(id: String)"""
        answer: OrderView = self._ask("POST /refund/{id}", {"id": id_}, "OrderView")
        return answer


class AsyncClient(BaseAsyncClient):
    """`Client` for asyncio and trio."""

    _object_types = _OBJECT_TYPES
    _field_types = _FIELD_TYPES

    async def register(self, name: str, password: str) -> Profile:
        """on register(name: String [pattern( ^  w+$ ), max_length(40)], password: String [min_length(8)])"""
        answer: Profile = await self._ask_async(
            "POST /register", {"name": name, "password": password}, "Profile"
        )
        return answer

    async def login(self, name: str, password: str) -> Profile:
        """on login(name: String, password: String)"""
        answer: Profile = await self._ask_async(
            "POST /login", {"name": name, "password": password}, "Profile"
        )
        return answer

    async def logout(self) -> Value:
        """on logout()"""
        answer: Value = await self._ask_async("POST /logout", {}, "")
        return answer

    async def appoint(self, name: str, role: str) -> Profile:
        """on appoint(name: String, role: String)"""
        answer: Profile = await self._ask_async(
            "POST /appoint/{name}/{role}", {"name": name, "role": role}, "Profile"
        )
        return answer

    async def buy(self, item: str, cents: int) -> OrderView:
        """on buy(item: String, cents: Int [gt(0)])"""
        answer: OrderView = await self._ask_async(
            "POST /buy", {"item": item, "cents": cents}, "OrderView"
        )
        return answer

    async def mine(self) -> list[OrderView]:
        """on mine()"""
        answer: list[OrderView] = await self._ask_async("GET /mine", {}, "List<OrderView>")
        return answer

    async def cancel(self, id_: str) -> OrderView:
        """on cancel(id: String)"""
        answer: OrderView = await self._ask_async("POST /cancel/{id}", {"id": id_}, "OrderView")
        return answer

    async def refund(self, id_: str) -> OrderView:
        """on refund(id: String)"""
        answer: OrderView = await self._ask_async("POST /refund/{id}", {"id": id_}, "OrderView")
        return answer

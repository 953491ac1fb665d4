"""Calls the handlers of app.cell over HTTP."""

import builtins as _builtins
from typing import TypedDict

from ._somart.client import BaseAsyncClient, BaseClient, ServiceError

__all__ = [
    "AsyncClient",
    "AsyncPricingEngineClient",
    "Client",
    "NewTrade",
    "Position",
    "PricingEngineClient",
    "Quote",
    "ServiceError",
    "Trade",
    "TradeView",
]

_OBJECT_TYPES = ("Date", "DateTime", "UUID", "Bytes")
_FIELD_TYPES: dict[str, dict[str, str]] = {
    "NewTrade": {"id": "String", "symbol": "String", "quantity": "Int", "price": "Float"},
    "Trade": {
        "id": "String",
        "symbol": "String",
        "quantity": "Int",
        "price": "Float",
        "booked_ms": "Int",
    },
    "TradeView": {
        "id": "String",
        "symbol": "String",
        "quantity": "Int",
        "price": "Float",
        "booked_ms": "Int",
        "status": "String",
        "value": "Float",
        "profit": "Float",
    },
    "Quote": {"symbol": "String", "price": "Float"},
    "Position": {"symbol": "String", "delta": "Int", "exposure": "Float"},
}


class NewTrade(TypedDict):
    """cell type NewTrade"""

    id: str
    symbol: str
    quantity: int
    price: float


class Trade(TypedDict):
    """cell type Trade"""

    id: str
    symbol: str
    quantity: int
    price: float
    booked_ms: int


class TradeView(TypedDict):
    """cell type TradeView"""

    id: str
    symbol: str
    quantity: int
    price: float
    booked_ms: int
    status: str
    value: float
    profit: float


class Quote(TypedDict):
    """cell type Quote"""

    symbol: str
    price: float


class Position(TypedDict):
    """cell type Position"""

    symbol: str
    delta: int
    exposure: float


class Client(BaseClient):
    """A client for cell PricingEngine. The default URL is port 8080 on this host."""

    _object_types = _OBJECT_TYPES
    _field_types = _FIELD_TYPES

    def book_trade(self, data: NewTrade) -> TradeView:
        """on book_trade(data: NewTrade)"""
        result: TradeView = self._request(
            "POST /book_trade", {"data": data}, "TradeView", {"data": ("body", "data")}
        )
        return result

    def quote(self, latest: Quote) -> Quote:
        """on quote(latest: Quote)"""
        result: Quote = self._request(
            "POST /quote", {"latest": latest}, "Quote", {"latest": ("body", "latest")}
        )
        return result

    def confirm(self, id_: str) -> TradeView:
        """on confirm(id: String)"""
        result: TradeView = self._request("POST /confirm/{id}", {"id": id_}, "TradeView")
        return result

    def execute(self, id_: str) -> TradeView:
        """on execute(id: String)"""
        result: TradeView = self._request("POST /execute/{id}", {"id": id_}, "TradeView")
        return result

    def settle(self, id_: str) -> TradeView:
        """on settle(id: String)"""
        result: TradeView = self._request("POST /settle/{id}", {"id": id_}, "TradeView")
        return result

    def reject(self, id_: str) -> TradeView:
        """on reject(id: String)"""
        result: TradeView = self._request("POST /reject/{id}", {"id": id_}, "TradeView")
        return result

    def retry(self, id_: str) -> TradeView:
        """on retry(id: String)"""
        result: TradeView = self._request("POST /retry/{id}", {"id": id_}, "TradeView")
        return result

    def cancel(self, id_: str) -> TradeView:
        """on cancel(id: String)"""
        result: TradeView = self._request("POST /cancel/{id}", {"id": id_}, "TradeView")
        return result

    def trade(self, id_: str) -> TradeView:
        """on trade(id: String)"""
        result: TradeView = self._request("GET /trade/{id}", {"id": id_}, "TradeView")
        return result

    def blotter(self) -> list[TradeView]:
        """on blotter()"""
        result: list[TradeView] = self._request("GET /blotter", {}, "List<TradeView>")
        return result

    def risk(self) -> list[Position]:
        """on risk()"""
        result: list[Position] = self._request("GET /risk", {}, "List<Position>")
        return result

    def freeze(self) -> int:
        """on freeze()"""
        result: int = self._request("POST /freeze", {}, "Int")
        return result

    @_builtins.property
    def PricingEngine(self) -> Client:
        """The handlers of cell PricingEngine."""
        return self._as(Client)


class AsyncClient(BaseAsyncClient):
    """`Client` for asyncio and trio."""

    _object_types = _OBJECT_TYPES
    _field_types = _FIELD_TYPES

    async def book_trade(self, data: NewTrade) -> TradeView:
        """on book_trade(data: NewTrade)"""
        result: TradeView = await self._request_async(
            "POST /book_trade", {"data": data}, "TradeView", {"data": ("body", "data")}
        )
        return result

    async def quote(self, latest: Quote) -> Quote:
        """on quote(latest: Quote)"""
        result: Quote = await self._request_async(
            "POST /quote", {"latest": latest}, "Quote", {"latest": ("body", "latest")}
        )
        return result

    async def confirm(self, id_: str) -> TradeView:
        """on confirm(id: String)"""
        result: TradeView = await self._request_async(
            "POST /confirm/{id}", {"id": id_}, "TradeView"
        )
        return result

    async def execute(self, id_: str) -> TradeView:
        """on execute(id: String)"""
        result: TradeView = await self._request_async(
            "POST /execute/{id}", {"id": id_}, "TradeView"
        )
        return result

    async def settle(self, id_: str) -> TradeView:
        """on settle(id: String)"""
        result: TradeView = await self._request_async("POST /settle/{id}", {"id": id_}, "TradeView")
        return result

    async def reject(self, id_: str) -> TradeView:
        """on reject(id: String)"""
        result: TradeView = await self._request_async("POST /reject/{id}", {"id": id_}, "TradeView")
        return result

    async def retry(self, id_: str) -> TradeView:
        """on retry(id: String)"""
        result: TradeView = await self._request_async("POST /retry/{id}", {"id": id_}, "TradeView")
        return result

    async def cancel(self, id_: str) -> TradeView:
        """on cancel(id: String)"""
        result: TradeView = await self._request_async("POST /cancel/{id}", {"id": id_}, "TradeView")
        return result

    async def trade(self, id_: str) -> TradeView:
        """on trade(id: String)"""
        result: TradeView = await self._request_async("GET /trade/{id}", {"id": id_}, "TradeView")
        return result

    async def blotter(self) -> list[TradeView]:
        """on blotter()"""
        result: list[TradeView] = await self._request_async("GET /blotter", {}, "List<TradeView>")
        return result

    async def risk(self) -> list[Position]:
        """on risk()"""
        result: list[Position] = await self._request_async("GET /risk", {}, "List<Position>")
        return result

    async def freeze(self) -> int:
        """on freeze()"""
        result: int = await self._request_async("POST /freeze", {}, "Int")
        return result

    @_builtins.property
    def PricingEngine(self) -> AsyncClient:
        """The handlers of cell PricingEngine."""
        return self._as(AsyncClient)


PricingEngineClient = Client
AsyncPricingEngineClient = AsyncClient

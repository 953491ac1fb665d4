"""Calls the handlers of app.cell over HTTP."""

import builtins as _builtins
from typing import TypedDict

from ._somart.client import BaseAsyncClient, BaseClient, ServiceError

__all__ = [
    "AsyncChatClient",
    "AsyncClient",
    "ChatClient",
    "Client",
    "Draft",
    "Message",
    "MessageView",
    "Room",
    "ServiceError",
]

_OBJECT_TYPES = ("Date", "DateTime", "UUID", "Bytes")
_FIELD_TYPES: dict[str, dict[str, str]] = {
    "Draft": {"room": "String", "user": "String", "text": "String"},
    "Message": {
        "id": "String",
        "room": "String",
        "user": "String",
        "text": "String",
        "sent_ms": "Int",
    },
    "MessageView": {
        "id": "String",
        "room": "String",
        "user": "String",
        "text": "String",
        "sent_ms": "Int",
        "status": "String",
    },
    "Room": {"name": "String", "last": "String"},
}


class Draft(TypedDict):
    """cell type Draft"""

    room: str
    user: str
    text: str


class Message(TypedDict):
    """cell type Message"""

    id: str
    room: str
    user: str
    text: str
    sent_ms: int


class MessageView(TypedDict):
    """cell type MessageView"""

    id: str
    room: str
    user: str
    text: str
    sent_ms: int
    status: str


class Room(TypedDict):
    """cell type Room"""

    name: str
    last: str


class Client(BaseClient):
    """A client for cell Chat. The default URL is port 8080 on this host."""

    _object_types = _OBJECT_TYPES
    _field_types = _FIELD_TYPES

    def post(self, draft: Draft) -> MessageView:
        """on post(draft: Draft)"""
        result: MessageView = self._request(
            "POST /post", {"draft": draft}, "MessageView", {"draft": ("body", "draft")}
        )
        return result

    def deliver(self, id_: str) -> MessageView:
        """on deliver(id: String)"""
        result: MessageView = self._request("POST /deliver/{id}", {"id": id_}, "MessageView")
        return result

    def seen(self, id_: str) -> MessageView:
        """on seen(id: String)"""
        result: MessageView = self._request("POST /seen/{id}", {"id": id_}, "MessageView")
        return result

    def history(self, room: str) -> list[MessageView]:
        """on history(room: String)"""
        result: list[MessageView] = self._request(
            "GET /history/{room}", {"room": room}, "List<MessageView>"
        )
        return result

    def room_list(self) -> list[Room]:
        """on room_list()"""
        result: list[Room] = self._request("GET /room_list", {}, "List<Room>")
        return result

    def people(self) -> list[str]:
        """on people()"""
        result: list[str] = self._request("GET /people", {}, "List<String>")
        return result

    @_builtins.property
    def Chat(self) -> Client:
        """The handlers of cell Chat."""
        return self._as(Client)


class AsyncClient(BaseAsyncClient):
    """`Client` for asyncio and trio."""

    _object_types = _OBJECT_TYPES
    _field_types = _FIELD_TYPES

    async def post(self, draft: Draft) -> MessageView:
        """on post(draft: Draft)"""
        result: MessageView = await self._request_async(
            "POST /post", {"draft": draft}, "MessageView", {"draft": ("body", "draft")}
        )
        return result

    async def deliver(self, id_: str) -> MessageView:
        """on deliver(id: String)"""
        result: MessageView = await self._request_async(
            "POST /deliver/{id}", {"id": id_}, "MessageView"
        )
        return result

    async def seen(self, id_: str) -> MessageView:
        """on seen(id: String)"""
        result: MessageView = await self._request_async(
            "POST /seen/{id}", {"id": id_}, "MessageView"
        )
        return result

    async def history(self, room: str) -> list[MessageView]:
        """on history(room: String)"""
        result: list[MessageView] = await self._request_async(
            "GET /history/{room}", {"room": room}, "List<MessageView>"
        )
        return result

    async def room_list(self) -> list[Room]:
        """on room_list()"""
        result: list[Room] = await self._request_async("GET /room_list", {}, "List<Room>")
        return result

    async def people(self) -> list[str]:
        """on people()"""
        result: list[str] = await self._request_async("GET /people", {}, "List<String>")
        return result

    @_builtins.property
    def Chat(self) -> AsyncClient:
        """The handlers of cell Chat."""
        return self._as(AsyncClient)


ChatClient = Client
AsyncChatClient = AsyncClient

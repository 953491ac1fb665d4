"""Cell Chat of app.cell."""

from ._chat_base import _PLANS, _ChatBase
from ._somart import (
    Lambda,
    MachineDecl,
    Prop,
    SlotDecl,
    TransitionSpec,
    Value,
    every,
    handler,
    ops,
    preempt,
    read_ahead,
    std,
)
from .types import Draft, MessageView, Room


class Chat(_ChatBase):
    """cell Chat — app.cell"""

    @handler("post", "draft: Draft", http_route="POST /post", returns="MessageView")
    async def post(self, draft: Draft) -> MessageView:
        """on post(draft: Draft) — app.cell"""
        id_ = "".join([str(draft["room"]), "-", str(await self.next_id_async())])
        self.online.set(draft["user"], self.app.codecs.checked(std.now_ms(), "online", "Int"))
        await self.rooms.set(
            draft["room"],
            self.app.codecs.checked({"name": draft["room"], "last": id_}, "rooms", "Room"),
        )
        await self.messages.insert(
            id_,
            self.app.codecs.checked(
                std.merge({"id": id_}, std.with_entries(draft, "sent_ms", std.now_ms())),
                "messages",
                "Message",
            ),
        )
        self.emit("message", await self.view(id_))
        return await self.view(id_)

    @handler("deliver", "id: String", http_route="POST /deliver/{id}", returns="MessageView")
    async def deliver(self, id_: str) -> MessageView:
        """on deliver(id: String) — app.cell"""
        read_ahead.expect(self.soma_keys_deliver, id_)
        self.emit("receipt", await self.transition_async(id_, "delivered"))
        return await self.view(id_)

    @handler("seen", "id: String", http_route="POST /seen/{id}", returns="MessageView")
    async def seen(self, id_: str) -> MessageView:
        """on seen(id: String) — app.cell"""
        read_ahead.expect(self.soma_keys_seen, id_)
        self.emit("receipt", await self.transition_async(id_, "read"))
        return await self.view(id_)

    @handler(
        "history", "room: String", http_route="GET /history/{room}", returns="List<MessageView>"
    )
    async def history(self, room: str) -> list[MessageView]:
        """on history(room: String) — app.cell"""
        _messages: Value = std.sort_by_keys(
            await self.soma_query_history_messages(room).run_async(),
            std.Order({}),
            (Lambda("m", lambda m: m["sent_ms"]), "asc"),
        )

        async def _step(m: Value) -> Value:
            return await self.view(m["id"])

        return ops.typed(await std.map_async(_messages, Lambda("m", _step, batched=True)))

    @handler("room_list", http_route="GET /room_list", returns="List<Room>")
    async def room_list(self) -> list[Room]:
        """on room_list() — app.cell"""
        return ops.typed(await self.rooms.values())

    @handler("people", http_route="GET /people", returns="List<String>")
    def people(self) -> list[str]:
        """on people() — app.cell"""
        return ops.typed(self.online.keys())

    @handler("events", http_route="GET /events")
    def events(self) -> Value:
        """on events() — app.cell"""
        return std.sse("message", "receipt")

    @handler("view", "id: String", returns="MessageView")
    async def view(self, id_: str) -> MessageView:
        """on view(id: String) — app.cell"""
        read_ahead.expect(self.soma_keys_view, id_)
        found = await self.messages.get(id_)
        if found is None:
            raise ops.rejected(404, f"unknown message {id_}")
        return ops.typed(
            self.app.codecs.typed(
                std.with_entries(found, "status", await self.get_status_async(id_)),
                "MessageView",
                "result of 'view'",
            )
        )

    @every(60_000)
    async def _every_1(self) -> Value:
        """every — app.cell"""
        oldest: int = std.now_ms() - self.app.settings.read("CHAT_RETENTION")
        _last: Value = None
        for m in read_ahead.items(
            await self.soma_query_every_messages(oldest).run_async(), self.soma_keys_1_0
        ):
            if preempt.due:
                preempt.poll()
            if await self.get_status_async(m["id"]) != "expired":
                _last = await self.transition_async(m["id"], "expired")
            else:
                _last = None
        return _last

    messages = SlotDecl(
        "messages",
        "Map<String, Message>",
        (Prop("persistent"),),
        shared=True,
        **_PLANS.layout("Chat.messages"),
    )
    rooms = SlotDecl(
        "rooms",
        "Map<String, Room>",
        (Prop("persistent"),),
        shared=True,
        **_PLANS.layout("Chat.rooms"),
    )
    online = SlotDecl(
        "online",
        "Map<String, Int>",
        (Prop("ephemeral"), Prop("local")),
        **_PLANS.layout("Chat.online"),
    )
    message_lifecycle = MachineDecl(
        "message_lifecycle",
        "sent",
        (
            TransitionSpec("sent", "delivered"),
            TransitionSpec("delivered", "read"),
            TransitionSpec("*", "expired"),
        ),
        shared=True,
    )

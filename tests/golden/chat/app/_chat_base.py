"""The specifications, queries and helper methods of `chat.py`."""

# Helper methods call handlers, so their `self` is the subclass.
# mypy: disable-error-code="misc"

from ._somart import Cell, Lambda, ScaleSpec, Value, ops, preempt, read_ahead, std
lazy from .chat import Chat
lazy from .program import App

_PLANS: std.PlanFile = std.PlanFile(globals(), "_chat_plans.json")


class _ChatBase(Cell):
    """The specifications and helper methods of cell Chat."""

    soma_name = "Chat"
    soma_loops = ("history", "_every_1")
    soma_scale = ScaleSpec(
        replicas=5, shard="messages", consistency="eventual", tolerance=1, memory="256Mi"
    )
    soma_handler_facts = {
        "post": {"responses": ("404",), "memory_only": True},
        "deliver": {
            "responses": ("404", "409"),
            "memory_only": True,
            "affinity": {"#states": "id", "messages": "id"},
        },
        "seen": {
            "responses": ("404", "409"),
            "memory_only": True,
            "affinity": {"#states": "id", "messages": "id"},
        },
        "history": {
            "responses": ("404",),
            "memory_only": True,
            "affinity": {"messages": "room", "#states": ""},
            "read_plan": (_PLANS.read_plan("Chat.history"), {}),
            "grows": True,
            "straight_line": True,
            "changes": False,
        },
        "room_list": {
            "memory_only": True,
            "affinity": {"rooms": ""},
            "read_plan": (_PLANS.read_plan("Chat.room_list"), {}),
            "grows": True,
            "straight_line": True,
            "changes": False,
        },
        "people": {"changes": False},
        "events": {
            "returns": "Map",
            "inferred": True,
            "responses": ("200 text/event-stream",),
            "events": (
                ("message", "MessageView"),
                ("receipt", {"id": "String", "from": "String", "to": "String"}),
            ),
            "changes": False,
        },
        "view": {
            "responses": ("404",),
            "memory_only": True,
            "inner": True,
            "affinity": {"messages": "id", "#states": "id"},
            "changes": False,
        },
    }
    app: App

    def soma_query_history_messages(self: Chat, room: Value) -> Value:
        """messages.values
        |> filter(m => m.room == room && get_status(m.id) != "expired") — app.cell"""
        _messages: Value = std.slot_query(self.messages, "values")

        async def _step(m: Value) -> Value:
            return m["room"] == room and await self.get_status_async(m["id"]) != "expired"

        return _messages.filter(
            Lambda("m", _step, batched=True),
            condition=std.Junction("&&", (std.Comparison(".room:String", "==", room), None)),
        ).requiring(
            std.Junction("&&", (std.Comparison(".room:String", "has substring", room), None))
        )

    def soma_query_history_messages_straight(self: Chat, room: Value, soma_rows: Value) -> Value:
        """messages.values
        |> filter(m => m.room == room && get_status(m.id) != "expired") — app.cell"""
        return (
            std.slot_query(self.messages, "values")
            .filter(
                Lambda(
                    "m",
                    lambda m: m["room"] == room and soma_rows.status(self, m["id"]) != "expired",
                ),
                condition=std.Junction("&&", (std.Comparison(".room:String", "==", room), None)),
            )
            .requiring(
                std.Junction("&&", (std.Comparison(".room:String", "has substring", room), None))
            )
        )

    def soma_query_every_messages(self: Chat, oldest: Value) -> Value:
        """messages.values |> filter(m => m.sent_ms < oldest) — app.cell"""

        def _soma_query() -> Value:
            return std.slot_query(self.messages, "values").filter(
                Lambda("m", lambda m: m["sent_ms"] < oldest),
                condition=std.Comparison(".sent_ms:Int", "<", oldest),
            )

        return std.DirectQuery(
            self.messages.local,
            "values",
            _PLANS.shape("filter by sent_ms"),
            lambda: (oldest,),
            _soma_query,
        )

    def soma_straight_history(self: Chat, soma_rows: std.Snapshot, room: Value) -> Value:
        return [
            self.soma_straight_view(soma_rows, m["id"])
            for m in preempt.paced(
                std.sort_by_keys(
                    self.soma_query_history_messages_straight(room, soma_rows).run(),
                    std.Order({}),
                    (Lambda("m", lambda m: m["sent_ms"]), "asc"),
                )
            )
        ]

    def soma_straight_room_list(self: Chat, soma_rows: std.Snapshot) -> Value:
        return self.rooms.local.values()

    def soma_straight_view(self: Chat, soma_rows: std.Snapshot, id_: Value) -> Value:
        found = soma_rows[self.messages].get(id_)
        if found is None:
            raise ops.rejected(404, f"unknown message {id_}")
        return self.app.codecs.typed(
            std.with_entries(found, "status", soma_rows.status(self, id_)),
            "MessageView",
            "result of 'view'",
        )

    def soma_keys_deliver(
        self: Chat, soma_keys: read_ahead.KeyCollector, id_: Value = None
    ) -> None:
        soma_keys.state(self, id_, changes=True)
        soma_keys.call(self.soma_keys_view, id_)

    def soma_keys_seen(self: Chat, soma_keys: read_ahead.KeyCollector, id_: Value = None) -> None:
        soma_keys.state(self, id_, changes=True)
        soma_keys.call(self.soma_keys_view, id_)

    def soma_keys_view(self: Chat, soma_keys: read_ahead.KeyCollector, id_: Value = None) -> None:
        soma_keys.row(self.messages, id_)
        soma_keys.state(self, id_)

    def soma_keys_1_0(self: Chat, soma_keys: read_ahead.KeyCollector, m: Value) -> None:
        soma_keys.state(self, m["id"])
        soma_keys.state(self, m["id"], changes=True)

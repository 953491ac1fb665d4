"""The specifications, plans and helper methods of `chat.py`."""

# Helper methods call handlers, so their `self` is the subclass.
# mypy: disable-error-code="misc"

from __future__ import annotations

from typing import TYPE_CHECKING

from ._somart import Cell, ScaleSpec, Value, read_ahead

if TYPE_CHECKING:
    from .chat import Chat
    from .program import App


class _ChatBase(Cell):
    """The specifications and helper methods of cell Chat."""

    soma_name = "Chat"
    soma_loops = ("history", "_every_1")
    soma_scale = ScaleSpec(
        replicas=5, shard="messages", consistency="eventual", tolerance=1, memory="256Mi"
    )
    soma_slot_layouts = {
        "messages": {
            "any_key": True,
            "indexes": (".room:String", ".sent_ms:Int"),
            "plans": {
                '[[["filter"]],[[[".sent_ms:Int","<"]]]]': "[[[[[1,[],[0],[],true]],null,false,false,true],[null,[]]]]",
                '[[["filter"]],[[[".room:String","=="],["",""]]]]': "[[[[[0,[0]]],[]],[[[0,[0]]],null],[null,[]]]]",
            },
        },
        "rooms": {
            "any_key": True,
            "plans": {
                "[[],[[]]]": "[[[[[null,[],[],[],true]],[],false,false,true],[null,[],false,false,true]]]"
            },
        },
        "online": {
            "any_key": True,
            "plans": {
                "[[],[[]]]": "[[[[[null,[],[],[],true]],[],false,false,true],[null,[],false,false,true]]]"
            },
        },
    }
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
            "changes": False,
        },
        "room_list": {"memory_only": True, "affinity": {"rooms": ""}, "changes": False},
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
    if TYPE_CHECKING:
        app: App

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

    def soma_keys_1_8(self: Chat, soma_keys: read_ahead.KeyCollector, m: Value) -> None:
        soma_keys.state(self, m["id"])
        soma_keys.state(self, m["id"], changes=True)

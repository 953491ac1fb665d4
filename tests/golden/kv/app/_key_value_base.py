"""The specifications, plans and helper methods of `key_value.py`."""

from __future__ import annotations

from typing import TYPE_CHECKING

from ._somart import Cell

if TYPE_CHECKING:
    from .program import App


class _KeyValueBase(Cell):
    """The specifications and helper methods of cell KeyValue."""

    soma_name = "KeyValue"
    soma_slot_layouts = {
        "entries": {
            "plans": {
                "[[],[[]]]": "[[[[[null,[],[],[],true]],[],false,false,true],[null,[],false,false,true]]]"
            }
        },
    }
    soma_handler_facts = {
        "request": {"responses": ("404", "405", "409")},
        "entry_request": {"responses": ("404", "405", "409")},
        "read": {"responses": ("404",)},
        "write": {"returns": "Map", "inferred": True, "responses": ("409",)},
        "erase": {"returns": "Map", "inferred": True},
    }
    if TYPE_CHECKING:
        app: App

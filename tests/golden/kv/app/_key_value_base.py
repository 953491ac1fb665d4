"""The specifications, queries and helper methods of `key_value.py`."""

from __future__ import annotations

from typing import TYPE_CHECKING

from ._somart import Cell, std

if TYPE_CHECKING:
    from .program import App

_PLANS = std.PlanFile(globals(), "_key_value_plans.json")


class _KeyValueBase(Cell):
    """The specifications and helper methods of cell KeyValue."""

    soma_name = "KeyValue"
    soma_handler_facts = {
        "request": {
            "responses": ("404", "405", "409"),
            "bodies": {
                "404": (("response", {"error": "String"}),),
                "405": (("response", {"error": "String"}),),
                "409": (("response", {"error": "String", "entry": "Map"}),),
            },
        },
        "entry_request": {
            "responses": ("404", "405", "409"),
            "bodies": {
                "404": (("response", {"error": "String"}),),
                "405": (("response", {"error": "String"}),),
                "409": (("response", {"error": "String", "entry": "Map"}),),
            },
        },
        "read": {"responses": ("404",), "bodies": {"404": (("response", {"error": "String"}),)}},
        "write": {
            "returns": "Map",
            "inferred": True,
            "responses": ("409",),
            "bodies": {"409": (("response", {"error": "String", "entry": "Map"}),)},
        },
        "erase": {"returns": "Map", "inferred": True},
    }
    if TYPE_CHECKING:
        app: App

"""The specifications, queries and helper methods of `key_value.py`."""

# Helper methods call handlers, so their `self` is the subclass.
# mypy: disable-error-code="misc"

from ._somart import Cell, Value, read_ahead, std
lazy from .key_value import KeyValue
lazy from .program import App

_PLANS: std.PlanFile = std.PlanFile(globals(), "_key_value_plans.json")


class _KeyValueBase(Cell):
    """The specifications and helper methods of cell KeyValue."""

    soma_name = "KeyValue"
    soma_loops = ("request", "entry_request", "write")
    soma_shareable = True
    soma_migrations = ()
    soma_handler_facts = {
        "request": {
            "returns": "Map",
            "inferred": True,
            "responses": ("404", "405", "409"),
            "bodies": {
                "404": (("response", {"error": "String"}),),
                "405": (("response", {"error": "String"}),),
                "409": (("response", {"error": "String", "entry": "Map"}),),
            },
            "memory_only": True,
            "rolls_back_on_error": True,
        },
        "entry_request": {
            "returns": "Map",
            "inferred": True,
            "responses": ("404", "405", "409"),
            "bodies": {
                "404": (("response", {"error": "String"}),),
                "405": (("response", {"error": "String"}),),
                "409": (("response", {"error": "String", "entry": "Map"}),),
            },
            "memory_only": True,
            "rolls_back_on_error": True,
        },
        "read": {
            "returns": "Map",
            "inferred": True,
            "responses": ("404",),
            "bodies": {"404": (("response", {"error": "String"}),)},
            "memory_only": True,
            "rolls_back_on_error": True,
        },
        "write": {
            "returns": "Map",
            "shape": {"key": "String", "value": "Any", "version": "Any"},
            "inferred": True,
            "responses": ("409",),
            "bodies": {"409": (("response", {"error": "String", "entry": "Map"}),)},
            "memory_only": True,
            "rolls_back_on_error": True,
            "affinity": {"entries": "key"},
        },
        "erase": {
            "returns": "Map",
            "shape": {"key": "String", "deleted": "Bool"},
            "inferred": True,
            "memory_only": True,
            "affinity": {"entries": "key"},
        },
    }
    app: App

    def soma_keys_entry_request(
        self: KeyValue,
        soma_keys: read_ahead.KeyCollector,
        method: Value = None,
        key: Value = None,
        body: Value = None,
        query: Value = None,
    ) -> None:
        soma_keys.call(self.soma_keys_read, key)
        soma_keys.call(self.soma_keys_write, key, None, None)
        soma_keys.call(self.soma_keys_erase, key)

    def soma_keys_read(
        self: KeyValue, soma_keys: read_ahead.KeyCollector, key: Value = None
    ) -> None:
        soma_keys.row(self.entries, key)

    def soma_keys_write(
        self: KeyValue,
        soma_keys: read_ahead.KeyCollector,
        key: Value = None,
        value: Value = None,
        expected: Value = None,
    ) -> None:
        soma_keys.row(self.entries, key)

    def soma_keys_erase(
        self: KeyValue, soma_keys: read_ahead.KeyCollector, key: Value = None
    ) -> None:
        soma_keys.key(self.entries, key, deletes=True)

"""Cell KeyValue of app.cell."""

from __future__ import annotations

from ._key_value_base import _PLANS, _KeyValueBase
from ._somart import Prop, SlotDecl, Value, handler, ops, std


class KeyValue(_KeyValueBase):
    """cell KeyValue — app.cell"""

    @handler("request", "method: String", "path: String", "body: Map", "query: Map")
    def request(self, method: str, path: str, body: Value, query: dict[str, Value]) -> Value:
        """on request(method: String, path: String, body: Map, query: Map) — app.cell"""
        if isinstance(path, str) and path.startswith("/kv/"):
            key = path[4:]
            return self.entry_request(method, key, body, query)
        elif path == "/kv":
            return {"entries": self.entries.keys(), "count": self.entries.len()}
        elif path == "/":
            return {"name": "kv", "keys": self.entries.len()}
        else:
            return std.response(404, {"error": f"no such path: {ops.text(path)}"})

    @handler("entry_request", "method: String", "key: String", "body: Map", "query: Map")
    def entry_request(
        self, method: str, key: str, body: dict[str, Value], query: dict[str, Value]
    ) -> Value:
        """on entry_request(method: String, key: String, body: Map, query: Map) — app.cell"""
        if method == "GET":
            return self.read(key)
        elif method == "PUT" or method == "POST":
            return self.write(key, body, ops.entry(query, "version"))
        elif method == "DELETE":
            return self.erase(key)
        else:
            return std.response(405, {"error": "use GET, PUT or DELETE"})

    @handler("read", "key: String")
    def read(self, key: str) -> Value:
        """on read(key: String) — app.cell"""
        self.reads.set(key, ops.add(_read if (_read := self.reads.get(key)) is not None else 0, 1))
        return (
            _entry
            if (_entry := self.entries.get(key)) is not None
            else std.response(404, {"error": f"no entry {ops.text(key)}"})
        )

    @handler("write", "key: String", "value: Map", "expected: String")
    def write(self, key: str, value: dict[str, Value], expected: str) -> Value:
        """on write(key: String, value: Map, expected: String) — app.cell"""
        current = _entry if (_entry := self.entries.get(key)) is not None else {"version": 0}
        if expected is not None and ops.ne(std.to_int(expected), ops.entry(current, "version")):
            return std.response(
                409,
                {
                    "error": f"version is {ops.text(ops.entry(current, 'version'))}",
                    "entry": current,
                },
            )
        entry: dict[str, Value] = {
            "key": key,
            "value": value,
            "version": ops.add(ops.entry(current, "version"), 1),
        }
        self.entries.set(key, entry)
        return entry

    @handler("erase", "key: String")
    def erase(self, key: str) -> Value:
        """on erase(key: String) — app.cell"""
        return {"key": key, "deleted": self.entries.delete(key)}

    entries = SlotDecl(
        "entries",
        "Map<String, Map>",
        (Prop("persistent"), Prop("consistent")),
        **_PLANS.layout("KeyValue.entries"),
    )
    reads = SlotDecl("reads", "Map<String, Int>", (Prop("ephemeral"), Prop("local")))

"""Cell KeyValue of app.cell."""

from ._key_value_base import _PLANS, _KeyValueBase
from ._somart import Prop, SlotDecl, Value, handler, ops, read_ahead, std


class KeyValue(_KeyValueBase):
    """cell KeyValue — app.cell"""

    @handler("request", "method: String", "path: String", "body: Any", "query: Map")
    async def request(self, method: str, path: str, body: Value, query: dict[str, Value]) -> Value:
        """on request(method: String, path: String, body: Any, query: Map) — app.cell"""
        if isinstance(path, str) and path.startswith("/kv/"):
            key = path[4:]
            return await self.entry_request(method, key, body, query)
        elif path == "/kv":
            return {"entries": await self.entries.keys(), "count": await self.entries.len()}
        elif path == "/":
            return {"name": "kv", "keys": await self.entries.len()}
        else:
            return std.response(404, {"error": f"no such path: {path}"})

    @handler("entry_request", "method: String", "key: String", "body: Any", "query: Map")
    async def entry_request(
        self, method: str, key: str, body: Value, query: dict[str, Value]
    ) -> Value:
        """on entry_request(method: String, key: String, body: Any, query: Map) — app.cell"""
        read_ahead.expect(self.soma_keys_entry_request, method, key, body, query)
        if method == "GET":
            return await self.read(key)
        elif method == "PUT" or method == "POST":
            return await self.write(
                key,
                body,
                self.app.codecs.typed(
                    ops.entry(query, "version"), "String?", "parameter 'expected' of 'write'"
                ),
            )
        elif method == "DELETE":
            return await self.erase(key)
        else:
            return std.response(405, {"error": "use GET, PUT or DELETE"})

    @handler("read", "key: String")
    async def read(self, key: str) -> Value:
        """on read(key: String) — app.cell"""
        read_ahead.expect(self.soma_keys_read, key)
        self.reads.set(
            key,
            self.app.codecs.checked(
                (_read if (_read := self.reads.get(key)) is not None else 0) + 1, "reads", "Int"
            ),
        )
        return (
            _entry
            if (_entry := await self.entries.get(key)) is not None
            else std.response(404, {"error": f"no entry {key}"})
        )

    @handler("write", "key: String", "value: Any", "expected: String?")
    async def write(self, key: str, value: Value, expected: str | None = None) -> Value:
        """on write(key: String, value: Any, expected: String?) — app.cell"""
        current: Value = (
            _entry if (_entry := await self.entries.get(key)) is not None else {"version": 0}
        )
        if expected is not None and ops.ne(std.to_int(expected), ops.entry(current, "version")):
            return std.response(
                409,
                {
                    "error": f"version is {ops.text(ops.entry(current, 'version'))}",
                    "entry": current,
                },
            )
        entry: Value = {
            "key": key,
            "value": value,
            "version": ops.add(ops.entry(current, "version"), 1),
        }
        await self.entries.set(key, self.app.codecs.checked(entry, "entries", "Map"))
        return entry

    @handler("erase", "key: String")
    async def erase(self, key: str) -> Value:
        """on erase(key: String) — app.cell"""
        return {"key": key, "deleted": await self.entries.delete(key)}

    entries = SlotDecl(
        "entries",
        "Map<String, Map>",
        (Prop("persistent"), Prop("consistent")),
        shared=True,
        **_PLANS.layout("KeyValue.entries"),
    )
    reads = SlotDecl("reads", "Map<String, Int>", (Prop("ephemeral"), Prop("local")))

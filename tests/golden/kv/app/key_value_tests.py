"""Cell KeyValueTests of app.cell."""

from ._key_value_tests_base import _KeyValueTestsBase
from ._somart import Value, ops, test_block


class KeyValueTests(_KeyValueTestsBase):
    """cell KeyValueTests — app.cell"""

    @test_block("keys are stored with versions")
    def _test_1(self, _test: Value) -> Value:
        _test.compare(
            ops.entry(
                _test.call(self.app.KeyValue, "request", ["PUT", "/kv/a", "one", {}]), "version"
            ),
            "==",
            1,
        )
        _test.compare(
            ops.entry(_test.call(self.app.KeyValue, "request", ["GET", "/kv/a", "", {}]), "value"),
            "==",
            "one",
        )
        _test.compare(
            ops.entry(
                _test.call(self.app.KeyValue, "request", ["PUT", "/kv/a", "two", {"version": "0"}]),
                "_status",
            ),
            "==",
            409,
        )
        _test.compare(
            ops.entry(
                _test.call(self.app.KeyValue, "request", ["PUT", "/kv/a", "two", {"version": "1"}]),
                "version",
            ),
            "==",
            2,
        )
        _test.compare(
            ops.entry(_test.call(self.app.KeyValue, "request", ["GET", "/kv", "", {}]), "entries"),
            "==",
            ["a"],
        )
        _test.compare(
            ops.entry(
                _test.call(self.app.KeyValue, "request", ["DELETE", "/kv/a", "", {}]), "deleted"
            ),
            "==",
            True,
        )
        _test.compare(
            ops.entry(
                _test.call(self.app.KeyValue, "request", ["GET", "/kv/a", "", {}]), "_status"
            ),
            "==",
            404,
        )
        _test.compare(
            ops.entry(
                _test.call(self.app.KeyValue, "request", ["PATCH", "/kv/a", "", {}]), "_status"
            ),
            "==",
            405,
        )
        _test.compare(
            ops.entry(
                _test.call(self.app.KeyValue, "request", ["GET", "/elsewhere", "", {}]), "_status"
            ),
            "==",
            404,
        )
        return None

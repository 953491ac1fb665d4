"""Cell app.cell of app.cell."""

from ._somart import FAILURES, Value, ops, std, test_block
from ._tests_base import _TestsBase


class Tests(_TestsBase):
    """cell app.cell — app.cell"""

    @test_block("a message is delivered and read once")
    def _test_1(self, _test: Value) -> Value:
        id_ = ops.entry(
            _test.call(
                self.app.Chat,
                "post",
                [
                    {
                        "room": self.app.codecs.typed(
                            "tea",
                            'String [pattern("^[a-z0-9-]+$"), max_length(40)]',
                            "field 'room' of 'Draft'",
                        ),
                        "user": self.app.codecs.typed(
                            "ann",
                            "String [min_length(1), max_length(40)]",
                            "field 'user' of 'Draft'",
                        ),
                        "text": self.app.codecs.typed(
                            "hello", "String [max_length(2000)]", "field 'text' of 'Draft'"
                        ),
                    }
                ],
            ),
            "id",
        )
        _test.compare(
            ops.entry(_test.call(self.app.Chat, "deliver", [id_]), "status"), "==", "delivered"
        )
        _test.compare(ops.entry(_test.call(self.app.Chat, "seen", [id_]), "status"), "==", "read")
        try:
            _deliver_outcome = ops.succeeded(_test.call(self.app.Chat, "deliver", [id_]))
        except FAILURES as _error:
            _deliver_outcome = ops.failed(_error)
        _test.compare(_deliver_outcome.get("error"), "!=", None)
        try:
            _deliver_outcome_2 = ops.succeeded(_test.call(self.app.Chat, "deliver", ["unknown"]))
        except FAILURES as _error_2:
            _deliver_outcome_2 = ops.failed(_error_2)
        _test.compare(_deliver_outcome_2.get("error"), "!=", None)
        _test.compare(_test.call(self.app.Chat, "people", []), "==", ["ann"])
        return None

    @test_block("old messages leave the history")
    def _test_2(self, _test: Value) -> Value:
        self.app.settings.assign("CHAT_RETENTION", 90000)
        _test.call(
            self.app.Chat,
            "post",
            [
                {
                    "room": self.app.codecs.typed(
                        "tea",
                        'String [pattern("^[a-z0-9-]+$"), max_length(40)]',
                        "field 'room' of 'Draft'",
                    ),
                    "user": self.app.codecs.typed(
                        "ann", "String [min_length(1), max_length(40)]", "field 'user' of 'Draft'"
                    ),
                    "text": self.app.codecs.typed(
                        "hello", "String [max_length(2000)]", "field 'text' of 'Draft'"
                    ),
                }
            ],
        )
        _test.advance_clock(60000)
        _test.compare(std.len(_test.call(self.app.Chat, "history", ["tea"])), "==", 1)
        _test.advance_clock(60000)
        _test.compare(_test.call(self.app.Chat, "history", ["tea"]), "==", [])
        return None

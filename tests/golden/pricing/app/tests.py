"""Cell app.cell of app.cell."""

from ._somart import FAILURES, Value, ops, test_block
from ._tests_base import _TestsBase


class Tests(_TestsBase):
    """cell app.cell — app.cell"""

    @test_block("an open trade is marked to market")
    def _test_1(self, _test: Value) -> Value:
        _test.call(
            self.app.PricingEngine,
            "book_trade",
            [
                self.app.codecs.typed(
                    {"id": "T1", "symbol": "ACME", "quantity": 100, "price": 40.0},
                    "NewTrade",
                    "parameter 'data' of 'book_trade'",
                )
            ],
        )
        _test.call(
            self.app.PricingEngine,
            "quote",
            [
                {
                    "symbol": "ACME",
                    "price": self.app.codecs.typed(
                        42.5, "Float [ge(0), le(1000000000)]", "field 'price' of 'Quote'"
                    ),
                }
            ],
        )
        _test.compare(
            ops.entry(_test.call(self.app.PricingEngine, "trade", ["T1"]), "profit"), "==", 250.0
        )
        _test.advance_clock(30000)
        _test.compare(
            _test.call(self.app.PricingEngine, "risk", []),
            "==",
            [{"symbol": "ACME", "delta": 100, "exposure": 4250.0}],
        )
        _test.compare(_test.call(self.app.PricingEngine, "freeze", []), "==", 1)
        _test.advance_clock(30000)
        _test.compare(_test.call(self.app.PricingEngine, "risk", []), "==", [])
        return None

    @test_block("an executed trade is retried, but never cancelled")
    def _test_2(self, _test: Value) -> Value:
        _test.call(
            self.app.PricingEngine,
            "book_trade",
            [
                self.app.codecs.typed(
                    {"id": "T1", "symbol": "ACME", "quantity": 100, "price": 40.0},
                    "NewTrade",
                    "parameter 'data' of 'book_trade'",
                )
            ],
        )
        _test.call(self.app.PricingEngine, "confirm", ["T1"])
        _test.call(self.app.PricingEngine, "execute", ["T1"])
        _test.call(self.app.PricingEngine, "reject", ["T1"])
        try:
            _cancel_outcome = ops.succeeded(_test.call(self.app.PricingEngine, "cancel", ["T1"]))
        except FAILURES as _error:
            _cancel_outcome = ops.failed(_error)
        _test.compare(_cancel_outcome.get("error"), "!=", None)
        _test.call(self.app.PricingEngine, "retry", ["T1"])
        _test.compare(
            ops.entry(_test.call(self.app.PricingEngine, "settle", ["T1"]), "status"),
            "==",
            "settled",
        )
        return None

    @test_block("a rejected call changes nothing")
    def _test_3(self, _test: Value) -> Value:
        try:
            _confirm_outcome = ops.succeeded(_test.call(self.app.PricingEngine, "confirm", ["T1"]))
        except FAILURES as _error:
            _confirm_outcome = ops.failed(_error)
        _test.compare(_confirm_outcome.get("error"), "!=", None)
        _test.compare(
            ops.entry(
                _test.call(
                    self.app.PricingEngine,
                    "book_trade",
                    [
                        self.app.codecs.typed(
                            {"id": "T1", "symbol": "ACME", "quantity": 100, "price": 40.0},
                            "NewTrade",
                            "parameter 'data' of 'book_trade'",
                        )
                    ],
                ),
                "status",
            ),
            "==",
            "pending",
        )
        try:
            _book_trade_outcome = ops.succeeded(
                _test.call(
                    self.app.PricingEngine,
                    "book_trade",
                    [
                        self.app.codecs.typed(
                            {"id": "T1", "symbol": "ACME", "quantity": 100, "price": 40.0},
                            "NewTrade",
                            "parameter 'data' of 'book_trade'",
                        )
                    ],
                )
            )
        except FAILURES as _error_2:
            _book_trade_outcome = ops.failed(_error_2)
        _test.compare(_book_trade_outcome.get("error"), "!=", None)
        return None

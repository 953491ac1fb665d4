"""Cell app.cell of app.cell."""

from ._somart import FAILURES, Value, ops, std, test_block
from ._tests_base import _TestsBase


class Tests(_TestsBase):
    """cell app.cell — app.cell"""

    @test_block("a customer logs in with the right password")
    def _test_1(self, _test: Value) -> Value:
        _test.call(
            self.app.Orders,
            "register",
            [
                self.app.codecs.typed(
                    "ann",
                    'String [pattern("^\\\\w+$"), max_length(40)]',
                    "parameter 'name' of 'register'",
                ),
                self.app.codecs.typed(
                    "tea with milk", "String [min_length(8)]", "parameter 'password' of 'register'"
                ),
            ],
        )
        _test.compare(
            ops.entry(_test.call(self.app.Orders, "login", ["ann", "tea with milk"]), "name"),
            "==",
            "ann",
        )
        try:
            _login_outcome = ops.succeeded(
                _test.call(self.app.Orders, "login", ["ann", "coffee, black"])
            )
        except FAILURES as _error:
            _login_outcome = ops.failed(_error)
        _test.check(std.contains(_login_outcome.get("error"), "wrong name or password"))
        try:
            _login_outcome_2 = ops.succeeded(
                _test.call(self.app.Orders, "login", ["eve", "tea with milk"])
            )
        except FAILURES as _error_2:
            _login_outcome_2 = ops.failed(_error_2)
        _test.check(std.contains(_login_outcome_2.get("error"), "wrong name or password"))
        return None

    @test_block("customers have access only to their own orders")
    def _test_2(self, _test: Value) -> Value:
        _test.as_user("ann")
        id_ = ops.entry(
            _test.call(
                self.app.Orders,
                "buy",
                [
                    _test.test_request(),
                    "pen",
                    self.app.codecs.typed(250, "Int [gt(0)]", "parameter 'cents' of 'buy'"),
                ],
            ),
            "id",
        )
        _test.compare(std.len(_test.call(self.app.Orders, "mine", [_test.test_request()])), "==", 1)
        _test.as_user("eve")
        _test.compare(_test.call(self.app.Orders, "mine", [_test.test_request()]), "==", [])
        try:
            _cancel_outcome = ops.succeeded(
                _test.call(self.app.Orders, "cancel", [_test.test_request(), id_])
            )
        except FAILURES as _error:
            _cancel_outcome = ops.failed(_error)
        _test.check(std.contains(_cancel_outcome.get("error"), "no order"))
        return None

    @test_block("a refund needs a payment and a role")
    def _test_3(self, _test: Value) -> Value:
        _test.as_user("ann")
        event: Value = {
            "id": "e1",
            "type": "payment.succeeded",
            "order": ops.entry(
                _test.call(
                    self.app.Orders,
                    "buy",
                    [
                        _test.test_request(),
                        "pen",
                        self.app.codecs.typed(250, "Int [gt(0)]", "parameter 'cents' of 'buy'"),
                    ],
                ),
                "id",
            ),
        }
        _test.call(self.app.Orders, "paid", [event])
        _test.call(self.app.Orders, "paid", [event])
        try:
            _refund_outcome = ops.succeeded(
                _test.call(self.app.Orders, "refund", [ops.entry(event, "order")])
            )
        except FAILURES as _error:
            _refund_outcome = ops.failed(_error)
        _test.compare(_refund_outcome.get("error"), "!=", None)
        _test.as_user("bob", ["refunds"])
        _test.compare(
            ops.entry(_test.call(self.app.Orders, "refund", [ops.entry(event, "order")]), "status"),
            "==",
            "refunded",
        )
        return None

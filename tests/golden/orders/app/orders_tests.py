"""Cell OrdersTests of app.cell."""

from __future__ import annotations

from typing import TYPE_CHECKING

from ._somart import FAILURES, Cell, Value, ops, std, test_assert

if TYPE_CHECKING:
    from .program import App


class OrdersTests(Cell):
    """cell OrdersTests — app.cell:84"""

    soma_name = "OrdersTests"
    soma_kind = "test"
    if TYPE_CHECKING:
        app: App

    @test_assert('... == "ann"', op="==")
    async def _assert_1(self) -> tuple[Value, Value]:
        return (await self.app.Orders.register("ann", "tea with milk"))["name"], "ann"

    @test_assert("...")
    async def _assert_2(self) -> Value:
        _mark = self.savepoint()
        try:
            _outcome = ops.succeeded(await self.app.Orders.register("ann", "tea with milk"))
        except FAILURES as _error:
            self.rollback(_mark)
            _outcome = ops.failed(_error)
        return std.contains(_outcome.get("error"), "there is a customer ann")

    @test_assert('... == "ann"', op="==")
    async def _assert_3(self) -> tuple[Value, Value]:
        return (await self.app.Orders.login("ann", "tea with milk"))["name"], "ann"

    @test_assert("...")
    async def _assert_4(self) -> Value:
        _mark = self.savepoint()
        try:
            _outcome = ops.succeeded(await self.app.Orders.login("ann", "coffee, black"))
        except FAILURES as _error:
            self.rollback(_mark)
            _outcome = ops.failed(_error)
        return std.contains(_outcome.get("error"), "wrong name or password")

    @test_assert("...")
    async def _assert_5(self) -> Value:
        _mark = self.savepoint()
        try:
            _outcome = ops.succeeded(await self.app.Orders.login("eve", "tea with milk"))
        except FAILURES as _error:
            self.rollback(_mark)
            _outcome = ops.failed(_error)
        return std.contains(_outcome.get("error"), "wrong name or password")

    @test_assert('... == "open"', op="==")
    def _assert_6(self) -> tuple[Value, Value]:
        return self.app.Orders.buy("pen", 250, {"user": "ann"}).get("status"), "open"

    @test_assert("...")
    def _assert_7(self) -> Value:
        _mark = self.savepoint()
        try:
            _outcome = ops.succeeded(self.app.Orders.refund("o1"))
        except FAILURES as _error:
            self.rollback(_mark)
            _outcome = ops.failed(_error)
        return std.contains(_outcome.get("error"), "open → refunded")

    @test_assert('... == "e1"', op="==")
    def _assert_8(self) -> tuple[Value, Value]:
        return (
            self.app.Orders.paid({"id": "e1", "type": "payment.succeeded", "order": "o1"})[
                "received"
            ],
            "e1",
        )

    @test_assert('... == "e1"', op="==")
    def _assert_9(self) -> tuple[Value, Value]:
        return (
            self.app.Orders.paid({"id": "e1", "type": "payment.succeeded", "order": "o1"})[
                "received"
            ],
            "e1",
        )

    @test_assert("...")
    def _assert_10(self) -> Value:
        _mark = self.savepoint()
        try:
            _outcome = ops.succeeded(self.app.Orders.cancel("o1", {"user": "eve"}))
        except FAILURES as _error:
            self.rollback(_mark)
            _outcome = ops.failed(_error)
        return std.contains(_outcome.get("error"), "no order o1 of yours")

    @test_assert('len(mine(map("user", "ann"))) == 1', op="==")
    def _assert_11(self) -> tuple[Value, Value]:
        return len(self.app.Orders.mine({"user": "ann"})), 1

    @test_assert('mine(map("user", "eve")) == list()', op="==")
    def _assert_12(self) -> tuple[Value, Value]:
        return self.app.Orders.mine({"user": "eve"}), []

    @test_assert('... == "refunded"', op="==")
    def _assert_13(self) -> tuple[Value, Value]:
        return self.app.Orders.refund("o1").get("status"), "refunded"

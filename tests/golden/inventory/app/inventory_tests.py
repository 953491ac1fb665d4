"""Cell InventoryTests of app.cell."""

from ._inventory_tests_base import _InventoryTestsBase
from ._somart import FAILURES, Value, ops, test_assert
from ._somart.core.executor import enforced_rules


class InventoryTests(_InventoryTestsBase):
    """cell InventoryTests — app.cell"""

    @test_assert("... == 10", op="==")
    async def _assert_1(self) -> tuple[Value, Value]:
        return ops.entry(await self.app.Inventory.receive("tea", 10), "stock"), 10

    @test_assert('... == "reserved"', op="==")
    async def _assert_2(self) -> tuple[Value, Value]:
        return ops.entry(await self.app.Inventory.reserve("O1", "tea", 4), "status"), "reserved"

    @test_assert("... == 6", op="==")
    async def _assert_3(self) -> tuple[Value, Value]:
        return ops.entry(await self.app.Inventory.stock_of("tea"), "stock"), 6

    @test_assert("... != ?", op="!=")
    async def _assert_4(self) -> tuple[Value, Value]:
        _mark = self.savepoint()
        try:
            _reserve_outcome = ops.succeeded(
                enforced_rules.checked(await self.app.Inventory.reserve("O2", "tea", 7))
            )
        except FAILURES as _error:
            self.rollback(_mark)
            _reserve_outcome = ops.failed(_error)
        return _reserve_outcome.get("error"), None

    @test_assert('get_status("O2") == "new"', op="==")
    async def _assert_5(self) -> tuple[Value, Value]:
        return await self.app.Inventory.get_status_async("O2"), "new"

    @test_assert("... == 404", op="==")
    async def _assert_6(self) -> tuple[Value, Value]:
        return ops.entry(await self.app.Inventory.order_of("O2"), "_status"), 404

    @test_assert("... == 6", op="==")
    async def _assert_7(self) -> tuple[Value, Value]:
        return ops.entry(await self.app.Inventory.stock_of("tea"), "stock"), 6

    @test_assert('... == "shipped"', op="==")
    async def _assert_8(self) -> tuple[Value, Value]:
        return ops.entry(await self.app.Inventory.ship("O1"), "status"), "shipped"

    @test_assert("... != ?", op="!=")
    async def _assert_9(self) -> tuple[Value, Value]:
        _mark = self.savepoint()
        try:
            _release_outcome = ops.succeeded(
                enforced_rules.checked(await self.app.Inventory.release("O1"))
            )
        except FAILURES as _error:
            self.rollback(_mark)
            _release_outcome = ops.failed(_error)
        return _release_outcome.get("error"), None

    @test_assert('... == "reserved"', op="==")
    async def _assert_10(self) -> tuple[Value, Value]:
        return ops.entry(await self.app.Inventory.reserve("O3", "tea", 6), "status"), "reserved"

    @test_assert('... == "released"', op="==")
    async def _assert_11(self) -> tuple[Value, Value]:
        return ops.entry(await self.app.Inventory.release("O3"), "status"), "released"

    @test_assert('report() == list(map("item", "tea", "stock", 6))', op="==")
    async def _assert_12(self) -> tuple[Value, Value]:
        return await self.app.Inventory.report(), [{"item": "tea", "stock": 6}]

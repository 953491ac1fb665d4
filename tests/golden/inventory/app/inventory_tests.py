"""Cell InventoryTests of app.cell."""

from ._inventory_tests_base import _InventoryTestsBase
from ._somart import FAILURES, Value, ops, test_block


class InventoryTests(_InventoryTestsBase):
    """cell InventoryTests — app.cell"""

    @test_block("stock is reserved")
    def _test_1(self, _test: Value) -> Value:
        _test.compare(
            ops.entry(_test.call(self.app.Inventory, "receive", ["tea", 10]), "stock"), "==", 10
        )
        _test.compare(
            ops.entry(_test.call(self.app.Inventory, "reserve", ["O1", "tea", 4]), "status"),
            "==",
            "reserved",
        )
        _test.compare(
            ops.entry(_test.call(self.app.Inventory, "stock_of", ["tea"]), "stock"), "==", 6
        )
        try:
            _reserve_outcome = ops.succeeded(
                _test.call(self.app.Inventory, "reserve", ["O2", "tea", 7])
            )
        except FAILURES as _error:
            _reserve_outcome = ops.failed(_error)
        _test.compare(_reserve_outcome.get("error"), "!=", None)
        _test.compare(_test.remote(self.app.Inventory).get_status_async("O2"), "==", "new")
        _test.compare(
            ops.entry(_test.call(self.app.Inventory, "order_of", ["O2"]), "_status"), "==", 404
        )
        _test.compare(
            ops.entry(_test.call(self.app.Inventory, "stock_of", ["tea"]), "stock"), "==", 6
        )
        _test.compare(
            ops.entry(_test.call(self.app.Inventory, "ship", ["O1"]), "status"), "==", "shipped"
        )
        try:
            _release_outcome = ops.succeeded(_test.call(self.app.Inventory, "release", ["O1"]))
        except FAILURES as _error_2:
            _release_outcome = ops.failed(_error_2)
        _test.compare(_release_outcome.get("error"), "!=", None)
        _test.compare(
            ops.entry(_test.call(self.app.Inventory, "reserve", ["O3", "tea", 6]), "status"),
            "==",
            "reserved",
        )
        _test.compare(
            ops.entry(_test.call(self.app.Inventory, "release", ["O3"]), "status"), "==", "released"
        )
        _test.compare(
            _test.call(self.app.Inventory, "report", []), "==", [{"item": "tea", "stock": 6}]
        )
        return None

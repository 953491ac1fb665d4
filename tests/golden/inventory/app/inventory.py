"""Cell Inventory of app.cell."""

from __future__ import annotations

from ._inventory_base import _PLANS, _InventoryBase
from ._somart import (
    MachineDecl,
    Prop,
    SlotDecl,
    TransitionSpec,
    Value,
    handler,
    invariant,
    ops,
    require_failed,
    std,
)


class Inventory(_InventoryBase):
    """cell Inventory — app.cell"""

    @handler("receive", "item: String", "quantity: Int", returns="Map")
    def receive(self, item: str, quantity: int) -> Value:
        """on receive(item: String, quantity: Int) — app.cell"""
        if not ops.gt(quantity, 0):
            raise require_failed("receive at least one: constraint violated")
        self.stock.set(
            item, ops.add(_stock if (_stock := self.stock.get(item)) is not None else 0, quantity)
        )
        return self.stock_of(item)

    @handler("reserve", "order: String", "item: String", "quantity: Int", returns="Map")
    def reserve(self, order: str, item: str, quantity: int) -> Value:
        """on reserve(order: String, item: String, quantity: Int) — app.cell"""
        if not ops.gt(quantity, 0):
            raise require_failed("reserve at least one: constraint violated")
        self.transition(order, "reserved")
        self.orders.set(order, {"order": order, "item": item, "quantity": quantity})
        self.stock.set(
            item, ops.sub(_stock if (_stock := self.stock.get(item)) is not None else 0, quantity)
        )
        return self.order_of(order)

    @handler("ship", "order: String", returns="Map")
    def ship(self, order: str) -> Value:
        """on ship(order: String) — app.cell"""
        self.transition(order, "shipped")
        return self.order_of(order)

    @handler("release", "order: String", returns="Map")
    def release(self, order: str) -> Value:
        """on release(order: String) — app.cell"""
        self.transition(order, "released")
        reserved = self.orders.get(order)
        self.stock.set(
            ops.entry(reserved, "item"),
            ops.add(
                (
                    _stock
                    if (_stock := self.stock.get(ops.entry(reserved, "item"))) is not None
                    else 0
                ),
                ops.entry(reserved, "quantity"),
            ),
        )
        return self.order_of(order)

    @handler("order_of", "order: String")
    def order_of(self, order: str) -> Value:
        """on order_of(order: String) — app.cell"""
        found = self.orders.get(order)
        if found is None:
            return std.response(404, {"error": f"unknown order {ops.text(order)}"})
        return std.with_(found, "status", self.get_status(order))

    @handler("stock_of", "item: String", returns="Map")
    def stock_of(self, item: str) -> Value:
        """on stock_of(item: String) — app.cell"""
        return {
            "item": item,
            "stock": _stock if (_stock := self.stock.get(item)) is not None else 0,
        }

    @handler("report")
    def report(self) -> Value:
        """on report() — app.cell"""
        return self.soma_query_report_stock().run()

    stock = SlotDecl(
        "stock",
        "Map<String, Int>",
        (Prop("persistent"), Prop("consistent")),
        **_PLANS.layout("Inventory.stock"),
    )
    orders = SlotDecl("orders", "Map<String, Map>", (Prop("persistent"), Prop("consistent")))
    order = MachineDecl(
        "order",
        "new",
        (
            TransitionSpec("new", "reserved"),
            TransitionSpec("reserved", "shipped"),
            TransitionSpec("reserved", "released"),
        ),
    )

    @invariant("stock", source="(stock.get(_key) ?? 0) >= 0")
    def _invariant_1(self, _slot_len: int, _slot_name: str, _key: str) -> Value:
        return ops.ge(_stock if (_stock := self.stock.get(_key)) is not None else 0, 0)

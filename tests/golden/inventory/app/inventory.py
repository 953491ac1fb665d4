"""Cell Inventory of app.cell."""

from ._inventory_base import _PLANS, _InventoryBase
from ._somart import (
    FAILURES,
    MachineDecl,
    Prop,
    SlotDecl,
    TransitionSpec,
    Value,
    handler,
    invariant,
    ops,
    read_ahead,
    require_failed,
    std,
)


class Inventory(_InventoryBase):
    """cell Inventory — app.cell"""

    @handler("receive", "item: String", "quantity: Int", returns="Map")
    async def receive(self, item: str, quantity: int) -> dict[str, Value]:
        """on receive(item: String, quantity: Int) — app.cell"""
        read_ahead.expect(self.soma_keys_receive, item, quantity)
        if quantity <= 0:
            raise require_failed("receive at least one: constraint violated")
        await self.stock.set(
            item,
            self.app.codecs.checked(
                (_stock if (_stock := await self.stock.get(item)) is not None else 0) + quantity,
                "stock",
                "Int",
            ),
        )
        return await self.stock_of(item)

    @handler("reserve", "order: String", "item: String", "quantity: Int", returns="Map")
    async def reserve(self, order: str, item: str, quantity: int) -> dict[str, Value]:
        """on reserve(order: String, item: String, quantity: Int) — app.cell"""
        read_ahead.expect(self.soma_keys_reserve, order, item, quantity)
        if quantity <= 0:
            raise require_failed("reserve at least one: constraint violated")
        await self.transition_async(order, "reserved")
        await self.orders.set(
            order,
            self.app.codecs.checked(
                {"order": order, "item": item, "quantity": quantity}, "orders", "Map"
            ),
        )
        await self.stock.set(
            item,
            self.app.codecs.checked(
                (_stock if (_stock := await self.stock.get(item)) is not None else 0) - quantity,
                "stock",
                "Int",
            ),
        )
        return ops.typed(await self.order_of(order))

    @handler("ship", "order: String", returns="Map")
    async def ship(self, order: str) -> dict[str, Value]:
        """on ship(order: String) — app.cell"""
        read_ahead.expect(self.soma_keys_ship, order)
        await self.transition_async(order, "shipped")
        return ops.typed(await self.order_of(order))

    @handler("release", "order: String", returns="Map")
    async def release(self, order: str) -> dict[str, Value]:
        """on release(order: String) — app.cell"""
        read_ahead.expect(self.soma_keys_release, order)
        await self.transition_async(order, "released")
        reserved: Value = _order if (_order := await self.orders.get(order)) is not None else {}
        await self.stock.set(
            ops.entry(reserved, "item"),
            self.app.codecs.checked(
                ops.add(
                    (
                        _stock
                        if (_stock := await self.stock.get(ops.entry(reserved, "item"))) is not None
                        else 0
                    ),
                    ops.entry(reserved, "quantity"),
                ),
                "stock",
                "Int",
            ),
        )
        return ops.typed(await self.order_of(order))

    @handler("order_of", "order: String")
    async def order_of(self, order: str) -> Value:
        """on order_of(order: String) — app.cell"""
        read_ahead.expect(self.soma_keys_order_of, order)
        found = await self.orders.get(order)
        if found is None:
            return std.response(404, {"error": f"unknown order {order}"})
        return std.with_entries(found, "status", await self.get_status_async(order))

    @handler("stock_of", "item: String", returns="Map")
    async def stock_of(self, item: str) -> dict[str, Value]:
        """on stock_of(item: String) — app.cell"""
        return ops.typed(
            {
                "item": item,
                "stock": _stock if (_stock := await self.stock.get(item)) is not None else 0,
            }
        )

    @handler("report")
    async def report(self) -> Value:
        """on report() — app.cell"""
        return await self.soma_query_report_stock().run_async()

    stock = SlotDecl(
        "stock",
        "Map<String, Int>",
        (Prop("persistent"), Prop("consistent")),
        shared=True,
        **_PLANS.layout("Inventory.stock"),
    )
    orders = SlotDecl(
        "orders", "Map<String, Map>", (Prop("persistent"), Prop("consistent")), shared=True
    )
    order = MachineDecl(
        "order",
        "new",
        (
            TransitionSpec("new", "reserved"),
            TransitionSpec("reserved", "shipped"),
            TransitionSpec("reserved", "released"),
        ),
        shared=True,
    )

    @invariant("stock", source="(stock.get(_key) ?? 0) >= 0")
    async def _invariant_1(self, _slot_len: int, _slot_name: str, _key: str) -> Value:
        try:
            return (_stock if (_stock := await self.stock.get(_key)) is not None else 0) >= 0
        except FAILURES as soma_error:
            return ops.violated(soma_error)

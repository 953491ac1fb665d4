"""The specifications, queries and helper methods of `inventory.py`."""

# Helper methods call handlers, so their `self` is the subclass.
# mypy: disable-error-code="misc"

from ._somart import Cell, Lambda, RulePart, RuleRead, RuleSpec, Value, ops, read_ahead, std
lazy from .inventory import Inventory
lazy from .program import App

_PLANS: std.PlanFile = std.PlanFile(globals(), "_inventory_plans.json")


class _InventoryBase(Cell):
    """The specifications and helper methods of cell Inventory."""

    soma_name = "Inventory"
    soma_loops = ("report",)
    soma_shareable = True
    soma_migrations = ()
    soma_rules = (
        RuleSpec(
            "invariant",
            "(stock.get(_key) ?? 0) >= 0",
            "f93ee5482ed8",
            (
                RulePart(
                    "_invariant_1",
                    reads=(RuleRead("Inventory.stock", uses=()), RuleRead("Inventory.stock")),
                    slot="Inventory.stock",
                ),
            ),
            slots=("Inventory.stock",),
        ),
        RuleSpec(
            "rule",
            "an order that was reserved has a positive quantity",
            "c197006c7590",
            (
                RulePart(
                    "_rule_1",
                    reads=(
                        RuleRead("Inventory.#machine.order"),
                        RuleRead("Inventory.orders", uses=("quantity",)),
                    ),
                    measure="_rule_2",
                ),
            ),
            enforced=False,
        ),
    )
    soma_handler_facts = {
        "receive": {"responses": ("409",), "memory_only": True, "affinity": {"stock": "item"}},
        "reserve": {
            "responses": ("404", "409"),
            "bodies": {"404": (("response", {"error": "String"}),)},
            "memory_only": True,
            "rolls_back_on_error": True,
            "affinity": {"#states": "order", "orders": "order", "stock": "item"},
        },
        "ship": {
            "responses": ("404", "409"),
            "bodies": {"404": (("response", {"error": "String"}),)},
            "memory_only": True,
            "rolls_back_on_error": True,
            "affinity": {"#states": "order", "orders": "order"},
        },
        "release": {
            "responses": ("404", "409"),
            "bodies": {"404": (("response", {"error": "String"}),)},
            "memory_only": True,
            "rolls_back_on_error": True,
            "affinity": {"#states": "order", "orders": "order", "stock": ""},
        },
        "order_of": {
            "returns": "Map",
            "inferred": True,
            "responses": ("404",),
            "bodies": {"404": (("response", {"error": "String"}),)},
            "memory_only": True,
            "unserved": True,
            "affinity": {"orders": "order", "#states": "order"},
            "read_plan": (_PLANS.read_plan("Inventory.order_of"), {}),
            "straight_line": True,
            "changes": False,
        },
        "stock_of": {
            "memory_only": True,
            "affinity": {"stock": "item"},
            "read_plan": (_PLANS.read_plan("Inventory.stock_of"), {}),
            "straight_line": True,
            "changes": False,
        },
        "report": {
            "returns": "List<Map>",
            "inferred": True,
            "memory_only": True,
            "unserved": True,
            "affinity": {"stock": ""},
            "read_plan": (_PLANS.read_plan("Inventory.report"), {}),
            "grows": True,
            "straight_line": True,
            "changes": False,
        },
    }
    app: App

    def soma_query_report_stock(self: Inventory) -> Value:
        """stock.keys |> map(item => stock_of(item)) — app.cell"""
        _stock_keys: Value = std.slot_query(self.stock, "keys")

        async def _step(item: Value) -> Value:
            return await self.stock_of(item)

        return _stock_keys.map(Lambda("item", _step, batched=True))

    def soma_query_report_stock_straight(self: Inventory, soma_rows: Value) -> Value:
        """stock.keys |> map(item => stock_of(item)) — app.cell"""
        return std.slot_query(self.stock, "keys").map(
            Lambda("item", lambda item: self.soma_straight_stock_of(soma_rows, item))
        )

    async def _rule_1(self: Inventory, _id: str) -> Value:
        _holds = await self.get_status_async(_id) == "new"
        if not _holds:
            _quantity: Value
            _order: Value = await self.orders.get(_id)
            if _order is None:
                _quantity = None
            else:
                _quantity = ops.entry(_order, "quantity")
            _holds = ops.gt(_quantity if _quantity is not None else 0, 0)
        return _holds

    async def _rule_2(self: Inventory, _id: str, _soma_probe: Value) -> Value:
        _get_status = await self.get_status_async(_id)
        _holds_2 = bool(_soma_probe.may_fail(0, _get_status, "==", "new", _get_status == "new"))
        if not _holds_2:
            _quantity_2: Value
            _order_2: Value = await self.orders.get(_id)
            if _order_2 is None:
                _quantity_2 = None
            else:
                _quantity_2 = ops.entry(_order_2, "quantity")
            _quantity_3: Value = _quantity_2 if _quantity_2 is not None else 0
            _holds_2 = bool(
                _soma_probe.requires_instead(1, _quantity_3, ">", 0, ops.gt(_quantity_3, 0))
            )
        return _holds_2

    def soma_straight_order_of(self: Inventory, soma_rows: std.Snapshot, order: Value) -> Value:
        found = soma_rows[self.orders].get(order)
        if found is None:
            return std.response(404, {"error": f"unknown order {order}"})
        return std.with_entries(found, "status", soma_rows.status(self, order))

    def soma_straight_stock_of(self: Inventory, soma_rows: std.Snapshot, item: Value) -> Value:
        return {
            "item": item,
            "stock": _stock if (_stock := soma_rows[self.stock].get(item)) is not None else 0,
        }

    def soma_straight_report(self: Inventory, soma_rows: std.Snapshot) -> Value:
        return self.soma_query_report_stock_straight(soma_rows).run()

    def soma_keys_receive(
        self: Inventory,
        soma_keys: read_ahead.KeyCollector,
        item: Value = None,
        quantity: Value = None,
    ) -> None:
        soma_keys.row(self.stock, item)
        soma_keys.call(self.soma_keys_stock_of, item)

    def soma_keys_reserve(
        self: Inventory,
        soma_keys: read_ahead.KeyCollector,
        order: Value = None,
        item: Value = None,
        quantity: Value = None,
    ) -> None:
        soma_keys.state(self, order, changes=True)
        soma_keys.row(self.stock, item)
        soma_keys.call(self.soma_keys_order_of, order)

    def soma_keys_ship(
        self: Inventory, soma_keys: read_ahead.KeyCollector, order: Value = None
    ) -> None:
        soma_keys.state(self, order, changes=True)
        soma_keys.call(self.soma_keys_order_of, order)

    def soma_keys_release(
        self: Inventory, soma_keys: read_ahead.KeyCollector, order: Value = None
    ) -> None:
        soma_keys.state(self, order, changes=True)
        soma_keys.row(self.orders, order)
        soma_keys.call(self.soma_keys_order_of, order)

    def soma_keys_order_of(
        self: Inventory, soma_keys: read_ahead.KeyCollector, order: Value = None
    ) -> None:
        soma_keys.row(self.orders, order)
        soma_keys.state(self, order)

    def soma_keys_stock_of(
        self: Inventory, soma_keys: read_ahead.KeyCollector, item: Value = None
    ) -> None:
        soma_keys.row(self.stock, item)

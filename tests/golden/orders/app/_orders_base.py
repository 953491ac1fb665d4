"""The specifications, queries and helper methods of `orders.py`."""

# Helper methods call handlers, so their `self` is the subclass.
# mypy: disable-error-code="misc"

from ._somart import (
    Cell,
    Lambda,
    RulePart,
    RuleRead,
    RuleSpec,
    Value,
    ops,
    preempt,
    read_ahead,
    std,
)
lazy from .orders import Orders
lazy from .program import App

_PLANS: std.PlanFile = std.PlanFile(globals(), "_orders_plans.json")


class _OrdersBase(Cell):
    """The specifications and helper methods of cell Orders."""

    soma_name = "Orders"
    soma_loops = ("appoint", "mine")
    soma_shareable = True
    soma_migrations = ()
    soma_rules = (
        RuleSpec(
            "rule",
            "only an order with a price is paid or refunded",
            "ba6087573e0f",
            (
                RulePart(
                    "_rule_1",
                    reads=(
                        RuleRead("Orders.#machine.order"),
                        RuleRead("Orders.orders", uses=("cents",)),
                    ),
                    measure="_rule_2",
                ),
            ),
            enforced=False,
        ),
    )
    soma_handler_facts = {
        "register": {"responses": ("409",), "affinity": {"customers": "name"}},
        "login": {"responses": ("401",), "affinity": {"customers": "name"}},
        "roles_of": {
            "memory_only": True,
            "inner": True,
            "affinity": {"customers": "caller.user"},
            "read_plan": (_PLANS.read_plan("Orders.roles_of"), {}),
            "straight_line": True,
            "proved_result": True,
            "changes": False,
        },
        "logout": {},
        "appoint": {"responses": ("404",), "memory_only": True, "affinity": {"customers": "name"}},
        "buy": {
            "responses": ("404",),
            "requests": ("req",),
            "memory_only": True,
            "affinity": {"orders": "", "#states": ""},
        },
        "mine": {
            "responses": ("404",),
            "requests": ("req",),
            "memory_only": True,
            "affinity": {"orders": "req.user", "#states": ""},
            "read_plan": (_PLANS.read_plan("Orders.mine"), {}),
            "grows": True,
            "straight_line": True,
            "changes": False,
        },
        "cancel": {
            "responses": ("404", "409"),
            "requests": ("req",),
            "memory_only": True,
            "affinity": {"orders": "id", "#states": "id"},
        },
        "paid": {
            "returns": "Map",
            "shape": {"received": "Any"},
            "inferred": True,
            "responses": ("404", "409"),
            "memory_only": True,
            "affinity": {"#states": "event.order", "orders": "event.order"},
        },
        "refund": {
            "responses": ("404", "409"),
            "memory_only": True,
            "affinity": {"#states": "id", "orders": "id"},
        },
        "changes": {
            "returns": "Map",
            "inferred": True,
            "responses": ("200 text/event-stream",),
            "events": (("order_changed", "List"),),
            "changes": False,
        },
        "advance": {
            "responses": ("404", "409"),
            "memory_only": True,
            "inner": True,
            "affinity": {"#states": "id", "orders": "id"},
        },
        "view": {
            "responses": ("404",),
            "memory_only": True,
            "inner": True,
            "affinity": {"orders": "id", "#states": "id"},
            "changes": False,
        },
    }
    app: App

    def soma_query_mine_orders(self: Orders, req: Value) -> Value:
        """orders.values |> filter(o => o.customer == req.user) — app.cell"""

        def _soma_query() -> Value:
            return std.slot_query(self.orders, "values").filter(
                Lambda("o", lambda o: o["customer"] == req["user"]),
                condition=std.Comparison(".customer:String", "==", lambda: req["user"]),
            )

        return std.DirectQuery(
            self.orders.local,
            "values",
            _PLANS.shape("filter by customer"),
            lambda: (req["user"],),
            _soma_query,
        )

    async def _rule_1(self: Orders, _id: str) -> Value:
        _holds = await self.get_status_async(_id) == "open"
        if not _holds:
            _cents: Value
            _order: Value = await self.orders.get(_id)
            if _order is None:
                _cents = None
            else:
                _cents = _order["cents"]
            _holds = (_cents if _cents is not None else 0) > 0
        return _holds

    async def _rule_2(self: Orders, _id: str, _soma_probe: Value) -> Value:
        _get_status = await self.get_status_async(_id)
        _holds_2 = bool(_soma_probe.may_fail(0, _get_status, "==", "open", _get_status == "open"))
        if not _holds_2:
            _cents_2: Value
            _order_2: Value = await self.orders.get(_id)
            if _order_2 is None:
                _cents_2 = None
            else:
                _cents_2 = _order_2["cents"]
            _cents_3 = _cents_2 if _cents_2 is not None else 0
            _holds_2 = bool(_soma_probe.requires_instead(1, _cents_3, ">", 0, _cents_3 > 0))
        return _holds_2

    def soma_straight_roles_of(self: Orders, soma_rows: std.Snapshot, caller: Value) -> Value:
        _roles: Value
        _customer: Value = soma_rows[self.customers].get(caller["user"])
        if _customer is None:
            _roles = None
        else:
            _roles = _customer["roles"]
        return _roles if _roles is not None else []

    def soma_straight_mine(self: Orders, soma_rows: std.Snapshot, req: Value) -> Value:
        return [
            self.soma_straight_view(soma_rows, o["id"])
            for o in preempt.paced(self.soma_query_mine_orders(req).run())
        ]

    def soma_straight_view(self: Orders, soma_rows: std.Snapshot, id_: Value) -> Value:
        found = soma_rows[self.orders].get(id_)
        if found is None:
            raise ops.rejected(404, f"no order {id_}")
        return std.with_entries(found, "status", soma_rows.status(self, id_))

    def soma_keys_register(
        self: Orders, soma_keys: read_ahead.KeyCollector, name: Value = None, password: Value = None
    ) -> None:
        soma_keys.key(self.customers, name)

    def soma_keys_login(
        self: Orders, soma_keys: read_ahead.KeyCollector, name: Value = None, password: Value = None
    ) -> None:
        soma_keys.row(self.customers, name)

    def soma_keys_roles_of(
        self: Orders, soma_keys: read_ahead.KeyCollector, caller: Value = None
    ) -> None:
        soma_keys.row(self.customers, caller["user"])

    def soma_keys_appoint(
        self: Orders, soma_keys: read_ahead.KeyCollector, name: Value = None, role: Value = None
    ) -> None:
        soma_keys.row(self.customers, name)

    def soma_keys_cancel(
        self: Orders, soma_keys: read_ahead.KeyCollector, req: Value = None, id_: Value = None
    ) -> None:
        soma_keys.row(self.orders, id_)
        soma_keys.call(self.soma_keys_advance, id_, None)

    def soma_keys_paid(
        self: Orders, soma_keys: read_ahead.KeyCollector, event: Value = None
    ) -> None:
        soma_keys.state(self, ops.entry(event, "order"))
        soma_keys.call(
            self.soma_keys_advance,
            self.app.codecs.typed(
                ops.entry(event, "order"), "String", "parameter 'id' of 'advance'"
            ),
            None,
        )

    def soma_keys_refund(
        self: Orders, soma_keys: read_ahead.KeyCollector, id_: Value = None
    ) -> None:
        soma_keys.call(self.soma_keys_advance, id_, None)

    def soma_keys_advance(
        self: Orders, soma_keys: read_ahead.KeyCollector, id_: Value = None, status: Value = None
    ) -> None:
        soma_keys.state(self, id_, changes=True)
        soma_keys.call(self.soma_keys_view, id_)

    def soma_keys_view(self: Orders, soma_keys: read_ahead.KeyCollector, id_: Value = None) -> None:
        soma_keys.row(self.orders, id_)
        soma_keys.state(self, id_)

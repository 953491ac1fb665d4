"""The specifications, queries and helper methods of `pricing_engine.py`."""

# Helper methods call handlers, so their `self` is the subclass.
# mypy: disable-error-code="misc"

from ._somart import Cell, Lambda, ScaleSpec, Value, ops, read_ahead, std
lazy from .pricing_engine import PricingEngine
lazy from .program import App

_PLANS: std.PlanFile = std.PlanFile(globals(), "_pricing_engine_plans.json")


class _PricingEngineBase(Cell):
    """The specifications and helper methods of cell PricingEngine."""

    soma_name = "PricingEngine"
    soma_loops = ("blotter", "revalue", "freeze", "_every_1")
    soma_scale = ScaleSpec(replicas=50, consistency="strong", tolerance=2, cpu=4, memory="8Gi")
    soma_migrations = ()
    soma_handler_facts = {
        "book_trade": {"responses": ("404", "409"), "memory_only": True},
        "quote": {},
        "confirm": {"responses": ("404", "409"), "memory_only": True},
        "execute": {"responses": ("404", "409"), "memory_only": True},
        "settle": {"responses": ("404", "409"), "memory_only": True},
        "reject": {"responses": ("404", "409"), "memory_only": True},
        "retry": {"responses": ("404", "409"), "memory_only": True},
        "cancel": {"responses": ("404", "409"), "memory_only": True},
        "trade": {
            "responses": ("404",),
            "memory_only": True,
            "read_plan": (_PLANS.read_plan("PricingEngine.trade"), {}),
            "straight_line": True,
            "changes": False,
        },
        "blotter": {
            "responses": ("404",),
            "memory_only": True,
            "read_plan": (_PLANS.read_plan("PricingEngine.blotter"), {}),
            "grows": True,
            "straight_line": True,
            "changes": False,
        },
        "risk": {
            "memory_only": True,
            "affinity": {"greeks": ""},
            "read_plan": (_PLANS.read_plan("PricingEngine.risk"), {}),
            "grows": True,
            "straight_line": True,
            "changes": False,
        },
        "revalue": {"responses": ("404",), "memory_only": True, "inner": True},
        "freeze": {"responses": ("404", "409"), "memory_only": True},
    }
    app: App

    def soma_query_blotter_trades(self: PricingEngine) -> Value:
        """trades.keys |> map(trade) — app.cell"""
        _trades_keys: Value = std.slot_query(self.trades, "keys")

        async def _step(argument_1: Value) -> Value:
            return await self.trade(argument_1)

        return _trades_keys.map(Lambda("argument 1", _step, batched=True))

    def soma_query_revalue_trades(self: PricingEngine, _blotter: Value) -> Value:
        """blotter() |> filter(t => t.status == "pending" || t.status == "confirmed") — app.cell"""
        return std.as_query(_blotter).filter(
            Lambda("t", lambda t: t["status"] == "pending" or t["status"] == "confirmed")
        )

    def soma_query_blotter_trades_2(self: PricingEngine) -> Value:
        """trades.keys |> map(trade) — app.cell"""
        _trades_keys: Value = std.slot_query(self.trades, "keys")

        async def _step(argument_1: Value) -> Value:
            return await self.trade(argument_1)

        return _trades_keys.map(Lambda("argument 1", _step, batched=True))

    def soma_query_blotter_trades_straight(self: PricingEngine, soma_rows: Value) -> Value:
        """trades.keys |> map(trade) — app.cell"""
        return std.slot_query(self.trades, "keys").map(
            Lambda("argument 1", lambda argument_1: self.soma_straight_trade(soma_rows, argument_1))
        )

    async def _query_1_blotter(self: PricingEngine) -> Value:
        return self.soma_query_blotter_trades_2()

    def soma_straight_trade(self: PricingEngine, soma_rows: std.Snapshot, id_: Value) -> Value:
        found = soma_rows[self.trades].get(id_)
        if found is None:
            raise ops.rejected(404, f"unknown trade {id_}")
        mark: float = (
            _price_cache
            if (_price_cache := self.price_cache.get(found["symbol"])) is not None
            else found["price"]
        )
        profit: float = ops.mul(found["quantity"], mark - found["price"])
        return self.app.codecs.returned(
            std.with_entries(
                found,
                "status",
                soma_rows.status(self, id_),
                "value",
                ops.mul(found["quantity"], mark),
                "profit",
                profit,
            ),
            "TradeView",
            "trade",
        )

    def soma_straight_blotter(self: PricingEngine, soma_rows: std.Snapshot) -> Value:
        return self.soma_query_blotter_trades_straight(soma_rows).run()

    def soma_straight_risk(self: PricingEngine, soma_rows: std.Snapshot) -> Value:
        return self.greeks.local.values()

    def soma_keys_book_trade(
        self: PricingEngine, soma_keys: read_ahead.KeyCollector, data: Value = None
    ) -> None:
        soma_keys.key(self.trades, data["id"])
        soma_keys.call(self.soma_keys_trade, data["id"])

    def soma_keys_confirm(
        self: PricingEngine, soma_keys: read_ahead.KeyCollector, id_: Value = None
    ) -> None:
        soma_keys.state(self, id_, changes=True)
        soma_keys.call(self.soma_keys_trade, id_)

    def soma_keys_execute(
        self: PricingEngine, soma_keys: read_ahead.KeyCollector, id_: Value = None
    ) -> None:
        soma_keys.state(self, id_, changes=True)
        soma_keys.call(self.soma_keys_trade, id_)

    def soma_keys_settle(
        self: PricingEngine, soma_keys: read_ahead.KeyCollector, id_: Value = None
    ) -> None:
        soma_keys.state(self, id_, changes=True)
        soma_keys.call(self.soma_keys_trade, id_)

    def soma_keys_reject(
        self: PricingEngine, soma_keys: read_ahead.KeyCollector, id_: Value = None
    ) -> None:
        soma_keys.state(self, id_, changes=True)
        soma_keys.call(self.soma_keys_trade, id_)

    def soma_keys_retry(
        self: PricingEngine, soma_keys: read_ahead.KeyCollector, id_: Value = None
    ) -> None:
        soma_keys.state(self, id_, changes=True)
        soma_keys.call(self.soma_keys_trade, id_)

    def soma_keys_cancel(
        self: PricingEngine, soma_keys: read_ahead.KeyCollector, id_: Value = None
    ) -> None:
        soma_keys.state(self, id_, changes=True)
        soma_keys.call(self.soma_keys_trade, id_)

    def soma_keys_trade(
        self: PricingEngine, soma_keys: read_ahead.KeyCollector, id_: Value = None
    ) -> None:
        soma_keys.row(self.trades, id_)
        soma_keys.state(self, id_)

    def soma_keys_1_revalue(
        self: PricingEngine, soma_keys: read_ahead.KeyCollector, symbol: Value
    ) -> None:
        soma_keys.key(self.greeks, symbol, deletes=True)

    def soma_keys_2_revalue(
        self: PricingEngine, soma_keys: read_ahead.KeyCollector, t: Value
    ) -> None:
        soma_keys.row(self.greeks, t["symbol"])

    def soma_keys_1_freeze(
        self: PricingEngine, soma_keys: read_ahead.KeyCollector, id_: Value
    ) -> None:
        soma_keys.state(self, id_)
        soma_keys.state(self, id_, changes=True)

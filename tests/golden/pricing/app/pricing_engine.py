"""Cell PricingEngine of app.cell."""

from ._pricing_engine_base import _PLANS, _PricingEngineBase
from ._somart import (
    MachineDecl,
    Prop,
    SlotDecl,
    TransitionSpec,
    Value,
    every,
    handler,
    ops,
    preempt,
    read_ahead,
    std,
)
from .types import NewTrade, Position, Quote, TradeView


class PricingEngine(_PricingEngineBase):
    """cell PricingEngine — app.cell"""

    @handler("book_trade", "data: NewTrade", http_route="POST /book_trade", returns="TradeView")
    async def book_trade(self, data: NewTrade) -> TradeView:
        """on book_trade(data: NewTrade) — app.cell"""
        read_ahead.expect(self.soma_keys_book_trade, data)
        if await self.trades.has(data["id"]):
            raise ops.rejected(409, "".join(["trade ", str(data["id"]), " is already booked"]))
        await self.trades.set_checked(data["id"], std.with_entries(data, "booked_ms", std.now_ms()))
        return await self.trade(data["id"])

    @handler("quote", "latest: Quote", http_route="POST /quote", returns="Quote")
    def quote(self, latest: Quote) -> Quote:
        """on quote(latest: Quote) — app.cell"""
        self.price_cache.set(
            latest["symbol"], self.app.codecs.checked(latest["price"], "price_cache", "Float")
        )
        return latest

    @handler("confirm", "id: String", http_route="POST /confirm/{id}", returns="TradeView")
    async def confirm(self, id_: str) -> TradeView:
        """on confirm(id: String) — app.cell"""
        read_ahead.expect(self.soma_keys_confirm, id_)
        await self.transition_async(id_, "confirmed")
        return await self.trade(id_)

    @handler("execute", "id: String", http_route="POST /execute/{id}", returns="TradeView")
    async def execute(self, id_: str) -> TradeView:
        """on execute(id: String) — app.cell"""
        read_ahead.expect(self.soma_keys_execute, id_)
        await self.transition_async(id_, "executed")
        return await self.trade(id_)

    @handler("settle", "id: String", http_route="POST /settle/{id}", returns="TradeView")
    async def settle(self, id_: str) -> TradeView:
        """on settle(id: String) — app.cell"""
        read_ahead.expect(self.soma_keys_settle, id_)
        await self.transition_async(id_, "settled")
        return await self.trade(id_)

    @handler("reject", "id: String", http_route="POST /reject/{id}", returns="TradeView")
    async def reject(self, id_: str) -> TradeView:
        """on reject(id: String) — app.cell"""
        read_ahead.expect(self.soma_keys_reject, id_)
        await self.transition_async(id_, "failed")
        return await self.trade(id_)

    @handler("retry", "id: String", http_route="POST /retry/{id}", returns="TradeView")
    async def retry(self, id_: str) -> TradeView:
        """on retry(id: String) — app.cell"""
        read_ahead.expect(self.soma_keys_retry, id_)
        await self.transition_async(id_, "retrying")
        return await self.trade(id_)

    @handler("cancel", "id: String", http_route="POST /cancel/{id}", returns="TradeView")
    async def cancel(self, id_: str) -> TradeView:
        """on cancel(id: String) — app.cell"""
        read_ahead.expect(self.soma_keys_cancel, id_)
        await self.transition_async(id_, "cancelled")
        return await self.trade(id_)

    @handler("trade", "id: String", http_route="GET /trade/{id}", returns="TradeView")
    async def trade(self, id_: str) -> TradeView:
        """on trade(id: String) — app.cell"""
        read_ahead.expect(self.soma_keys_trade, id_)
        found = await self.trades.get(id_)
        if found is None:
            raise ops.rejected(404, f"unknown trade {id_}")
        mark: float = (
            _price_cache
            if (_price_cache := self.price_cache.get(found["symbol"])) is not None
            else found["price"]
        )
        profit: float = ops.mul(found["quantity"], mark - found["price"])
        return ops.typed(
            self.app.codecs.returned(
                std.with_entries(
                    found,
                    "status",
                    await self.get_status_async(id_),
                    "value",
                    ops.mul(found["quantity"], mark),
                    "profit",
                    profit,
                ),
                "TradeView",
                "trade",
            )
        )

    @handler("blotter", http_route="GET /blotter", returns="List<TradeView>")
    async def blotter(self) -> list[TradeView]:
        """on blotter() — app.cell"""
        return ops.typed(await self.soma_query_blotter_trades().run_async())

    @handler("risk", http_route="GET /risk", returns="List<Position>")
    async def risk(self) -> list[Position]:
        """on risk() — app.cell"""
        return ops.typed(await self.greeks.values())

    @handler("revalue")
    async def revalue(self) -> Value:
        """on revalue() — app.cell"""
        for symbol in read_ahead.items(await self.greeks.keys(), self.soma_keys_1_revalue):
            if preempt.due:
                preempt.poll()
            await self.greeks.delete(symbol)
        for t in read_ahead.items(
            await self.soma_query_revalue_trades(await self._query_1_blotter()).run_async(),
            self.soma_keys_2_revalue,
        ):
            if preempt.due:
                preempt.poll()
            _delta: Value
            _greek: Value = await self.greeks.get(t["symbol"])
            if _greek is None:
                _delta = None
            else:
                _delta = _greek["delta"]
            delta: int = (_delta if _delta is not None else 0) + t["quantity"]
            _exposure: Value
            _greek_2: Value = await self.greeks.get(t["symbol"])
            if _greek_2 is None:
                _exposure = None
            else:
                _exposure = _greek_2["exposure"]
            exposure: float = (_exposure if _exposure is not None else 0.0) + t["value"]
            await self.greeks.set(
                t["symbol"],
                self.app.codecs.checked(
                    {"symbol": t["symbol"], "delta": delta, "exposure": exposure},
                    "greeks",
                    "Position",
                ),
            )
        return None

    @handler("freeze", http_route="POST /freeze", returns="Int")
    async def freeze(self) -> int:
        """on freeze() — app.cell"""
        frozen: int = 0
        for id_ in read_ahead.items(
            [t["id"] for t in preempt.paced(await self.blotter())], self.soma_keys_1_freeze
        ):
            if preempt.due:
                preempt.poll()
            status: str = await self.get_status_async(id_)
            if status != "settled" and status != "cancelled" and status != "eod_frozen":
                await self.transition_async(id_, "eod_frozen")
                frozen += 1
        return frozen

    @every(30_000)
    async def _every_1(self) -> Value:
        """every — app.cell"""
        return await self.revalue()

    trades = SlotDecl(
        "trades",
        "Map<String, Trade>",
        (Prop("persistent"),),
        shared=True,
        **_PLANS.layout("PricingEngine.trades"),
    )
    greeks = SlotDecl(
        "greeks",
        "Map<String, Position>",
        (Prop("persistent"),),
        shared=True,
        **_PLANS.layout("PricingEngine.greeks"),
    )
    price_cache = SlotDecl("price_cache", "Map<String, Float>", (Prop("ephemeral"), Prop("local")))
    trade_lifecycle = MachineDecl(
        "trade_lifecycle",
        "pending",
        (
            TransitionSpec("pending", "confirmed"),
            TransitionSpec("confirmed", "executed"),
            TransitionSpec("executed", "settled"),
            TransitionSpec("pending", "cancelled"),
            TransitionSpec("confirmed", "cancelled"),
            TransitionSpec("executed", "failed"),
            TransitionSpec("failed", "retrying"),
            TransitionSpec("retrying", "settled"),
            TransitionSpec("retrying", "failed"),
            TransitionSpec("*", "eod_frozen"),
        ),
        shared=True,
    )

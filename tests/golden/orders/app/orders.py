"""Cell Orders of app.cell."""

from ._orders_base import _PLANS, _OrdersBase
from ._somart import (
    Lambda,
    MachineDecl,
    Prop,
    SlotDecl,
    TransitionSpec,
    Value,
    handler,
    ops,
    read_ahead,
    std,
)
from .types import Caller, OrderView, Profile


class Orders(_OrdersBase):
    """cell Orders — app.cell"""

    @handler(
        "register",
        'name: String [pattern("^\\\\w+$"), max_length(40)]',
        "password: String [min_length(8)]",
        http_route="POST /register",
        returns="Profile",
    )
    async def register(self, name: str, password: str) -> Profile:
        """on register(name: String [pattern("^\\\\w+$"), max_length(40)], password: String [min_length(8)]) — app.cell"""
        hash_: str = await std.hash_password(password)
        if await self.customers.has(name):
            raise ops.rejected(409, f"customer {name} already exists")
        await self.customers.set(
            name, self.app.codecs.checked({"hash": hash_, "roles": []}, "customers", "Customer")
        )
        return ops.typed({"name": name, "roles": []})

    @handler(
        "login", "name: String", "password: String", http_route="POST /login", returns="Profile"
    )
    async def login(self, name: str, password: str) -> Profile:
        """on login(name: String, password: String) — app.cell"""
        known = await self.customers.get(name)
        _hash: Value
        if known is None:
            _hash = None
        else:
            _hash = known["hash"]
        if not await std.check_password(password, _hash):
            raise ops.rejected(401, "wrong name or password")
        std.sign_in(name)
        _roles: Value
        if known is None:
            _roles = None
        else:
            _roles = known["roles"]
        return ops.typed({"name": name, "roles": _roles if _roles is not None else []})

    @handler("roles_of", "caller: Caller", returns="List<String>")
    async def roles_of(self, caller: Caller) -> list[str]:
        """on roles_of(caller: Caller) — app.cell"""
        _roles: Value
        _customer: Value = await self.customers.get(caller["user"])
        if _customer is None:
            _roles = None
        else:
            _roles = _customer["roles"]
        return ops.typed(_roles if _roles is not None else [])

    @handler("logout", http_route="POST /logout")
    def logout(self) -> Value:
        """on logout() — app.cell"""
        std.sign_out()
        return None

    @handler(
        "appoint",
        "name: String",
        "role: String",
        http_route="POST /appoint/{name}/{role}",
        returns="Profile",
        roles=("admin",),
    )
    async def appoint(self, name: str, role: str) -> Profile:
        """on appoint(name: String, role: String) — app.cell"""
        known = await self.customers.get(name)
        if known is None:
            raise ops.rejected(404, f"no customer {name}")
        roles: list[Value] = std.distinct(std.push(known["roles"], role))
        await self.customers.set(
            name,
            self.app.codecs.checked(
                std.with_entries(known, "roles", roles), "customers", "Customer"
            ),
        )
        return ops.typed({"name": name, "roles": roles})

    @handler(
        "buy",
        "req: Request",
        "item: String",
        "cents: Int [gt(0)]",
        http_route="POST /buy",
        returns="OrderView",
        user=True,
    )
    async def buy(self, req: Value, item: str, cents: int) -> OrderView:
        """on buy(req: Request, item: String, cents: Int [gt(0)]) — app.cell"""
        id_ = f"o{await self.next_id_async()}"
        await self.orders.insert(
            id_,
            self.app.codecs.checked(
                {"id": id_, "item": item, "cents": cents, "customer": req["user"]},
                "orders",
                "Order",
            ),
        )
        return await self.view(id_)

    @handler("mine", "req: Request", http_route="GET /mine", returns="List<OrderView>", user=True)
    async def mine(self, req: Value) -> list[OrderView]:
        """on mine(req: Request) — app.cell"""
        _orders: Value = await self.soma_query_mine_orders(req).run_async()

        async def _step(o: Value) -> Value:
            return await self.view(o["id"])

        return ops.typed(await std.map_async(_orders, Lambda("o", _step, batched=True)))

    @handler(
        "cancel",
        "req: Request",
        "id: String",
        http_route="POST /cancel/{id}",
        returns="OrderView",
        user=True,
    )
    async def cancel(self, req: Value, id_: str) -> OrderView:
        """on cancel(req: Request, id: String) — app.cell"""
        read_ahead.expect(self.soma_keys_cancel, req, id_)
        _customer: Value
        _order: Value = await self.orders.get(id_)
        if _order is None:
            _customer = None
        else:
            _customer = _order["customer"]
        if ops.ne(_customer, req["user"]):
            raise ops.rejected(404, f"no order {id_}")
        return await self.advance(id_, "cancelled")

    @handler("paid", "event: Map", http_route="POST /paid", signed=("payments",))
    async def paid(self, event: dict[str, Value]) -> Value:
        """on paid(event: Map) — app.cell"""
        read_ahead.expect(self.soma_keys_paid, event)
        if (
            ops.eq(ops.entry(event, "type"), "payment.succeeded")
            and await self.get_status_async(ops.entry(event, "order")) == "open"
        ):
            await self.advance(
                self.app.codecs.typed(
                    ops.entry(event, "order"), "String", "parameter 'id' of 'advance'"
                ),
                "paid",
            )
        return {"received": ops.entry(event, "id")}

    @handler(
        "refund",
        "id: String",
        http_route="POST /refund/{id}",
        returns="OrderView",
        roles=("refunds",),
    )
    async def refund(self, id_: str) -> OrderView:
        """on refund(id: String) — app.cell"""
        return await self.advance(id_, "refunded")

    @handler("changes", http_route="GET /changes", roles=("refunds",))
    def changes(self) -> Value:
        """on changes() — app.cell"""
        return std.sse("order_changed")

    @handler("advance", "id: String", "status: String", returns="OrderView")
    async def advance(self, id_: str, status: str) -> OrderView:
        """on advance(id: String, status: String) — app.cell"""
        read_ahead.expect(self.soma_keys_advance, id_, status)
        await self.transition_async(id_, status)
        self.emit("order_changed", id_, status)
        return await self.view(id_)

    @handler("view", "id: String", returns="OrderView")
    async def view(self, id_: str) -> OrderView:
        """on view(id: String) — app.cell"""
        read_ahead.expect(self.soma_keys_view, id_)
        found = await self.orders.get(id_)
        if found is None:
            raise ops.rejected(404, f"no order {id_}")
        return ops.typed(std.with_entries(found, "status", await self.get_status_async(id_)))

    customers = SlotDecl("customers", "Map<String, Customer>", (Prop("persistent"),), shared=True)
    orders = SlotDecl(
        "orders",
        "Map<String, Order>",
        (Prop("persistent"),),
        shared=True,
        **_PLANS.layout("Orders.orders"),
    )
    order = MachineDecl(
        "order",
        "open",
        (
            TransitionSpec("open", "paid"),
            TransitionSpec("paid", "refunded"),
            TransitionSpec("open", "cancelled"),
        ),
        shared=True,
    )

"""Hand-written cells for the tests of transactions."""

import trio
import trio.testing

from somart import Cell, ProgramSpec, Prop, SlotDecl, Value, handler
from somart.core.errors import require_failed

PERSISTENT = (Prop("persistent"),)


class Bank(Cell):
    """Accounts with handlers of both colours."""

    soma_name = "Bank"
    money = SlotDecl("money", "Map<String, Int>", PERSISTENT)
    cache = SlotDecl("cache", "Map<String, Int>", (Prop("ephemeral"),))

    @handler("put", "who", "v")
    def put(self, who: Value, v: Value) -> Value:
        self.money.set(who, v)
        self.cache.set(who, v)
        self.publish("put", who)
        return v

    @handler("get", "who")
    def get(self, who: Value) -> Value:
        return [self.money.get(who), self.cache.get(who)]

    @handler("total")
    def total(self) -> Value:
        return sum(self.money.values())

    @handler("refuse", "who")
    def refuse(self, who: Value) -> Value:
        raise require_failed(str(self.money.get(who)))

    @handler("slow_add", "who", "v")
    async def slow_add(self, who: Value, v: Value) -> Value:
        before = self.money.get(who) or 0
        await trio.sleep(1)
        self.money.set(who, before + v)
        return before + v


class Other(Cell):
    """Another cell: its handlers interleave with those of the bank."""

    soma_name = "Other"

    @handler("slow_add", "who", "v")
    async def slow_add(self, who: Value, v: Value) -> Value:
        return await self.delegate_async("Bank", "slow_add", who, v)

    @handler("slow_sum")
    async def slow_sum(self) -> Value:
        bank = self.app.Bank  # type: ignore[attr-defined]
        first = bank.money.len()
        await trio.sleep(1)
        return [first, bank.money.len(), sum(bank.money.values())]

    @handler("put", "who", "v")
    def put(self, who: Value, v: Value) -> Value:
        return self.delegate("Bank", "put", who, v)


class Third(Other):
    """One more of them."""

    soma_name = "Third"

    @handler("slow_add", "who", "v")
    async def slow_add(self, who: Value, v: Value) -> Value:
        return await self.delegate_async("Bank", "slow_add", who, v)


BANK = ProgramSpec("bank", (Bank, Other, Third))

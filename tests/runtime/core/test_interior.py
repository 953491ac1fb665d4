"""Running programs that have interior cells."""

import pytest

from somart import (
    App,
    Cell,
    ProgramSpec,
    Prop,
    SlotDecl,
    SomaError,
    Value,
    handler,
)


class Shop_Till(Cell):
    """An interior cell that emits."""

    soma_name = "Till"
    soma_path = "Shop.Till"
    sold = SlotDecl("sold", "Map<String, Int>", (Prop("persistent"),))

    @handler("buy", "what", "n")
    def buy(self, what: Value, n: Value) -> Value:
        self.sold.set(what, n)
        self.emit("bought", what)
        return self.next_id()


class Shop_Store(Cell):
    """An interior cell that hears it."""

    soma_name = "Store"
    soma_path = "Shop.Store"
    gone = SlotDecl("gone", "List<String>")

    @handler("bought", "what")
    def bought(self, what: Value) -> Value:
        self.gone.append(what)
        return None


class Shop_Clerk(Cell):
    """An interior cell that awaits."""

    soma_name = "Clerk"
    soma_path = "Shop.Clerk"
    soma_awaits = ("bought",)


class Shop(Cell):
    """The parent."""

    soma_name = "Shop"
    soma_children = (Shop_Till, Shop_Store, Shop_Clerk)
    open_ = SlotDecl("open", "Map<String, Bool>")

    @handler("ask", "what")
    def ask(self, what: Value) -> Value:
        return self.delegate("Till", "buy", what, 1)


class Other(Cell):
    """Knows nothing of the interior of another cell."""

    soma_name = "Other"

    @handler("ask")
    def ask(self) -> Value:
        return self.delegate("Till", "buy", "x", 1)

    @handler("bought", "what")
    def bought(self, what: Value) -> Value:
        raise AssertionError("signals of an interior stay inside")


SHOP = ProgramSpec("shop", (Shop, Other))


def test_signals_reach_siblings_once_and_delegate_finds_children() -> None:
    with App(SHOP) as app:
        assert app.call("Shop", "ask", ["tea"]) == 1
        with app.transaction():
            assert app.Shop_Store.gone.list() == ["tea"]  # type: ignore[attr-defined]
        with pytest.raises(SomaError, match="delegate error: no handler found for signal 'buy'"):
            app.call("Other", "ask")

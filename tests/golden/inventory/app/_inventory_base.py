"""The specifications, queries and helper methods of `inventory.py`."""

# Helper methods call handlers, so their `self` is the subclass.
# mypy: disable-error-code="misc"

from __future__ import annotations

from typing import TYPE_CHECKING

from ._somart import Cell, Lambda, RulePart, RuleRead, RuleSpec, Value, ops, std

if TYPE_CHECKING:
    from .inventory import Inventory
    from .program import App

_PLANS = std.PlanFile(globals(), "_inventory_plans.json")


class _InventoryBase(Cell):
    """The specifications and helper methods of cell Inventory."""

    soma_name = "Inventory"
    soma_loops = ("report",)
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
            lenient=True,
            slots=("Inventory.stock",),
        ),
        RuleSpec(
            "rule",
            "an order that was reserved has a positive quantity",
            "e466ac3ce4f0",
            (
                RulePart(
                    "_rule_1",
                    reads=(
                        RuleRead("Inventory.#machine.order"),
                        RuleRead("Inventory.orders", uses=("quantity",)),
                    ),
                ),
            ),
            enforced=False,
        ),
    )
    soma_handler_facts = {
        "receive": {"responses": ("409",)},
        "reserve": {
            "responses": ("404", "409"),
            "bodies": {"404": (("response", {"error": "String"}),)},
        },
        "ship": {
            "responses": ("404", "409"),
            "bodies": {"404": (("response", {"error": "String"}),)},
        },
        "release": {
            "responses": ("404", "409"),
            "bodies": {"404": (("response", {"error": "String"}),)},
        },
        "order_of": {
            "returns": "Map",
            "inferred": True,
            "responses": ("404",),
            "bodies": {"404": (("response", {"error": "String"}),)},
            "changes": False,
        },
        "stock_of": {"changes": False},
        "report": {"returns": "List", "inferred": True, "changes": False},
    }
    if TYPE_CHECKING:
        app: App

    def soma_query_report_stock(self: Inventory) -> Value:
        """stock.keys |> map(item => stock_of(item)) — app.cell"""
        return std.slot_query(self.stock, "keys").map(
            Lambda("item", lambda item: self.stock_of(item))
        )

    def _rule_1(self: Inventory, _id: str) -> Value:
        return self.get_status(_id) == "new" or ops.gt(
            ops.entry(self.orders.get(_id), "quantity"), 0
        )

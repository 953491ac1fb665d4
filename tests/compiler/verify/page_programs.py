"""Generates a cart whose page has buttons with computed arguments, for both campaigns.

The prover has no step for a button, since it takes it to do no more than its route. The arguments
here often violate the constraints on which the proofs of the rules rest.
"""

from decimal import Decimal
from random import Random

from tests.compiler.verify.verdict_programs import Sample

ROW_IDS = (1, 2)
LINES = tuple(
    {"id": number, "qty": qty, "price": Decimal(price)}
    for number, qty, price in ((1, 1, "1.00"), (2, 3, "0.25"), (2, 2, "7"))
)
PAGE_PARAMETERS = {
    "line: Line": LINES,
    "maybe: Line?": (None, *LINES),
    "lines: List<Line>": ([], [*LINES[:2]]),
    "cart_order: Order": ({"lines": []}, {"lines": [*LINES[1:]]}),
    "qty: Int [ge(1)]": (1, 2),
    "price: Decimal [places(2)]": (Decimal("0.25"),),
}
_TYPES = """cell type Line { id: Int, qty: Int [ge(1)], price: Decimal [places(2)] }
cell type Order { lines: List<Line> }
"""
_STORE = 'ordered.set("a", ITEM.qty)\n paid.set("a", ITEM.price)'
_FOR_EACH = "for item in LIST {{ {} }}".format(_STORE.replace("ITEM", "item"))
# The parameters of a route, its body, and the arguments of a button for a computed LINE.
_ROUTES = (
    ("line: Line", _STORE.replace("ITEM", "line"), "LINE"),
    ("maybe: Line?", f"if maybe != () {{ {_STORE.replace('ITEM', 'maybe')} }}", "LINE"),
    ("lines: List<Line>", _FOR_EACH.replace("LIST", "lines"), "[l] |> map(l => LINE)"),
    ("cart_order: Order", _FOR_EACH.replace("LIST", "cart_order.lines"), "{ lines: [l, LINE] }"),
    (
        "qty: Int [ge(1)], price: Decimal [places(2)]",
        _STORE.replace("ITEM.", ""),
        "(LINE).qty, (LINE).price",
    ),
)
_COMPUTED = (
    "{ ...l, qty: l.qty - 2 }",
    "{ ...l, qty: l.qty + 1 }",
    "{ ...l, price: l.price / 8 }",
    "{ id: l.id, qty: l.qty - 1, price: l.price * l.price }",
    "fewer(l)",
    "if l.qty > 2 { l } else { fewer(l) }",
)


def generate_with_pages(seed):
    rng, sample = Random(f"pages {seed}"), Sample(types=_TYPES)
    sample.slots += [
        "cart: Map<Int, Line> [persistent]",
        "ordered: Map<String, Int> [persistent]",
        "paid: Map<String, Decimal> [persistent]",
    ]
    least = rng.choice([1, 1, 1, 2])
    sample.rule(
        "quantities",
        f"for qty in ordered {{ qty >= {least} }}",
        lambda data: all(qty >= least for qty in data["ordered"]),
    )
    sample.rule(
        "cents",
        "for price in paid { price == decimal(price, 2) }",
        lambda data: all(price == round(price, 2) for price in data["paid"]),
    )
    sample.route("add", "line: Line", "cart.set(line.id, line)", [(line,) for line in LINES])
    sample.code.append("on fewer(line: Line) -> Line { return { ...line, qty: line.qty - 1 } }")
    buttons = []
    for number, (params, body, arguments) in enumerate(rng.sample(_ROUTES, 2)):
        name = f"order{number}"
        values = [PAGE_PARAMETERS[param][-1] for param in params.split(", ")]
        sample.route(name, params, body, [tuple(values)])
        call = f"{name}({arguments.replace('LINE', rng.choice(_COMPUTED))})"
        buttons.append(f'button "Order {number}" {call}')
        sample.buttons.append(name)
    table = "\n".join(("table for l in cart {", "id, qty", *buttons, "}"))
    sample.code.append(f'page home() [GET "/"] {{\n{table}\n}}')
    return sample

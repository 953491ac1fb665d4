"""A shop with jobs and a saga, and 24 changes of the kinds that a real one makes."""

from typing import NamedTuple

SHOP = """
cell type Status { variants { Open = "open", Paid = "paid", Void = "void" } }
cell type Order {
    customer: String, cents: Int, note: String, status: Status, voucher: String?, tracking: Int?
}
cell type Line { order: Int, sku: String }
cell type Customer { lang: String, fax: String?, city: String }

cell Orders [user] {
    memory {
        orders: Map<Int, Order> [persistent, references(customer -> customers)]
        lines: Map<Int, Line> [persistent, public, references(order -> orders, cascade)]
        invoices: Map<Int, Int> [persistent, public]
        approvals: Map<Int, Bool> [persistent, public]
    }
    policy "own orders" for o in orders { o.customer == caller.user }
    workflow fulfil(id: Int, amount: Int) [rows(orders)] {
        undo {
            step refunding: bank("refund", amount) [tries forever]
            _mark(id, Void)
        }
        step charging: bank("charge", amount) [tries 20]
        _mark(id, Paid)
        step waiting: until approvals.has(id) [timeout 3d]
        if approvals[id] != true { abort }
        step shipping: bank("ship", amount) [tries 20]
    }
    on _mark(id: Int, status: Status) {
        let order = orders[id] ?? fail(404, "no order")
        orders.set(id, { ...order, status })
    }
    on bank(action: String, amount: Int) [outside] { "{action} {amount}" }
    on place(req: Request, id: Int, cents: Int) [POST "/place"] {
        require !orders.has(id) else 409 "taken"
        orders.set(id, {
            customer: req.user, cents: cents, note: "n", status: Open, voucher: "V", tracking: id
        })
        lines.set(id, { order: id, sku: "tea" })
        invoices.set(id, cents)
        later remind(id, 1) [in 1d, row orders[id]]
        fulfil(id, cents)
    }
    on remind(id: Int, level: Int) { print(id, level) }
    on decide(id: Int, yes: Bool) [POST "/decide"] { approvals.set(id, yes) }
    on runs() [GET "/runs", scan] { orders.keys |> map(id => get_status(id)) }
    on everything() [GET "/rows", scan] {
        [orders.values, lines.keys, lines.values, invoices.values, customers.values]
    }
}
cell Customers {
    memory {
        customers: Map<String, Customer> [persistent, public]
        vouchers: Map<String, Int> [persistent, public]
    }
    on login(name: String) [POST "/login", public] {
        customers.set(name, { lang: "de", fax: "1", city: "Ulm" })
        vouchers.set("V", 5)
        sign_in(name, [])
    }
}
"""


class Change(NamedTuple):
    """Edits, with the `values` for the holes of their migration, or None if they need none."""

    edits: dict[str, str]
    values: list[str] | None = None
    convert: tuple[str, ...] = ()
    backfill: tuple[str, ...] = ()
    revert: str = ""


_INVOICES = "invoices: Map<Int, Int> [persistent, public"
_MOVED = f"{_INVOICES}, was Orders.invoices]"
DEPLOYS = {
    "compatible edits": [
        Change({"tracking: Int?": "tracking: Int?, redirect: String?"}),
        Change({"redirect: String?": 'redirect: String?, origin: String = "web"'}),
        Change({"note: String": "remark: String [was note]", 'note: "': 'remark: "'}),
        Change({"-> customers)": "-> customers), unique(tracking)"}),
        Change({'"open",': '"open", Draft = "draft",', "status: Open": "status: Draft"}),
        Change({'Void = "void"': 'Cancelled = "cancelled" [was Void]', "Void)": "Cancelled)"}),
    ],
    "conversions, and a field from the parent": [
        Change({'= "web"': '= "checkout"'}, []),
        Change({" fax: String?,": "", ' fax: "1",': ""}, []),
        Change(
            {"cents: Int, remark": "total: Decimal, remark", "cents: cents": "total: cents"},
            ["decimal(old.cents) / 100"],
            revert="orders(new: Order)"
            ' { { ...without(new, "total"), cents: round(new.total * 100) } }',
        ),
        Change(
            {"tracking: Int?": "tracking: String?", "tracking: id": 'tracking: "{id}"'},
            ["if old.tracking == () { () } else { to_string(old.tracking) }"],
            revert='orders(new: Order) { { ...new, tracking: to_int(new.tracking ?? "") } }',
        ),
        Change(
            {"redirect:": "lang: String?, redirect:", "req.user,": 'req.user, lang: "de",'},
            ["orders.set(key, { ...row, lang: customers[row.customer]?.lang })"],
            backfill=("orders", "customers"),
        ),
    ],
    "a split, and a new relation": [
        Change({"lang: String?": "lang: String"}, ['"und"'], revert="orders(new: Order) { new }"),
        Change(
            {
                ", city: String": "",
                "vouchers:": "cities: Map<String, String> [persistent, public]\nvouchers:",
                ', city: "Ulm" })': ' })\ncities.set(name, "Ulm")',
                "customers.values": "customers.values, cities.values",
            },
            ["old.city"],
        ),
        Change(
            {'"tea"': '"TEA"'},
            ["{ ...old, sku: uppercase(old.sku) }"],
            convert=("lines",),
            revert="lines(new: Line) { new }",
        ),
        Change(
            {
                "approvals:": "used: Map<(Int, String), Bool> [persistent, public]\napprovals:",
                "later remind": 'used.set((id, "V"), true)\nlater remind',
                "cities.values": "cities.values, used.keys",
            },
            ["if row.voucher != () { used.set((key, row.voucher), true) }"],
            backfill=("orders", "used"),
        ),
    ],
    "the end of the old relation": [Change({" voucher: String?,": "", ' voucher: "V",': ""}, [])],
    "a removed variant": [
        Change({' Draft = "draft",': "", "status: Draft": "status: Open"}, ["Status.Open"])
    ],
    "a job, a step, a policy and a moved slot": [
        Change({"level: Int": "level: String", "(id, 1)": '(id, "first")'}, ['"first"']),
        Change({"step shipping": 'step packing: bank("pack", amount) [tries 20]\nstep shipping'}),
        Change({"caller.user }": 'caller.user || contains(caller.roles, "staff") }'}),
        Change(
            {
                f"{_INVOICES}]": "",
                "cell Customers": f"cell Invoices {{ memory {{ {_MOVED} }} }}\ncell Customers",
            }
        ),
    ],
    "a new key": [
        Change({"Int, Line>": "String, Line>", "lines.set(id": 'lines.set("L{id}"'}, ['"L{key}"'])
    ],
    "a dropped slot, and a new argument in the saga": [
        Change({"vouchers: Map": "//", "vouchers.set": "//"}, []),
        Change(
            {") [outside]": ', unit: String = "EUR") [outside]', "amount) [": 'amount, "EUR") ['}
        ),
    ],
}

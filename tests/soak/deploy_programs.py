"""The versions of the shop that `deploy_campaign.py` deploys. Each change can roll out."""

from typing import NamedTuple

CHANGES = ("query", "rule", "unique", "foreign_key", "field", "timeout", "migration")
CUSTOMERS = 1000
SORTS = ("", '"at", "desc"', '"ref"', '"at"')


class Shop(NamedTuple):
    """How often each change has been made. `migrations` has the `field` count before each."""

    query: int = 0
    rule: int = 0
    unique: int = 0
    foreign_key: int = 0
    field: int = 0
    timeout: int = 0
    migrations: tuple = ()

    def changed(self, change):
        if change == "migration":
            return self._replace(migrations=(*self.migrations, self.field))
        return self._replace(**{change: getattr(self, change) + 1})

    def source(self, crashes=False):
        last = len(self.migrations)
        types = "\n".join(_record(*form) for form in enumerate((*self.migrations, self.field)))
        migrations = "\n".join(_migration(*step) for step in enumerate(self.migrations))
        properties = ", unique(ref)" * (self.unique % 2)
        properties += ", references(customer -> customers)" * (self.foreign_key % 2)
        rule = (
            f'rule "timed" [enforced] for o in orders {{ o.at > -{self.rule} }}'
            if self.rule
            else ""
        )
        sort = SORTS[self.query % len(SORTS)]
        notes = "".join(f', note{number}: "x"' for number in range(self.field))
        return f"""{types}
cell Shop {{
    memory {{
        customers: Map<Int, String> [persistent]
        orders: Map<Int, Order{last}> [persistent{properties}]
        fees: Map<String, Int> [persistent]
        ticks: Map<String, Int> [persistent]
    }}
    scale {{ replicas: 3, tolerance: 1, shard: orders, consistency: strong }}
    state bill {{ initial: new  new -> unpaid }}
    {rule}
    {migrations}
    on init() {{ require {str(not crashes).lower()} else "this version is broken" }}
    every 1s {{ ticks.set("all", (ticks["all"] ?? 0) + 1) }}
    after {1 + self.timeout % 3}s in unpaid {{ fees.set(_id, (fees[_id] ?? 0) + 5) }}

    on _store(id: Int, amount: Int) {{
        let customer = id % {CUSTOMERS}
        orders.set(id, {{ ref: "r{{id}}", customer, at: id, sum{last}: amount + {last}{notes} }})
    }}
    on fill(from: Int, to: Int) [POST "/fill", public] {{
        for id in range(from, to) {{
            if id < {CUSTOMERS} {{ customers.set(id, "c") }}
            _store(id, id)
        }}
    }}
    on put(id: Int, amount: Int) [POST "/orders/{{id}}", public] {{ _store(id, amount) }}
    on amount(id: Int) -> Int [GET "/orders/{{id}}"] {{
        let order = orders[id] ?? fail(404, "no such order")
        order.sum{last} - {last}
    }}
    on amounts(from: Int, to: Int) -> List<Int> [GET "/amounts"] {{
        range(from, to) |> map(id => (orders[id]?.sum{last} ?? -1) - {last})
    }}
    on page(customer: Int) -> List<Int> [GET "/page"] {{
        orders.values |> filter(o => o.customer == customer) {sort and f"|> sort_by({sort})"}
            |> take(1) |> map(o => o.customer)
    }}
    on issue(id: String) [POST "/bills/{{id}}", public] {{ transition(id, "unpaid") }}
    on fee(id: String) -> Int [GET "/bills/{{id}}"] {{ fees[id] ?? 0 }}
    on ticked() -> Int [GET "/ticks"] {{ ticks["all"] ?? 0 }}
}}
"""


def _record(number, fields):
    notes = "".join(f", note{at}: String?" for at in range(fields))
    common = "ref: String, customer: Int, at: Int"
    return f"cell type Order{number} {{ {common}, sum{number}: Int{notes} }}"


def _migration(old, fields):
    new, names = old + 1, ("ref", "customer", "at", *(f"note{at}" for at in range(fields)))
    kept = ", ".join(f"{name}: o.{name}" for name in names)
    return f"""migrate {new} {{
        convert orders(o: Order{old}) {{ {{ {kept}, sum{new}: o.sum{old} + 1 }} }}
        revert orders(o: Order{new}) {{ {{ {kept}, sum{old}: o.sum{new} - 1 }} }}
    }}"""

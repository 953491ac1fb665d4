"""Generates small programs that mix a workflow, a rule with outside writers, and a query.

Each part is correct or has a fault. The generator does not know which: a run decides.
"""

from collections.abc import Callable
from dataclasses import dataclass, field
from random import Random

GOALS = ("done", "failed")
IDS = (1, 2, 3)
UUIDS = [f"{c * 8}-0000-4000-8000-000000000000" for c in "aAb"]
IMPORTED_ROWS = 25


@dataclass
class Sample:
    """A program, with the arguments to try for each route and an oracle for each rule."""

    slots: list[str] = field(default_factory=list)
    code: list[str] = field(default_factory=list)
    routes: dict[str, list[tuple]] = field(default_factory=dict)
    rules: dict[str, Callable[[dict], bool]] = field(default_factory=dict)
    imports: list[tuple] = field(default_factory=list)
    migration: str = ""
    ids: list = field(default_factory=list)
    types: str = "cell type Bill { paid: Int, refunded: Int }\ncell type Item { n: Int }\n"
    users: tuple[str, ...] = ()
    policy: str = ""  # the one that may switch off a check of the route `enter`
    is_workflow: bool = False
    requests: dict[str, tuple] = field(default_factory=dict)  # see `verdict_requests.py`
    details: tuple = ()
    buttons: list[str] = field(default_factory=list)  # the routes that a page calls

    def route(self, name, params, body, arguments, guard=""):
        self.code.append(f'on {name}({params}) [POST "/{name}"{guard}] {{\n {body}\n }}')
        self.routes[name] = arguments

    def rule(self, name, condition, oracle):
        self.code.append(f'rule "{name}" {condition}')
        self.rules[name] = oracle

    def text(self, migrated=True, hides_rows=True):
        policy = self.policy if hides_rows else 'policy "open" for b in bans { true }'
        lines = ["memory {", *self.slots, "}", *self.code, policy, self.migration * migrated]
        head = f"cell Shop {'[user] ' if self.users else ''}{{\n"
        return self.types + head + "\n".join(lines) + "\n}\n"


def generate(seed):
    rng, sample = Random(seed), Sample()
    parts = [_workflow, rng.choice([_bills, _bills, _transfers, _tickets]), _query]
    for part in rng.choice([parts, parts[:2], parts[1:], parts[::2]]):
        part(rng, sample)
    _pass_on_failure(Random(f"failure {seed}"), sample)
    return sample


def _pass_on_failure(rng, sample):
    """Sometimes end a job, a callback or a timeout with `?`, which may roll it back."""
    ends = [at for at, code in enumerate(sample.code) if code.startswith(("on charge_", "after"))]
    if ends and rng.random() < 0.2:
        at, limit = rng.choice(ends), rng.choice([0, 9])
        sample.code[at] = f"{sample.code[at][:-1]}\n let taken = try {{ _take() }}\n taken? }}"
        sample.code.append(f'on _take() {{ require {limit} > 1 else 409 "no hold" }}')


def mostly(rng, usual, *others):
    return usual if rng.random() < 0.6 else rng.choice(others)


_BEFORE_LEAVING = (
    'require orders.has(ID) else "no order"',
    'require notes.len < 1 else "full"\n notes.set("{ID}", 1)',
    'notes.set("{ID}", 1)',
    'notes.set("{ID}", (orders[ID]?.n ?? 0) - 1)',
    'let order = orders[ID] ?? fail(404, "gone")\n orders.set(ID, { n: order.n + 1 })',
    'notes.set("share", idiv(6, orders[ID]?.n ?? 1))',
    "if orders[ID]?.n == 0 { return }",
    'require notes.has("order/{ID}") else "no note"',
    "orders.set(ID, { n: 2 })",
    "orders.delete(ID)",
)


def _leave(rng, name, target):
    move = f'transition(ID, "{target}")'
    move = mostly(rng, move, move, move, f"if orders.has(ID) {{ {move} }}", f"try {{ {move} }}")
    return f"{rng.choice(('', rng.choice(_BEFORE_LEAVING)))}\n {move}".replace("ID", name)


def _workflow(rng, sample):
    key = rng.choice(["String", "Int"])
    sample.ids = [x if key == "Int" else f"o{x}" for x in IDS]
    ids, unique = [(x,) for x in sample.ids], mostly(rng, "", "", ", unique(n)")
    notes = mostly(rng, "> [", " [ge(0)]> [", "> [capacity(1), ", "> [immutable, ")
    sample.slots += [f"orders: Map<{key}, Item> [persistent{unique}]"]
    sample.slots += [f"notes: Map<String, Int{notes}persistent]"]
    guard = mostly(rng, "", "", "", "{ guard { orders.len < 2 } }")
    sample.code.append(
        f"state order {{ initial: new  new -> paying  paying -> done {guard} paying -> failed }}"
    )
    sample.code.append(mostly(rng, "", "", "", 'rule "one note" [enforced] notes.len <= 1'))
    driver, later = rng.choice(["outside", "outside", "plain", "timeout", "both"]), ""
    if driver in ("timeout", "both"):
        sample.code.append(f"after 1min in paying {{ {_leave(rng, '_id', 'failed')} }}")
    if driver != "timeout":
        later = _job(rng, sample, key, driver != "plain")
        if rng.random() < 0.25:
            leave = rng.choice(["", 'transition(id, "failed")'])
            sample.route("stop", f"id: {key}", f"cancel charge(id)\n {leave}", ids)
    store = mostly(rng, "orders.set(id, { n })", "if n > 0 { orders.set(id, { n }) }")
    early = rng.choice(["", "if n == 2 { return }"])
    body = f'{early}\n transition(id, "paying")\n {store}\n {later}'
    sample.route("buy", f"id: {key}, n: Int", body, [(x, n) for x in sample.ids for n in (0, 1)])
    if rng.random() < 0.3:
        body = rng.choice(["orders.delete(id)", 'transition(id, "failed")'])
        sample.route("drop", f"id: {key}", body, ids)


def _job(rng, sample, key, is_outside):
    done = _leave(rng, "id", "done")
    if is_outside:
        result = mostly(rng, "Int", "Any", "Any", "Int [gt(1)]")
        sample.code.append(f"on charge(id: {key}) -> Int [outside] {{ 1 }}")
        sample.code.append(f"on charge_done(id: {key}, receipt: {result}) {{ {done} }}")
    else:
        sample.code.append(f"on charge(id: {key}) {{ {done} }}")
    if rng.random() < 0.8:
        failed = _leave(rng, "id", "failed")
        sample.code.append(f"on charge_failed(id: {key}, error: Map) {{ {failed} }}")
    options = mostly(rng, "tries 2", "tries forever", "tries 1, in 5min", 'tries 2, unique "one"')
    later = f"later charge(id) [{options}]"
    return mostly(rng, later, later, later, f"if n > 0 {{ {later} }}")


def _bills(rng, sample):
    sample.slots.append("bills: Map<String, Bill> [persistent]")
    sample.rule(
        "refunds",
        mostly(rng, "", "[enforced] ") + "for b in bills { b.refunded <= refundable(b) }",
        lambda data: all(bill["refunded"] <= bill["paid"] for bill in data["bills"]),
    )
    body = "bills.set(id, { paid, refunded: 1 })"
    sample.route("bill", "id: String, paid: Int [gt(0)]", body, [("a", 1), ("a", 3), ("b", 2)])
    test = rng.choice(["b.refunded < b.paid"] * 4 + ["b.refunded <= refundable(b)"])
    sample.code.append("on refundable(b: Bill) -> Int { b.paid }")
    body = f'let b = bills[id] ?? fail(404, "no")\n require {test} else "no"\n'
    body += " bills.set(id, { ...b, refunded: b.refunded + 1 })"
    sample.route("refund", "id: String", body, [("a",), ("b",), ("i",)])
    sample.imports.append(("Shop.bills", "i", {"paid": 2, "refunded": rng.choice([0, 2, 3])}))
    if rng.random() < 0.6:
        fields = rng.sample(["paid", "refunded"], rng.choice([1, 2]))
        changed = ", ".join(f"{name}: b.{name} * 100" for name in fields)
        sample.migration = f"migrate 1 {{ convert bills(b: Bill) {{ {{ ...b, {changed} }} }} }}"


def _transfers(rng, sample):
    sample.slots.append(f"balances: Map<{mostly(rng, 'String', 'UUID')}, Int> [persistent]")
    sample.rule("books", "sum(balances.values) == 0", lambda data: sum(data["balances"]) == 0)
    body = """require "{event.from}" != "{event.to}" else "same"
        let payer = balances[event.from] ?? 0
        let payee = balances[event.to] ?? 0
        balances.set(event.from, payer - 1)
        balances.set(event.to, payee + 1)"""
    events = [({"from": a, "to": b},) for a in UUIDS for b in UUIDS if a != b]
    sample.route("transfer", "event: Map", body, events)
    sample.imports.append(("Shop.balances", UUIDS[2].replace("b", "c"), rng.choice([0, 5])))


def _tickets(rng, sample):
    sample.slots.append("sold: Map<String, Int> [persistent]")
    storage = mostly(rng, "persistent", "ephemeral")
    sample.slots.append(f"cache: Map<String, Int> [{storage}]")
    sample.rule("one ticket", "sold.len <= 1", lambda data: len(data["sold"]) <= 1)
    # No commit can check a rule that relates ephemeral to persistent data.
    mark = "[unchecked] " if storage == "ephemeral" else ""
    condition = f'{mark}(cache["n"] ?? 0) == sold.len'
    sample.rule("cache", condition, lambda data: sum(data["cache"]) == len(data["sold"]))
    sample.code.append('on init() { cache.set("n", sold.len) }')
    body = 'require cache["n"] == 0 else "sold"\n sold.set(name, 1)\n cache.set("n", sold.len)'
    sample.route("ticket", "name: String", body, [("a",), ("b",), ("c",)])


_QUERIES = (
    "items.values |> take(3)",
    "items.values |> filter(i => i.n > x) |> sort_by(i => i.n) |> take(2)",
    'items.values |> filter(i => contains("{i.n}", "{x}")) |> take(2)',
    "items.values |> count(i => i.n > x)",
    "items.values |> take(x)",
    "[items[x], items[x + 1]]",
    "for i in items.values |> take(2) { items.set(i.n, i) }",
    "log.append({ n: x + 100 })",
    "let page: Page = { limit: 2 }\n items.values |> take(page.limit)",
    "let page: Page = { limit: 2 }\n let wider = { ...page, limit: x }\n"
    " items.values |> take(wider.limit)",
    "slice(paths[0] ?? [], 0, 2) |> map(id => items[id])",
    "slice(paths[0] ?? [], 0, -1) |> map(id => items[id])",
)


def _query(rng, sample):
    body = rng.choice(_QUERIES)
    if body.startswith("log"):
        sample.slots.append(f"log: List<Item> [persistent{rng.choice(['', ', unique(n)'])}]")
        sample.imports += [("Shop.log", None, {"n": n}) for n in range(IMPORTED_ROWS)]
    else:
        sample.slots.append("items: Map<Int, Item> [persistent]")
        sample.imports += [("Shop.items", n, {"n": n}) for n in range(IMPORTED_ROWS)]
    if "Page" in body:
        sample.types += "cell type Page { limit: Int [ge(1), le(3)] }\n"
    if "paths" in body:
        sample.slots.append("paths: Map<Int, List<Int>> [persistent]")
        sample.imports.append(("Shop.paths", 0, [*range(IMPORTED_ROWS)]))
    sample.route("query", "x: Int [ge(0)]", body, [(0,), (1,), (99,)])

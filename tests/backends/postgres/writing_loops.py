"""A depot whose handlers are loops that write, and a generator of such loops."""

from random import Random

_PROGRAM = """
cell type Waiting { lane: Int, order: Int }
cell type Order { id: Int, customer: Int, lines: Int, sent: Bool }
cell type Note { team: Int, words: String }
cell Bank {
    scale { replicas: 3, SHARD consistency: strong, tolerance: 1 }
    memory {
        waiting: Map<Int, Waiting> [persistent, public]
        queues: Map<(Int, Int), Bool> [persistent, public]
        orders: Map<Int, Order> [persistent, public]
        lines: Map<(Int, Int), Int> [persistent, public]
        totals: Map<Int, Int> [persistent, public]
        texts: Map<Int, String> [persistent, public]
        recent: Map<Int, Int> [persistent, public, capacity(50), evict(lru)]
        journal: List<Int> [persistent, public]
        members: Map<(Int, String), Bool> [persistent, public]
        notes: Map<Int, Note> [persistent]
    }
    policy "team" for note in notes { members.has((note.team, caller.user)) }
    state parcel [public] {
        initial: open
        open -> sent { guard { _has_credit(to_int(_id)) } }
    }
    on fill() [bypass_policies] {
        for n in range(0, 60) {
            waiting.set(n, { lane: n % 20, order: n })
            queues.set((n % 20, n), true)
            orders.set(n, { id: n, customer: 1000 + n % 45, lines: 1 + n % 3, sent: false })
            for line in range(0, 1 + n % 3) { lines.set((n, line), 10 * n + line) }
            totals.set(1000 + n, n)
            texts.set(n, join(range(n, n + 200), ","))
            notes.set(n, { team: n, words: "note {n}" })
            if n < 30 || n % 2 == 0 { members.set((n, "ann"), true) }
            if n < 40 { recent.set(n, n) }
        }
    }
    on contents() [bypass_policies] {
        let states = range(0, 60) |> map(n => get_status(n))
        let keyed = [waiting.keys, queues.keys, texts.keys, recent.keys, totals.keys]
        [states, keyed, orders.values, lines.values, totals.values, notes.values, journal.list]
    }
    on _has_credit(id: Int) -> Bool { (totals[orders[id]?.customer ?? 0] ?? 0) >= 0 }
    on _order(id: Int) -> Order { orders[id] ?? fail(404, "no order {id}") }
    on _oldest(lane: Int) -> Int {
        let oldest = waiting.values |> filter(w => w.lane == lane) |> sort_by("order") |> first()
        oldest?.order ?? -1
    }
    on _credit(customer: Int, by: Int) -> Int {
        let total = (totals[customer] ?? 0) + by
        totals.set(customer, total)
        total
    }
    on _ship(id: Int) -> Int {
        let order = _order(id)
        orders.set(id, { ...order, sent: true })
        _credit(order.customer, 1)
    }
    on _remind(id: Int) { journal.append(id) }
    HANDLERS
}
"""


def depot(bodies: list[str], is_sharded: bool) -> str:
    """Return the program with the handlers `h0`, `h1` and so on, which take a List `ids`."""
    handlers = (f"on h{n}(ids: List<Int>) {{\n{body}\n}}" for n, body in enumerate(bodies))
    shard = "shard: waiting, queues, orders, lines, totals, texts," if is_sharded else ""
    return _PROGRAM.replace("SHARD", shard).replace("HANDLERS", "\n".join(handlers))


_SOURCES = (
    "ids",
    "ids",
    "range(len(ids), 2 * len(ids))",
    'waiting.values |> filter(w => w.lane < 4) |> sort_by("order") |> map(w => w.order)',
)
_STEPS = (
    "x = _oldest(x % 22)",
    "x = (queues.keys |> filter(k => k[0] == x % 20) |> first() ?? (0, x))[1]",
    "x = (orders[x]?.customer ?? 1000) - 1000",
    "x = (x + sum) % 60",
    "x = abs(x + random(3))",
    "sum += _ship(x)",
    "sum += _credit(1000 + x, 2)",
    "sum += waiting.len + (recent[x] ?? 0)",
    'sum += len(notes[x]?.words ?? "")',
    'if texts.has(x) { sum += len(texts[x] ?? "") }',
    "waiting.delete(x)",
    "queues.delete((x % 20, x))",
    "texts.delete(x)",
    "waiting.set(x + 100, { lane: (x + 1) % 20, order: -x })",
    "recent.set(x + 100, sum)",
    'notes.set(x, { team: x, words: "edited {sum}" })',
    "journal.append(next_id())",
    'if get_status(x) == "open" { transition(x, "sent") }',
    "seen = push(seen, x)",
    "if contains(seen, x) { continue }",
    "if orders[x]?.lines == 2 { continue }",
    "if sum > 400 { break }",
    "if orders[x]?.customer == 1044 { return [x, sum, seen] }",
    'require orders[x]?.customer != 1043 else 409 "order {x}"',
    'print("at {x}")',
    "later _remind(x) [in 1h]",
    "let outcome = try { _ship(x + 30) }\nseen = push(seen, len(to_json(outcome)))",
    "sum += [x, x + 1] |> map(y => _credit(1000 + y, 1)) |> len()",
)


def random_loop(rng: Random) -> str:
    """Return the body of a handler. Its iterations may depend on each other, fail or end early."""
    steps = rng.sample(_STEPS, rng.randrange(3, 9))
    if rng.random() < 0.4:
        inner = "\n".join(["sum += lines[(x, line)] ?? 0", *rng.sample(_STEPS, 2)])
        nested = f"for line in range(0, orders[x]?.lines ?? 0) {{\n{inner}\n}}"
        steps.insert(rng.randrange(len(steps)), nested)
    body = "\n".join(["let x = item", *steps])
    start = "let sum = 0\nlet seen = [-1]"
    return f"{start}\nfor item in {rng.choice(_SOURCES)} {{\n{body}\n}}\nreturn [sum, seen]"

"""Memory that each node has for itself, which handlers write together with replicated memory."""

from tests.system.model.features.base import OVERDUE_MS, Feature, expect, operation


class LocalCounters(Feature):
    """A `[local]` slot."""

    local = True

    def __init__(self, name, rng, backend):
        super().__init__(name, rng, backend)
        self.counts = {}

    def declarations(self, event):
        return "memory { $: Map<String, Int> [persistent, local] }"

    def increment(self, key, amount):
        self.counts[key] = self.counts.get(key, 0) + amount
        return self.counts[key]

    @operation("$.set(k, ($.get(k) ?? 0) + v)\n$.get(k)", writes=True)
    def add(self, call):
        return self.increment(call.k, call.v)

    @operation('$.set("hot", ($.get("hot") ?? 0) + 1)\n$.get("hot")', writes=True)
    def draw(self, call):
        return self.increment("hot", 1)

    @operation("$.keys |> map(key => [key, $.get(key)])")
    def contents(self, call):
        return [[key, count] for key, count in sorted(self.counts.items())]


class UnscaledCell(Feature):
    """A `local` cell that enqueues jobs. Each runs once, on the node that enqueued it."""

    local = True
    background = True

    def __init__(self, name, rng, backend):
        super().__init__(name, rng, backend)
        self.inspected_tables = [(f"{name}_sent", "")]
        self.orders = []
        """The time of each order."""

    def other_cells(self):
        return """cell Mailer$ [local] {
            memory {
            $_orders: Map<String, Int> [persistent]
            $_sent: Map<String, Int> [persistent]
            }
            on $_order() {
            $_orders.set("all", $_ordered() + 1)
            later $_send()
            $_ordered()
            }
            on $_ordered() { $_orders.get("all") ?? 0 }
            on $_send() { $_sent.set("all", ($_sent.get("all") ?? 0) + 1) }
            }"""

    @operation("$_order()", writes=True)
    def order(self, call):
        self.orders.append(call.now)
        return len(self.orders)

    @operation("$_ordered()")
    def contents(self, call):
        return len(self.orders)

    def check_end(self, now, tables):
        sent, ordered = sum(tables[f"{self.name}_sent", ""]), len(self.orders)
        overdue = sum(at + OVERDUE_MS < now for at in self.orders)
        expect(overdue <= sent <= ordered, f"local job: {sent} ran for {ordered} enqueued")

"""Declared types: Decimals, tuple and Int keys, `unique`, enums and dates."""

from datetime import date, timedelta
from decimal import Decimal

from tests.system.model.features.base import Feature, Rejected, operation

CENT = Decimal("0.01")


class Amounts(Feature):
    """Decimals, which stay exact although Ints are written."""

    def __init__(self, name, rng, backend):
        super().__init__(name, rng, backend)
        self.amounts = {}

    def declarations(self, event):
        return "memory { $: Map<String, Decimal [ge(0)]> [persistent] }"

    @operation("$.set(k, v)", writes=True)
    def reset(self, call):
        self.amounts[call.k] = Decimal(call.v)

    @operation("$.set(k, ($.get(k) ?? 0) + decimal(0.1) * v)", writes=True)
    def credit(self, call):
        self.amounts[call.k] = self.amounts.get(call.k, 0) + Decimal("0.1") * call.v

    @operation("$.set(k, ($.get(k) ?? 0) - decimal(0.7))", writes=True, may_fail=True)
    def debit(self, call):
        if self.amounts.get(call.k, 0) < Decimal("0.7"):
            raise Rejected
        self.amounts[call.k] -= Decimal("0.7")

    @operation("to_string(round(sum($.values) / 3, 2))")
    def third(self, call):
        return str((sum(self.amounts.values(), Decimal()) / 3).quantize(CENT))

    @operation("$.values |> map(x => [type_of(x), to_string(round(x, 2))])")
    def contents(self, call):
        return [["Decimal", str(x.quantize(CENT))] for _, x in sorted(self.amounts.items())]


class Seats(Feature):
    """Tuple keys, with negative and two-digit components, and ranges over their prefixes."""

    def __init__(self, name, rng, backend):
        super().__init__(name, rng, backend)
        self.seats = {}

    def declarations(self, event):
        return "memory { $: Map<(String, Int), Int> [persistent] }"

    @operation("$.set((k, v * 4 - 10), n)", writes=True)
    def book(self, call):
        self.seats[call.k, call.v * 4 - 10] = call.n

    @operation("$.delete((k, v * 4 - 10))", writes=True)
    def release(self, call):
        return self.seats.pop((call.k, call.v * 4 - 10), None) is not None

    @operation("$.keys |> filter(key => key[0] == k && key[1] > v - 7) |> take(2)")
    def page(self, call):
        return [[k, at] for k, at in sorted(self.seats) if k == call.k and at > call.v - 7][:2]

    @operation("[$.keys, $.values]")
    def contents(self, call):
        keys = sorted(self.seats)
        return [[list(key) for key in keys], [self.seats[key] for key in keys]]


class Members(Feature):
    """Records under Int keys, with a `unique` field, an enum, a default and a Date."""

    strong = True

    def __init__(self, name, rng, backend):
        super().__init__(name, rng, backend)
        self.members = {}

    def declarations(self, event):
        return "memory { $: Map<Int, Member> [persistent, unique(name)] }"

    def other_cells(self):
        return """cell type Plan { variants { Free = "free", Paid = "paid" } }
            cell type Member { name: String, due: Date, plan: Plan = Plan.Free }"""

    @operation(
        "$.set(v * 3, { name: k, due: add_days(date(2028, 2, 28), v % 3), plan: Free })",
        writes=True,
        may_fail=True,
    )
    def join(self, call):
        if any(row[0] == call.k and key != call.v * 3 for key, row in self.members.items()):
            raise Rejected
        self.members[call.v * 3] = [call.k, date(2028, 2, 28) + timedelta(call.v % 3), "Free"]

    @operation(
        """let member = $.get(v * 3)
        if member != () { $.set(v * 3, { ...member, plan: Plan.Paid, due: member.due + 1d }) }""",
        writes=True,
    )
    def pay(self, call):
        if row := self.members.get(call.v * 3):
            row[1:] = row[1] + timedelta(1), "Paid"

    @operation("$.delete(v * 3)", writes=True)
    def leave(self, call):
        return self.members.pop(call.v * 3, None) is not None

    @operation(
        '$.values |> filter(m => m.plan == Free) |> sort_by("due") |> take(3) |> map(m => m.name)'
    )
    def due_first(self, call):
        free = [row for _, row in sorted(self.members.items()) if row[2] == "Free"]
        return [row[0] for row in sorted(free, key=lambda row: row[1])[:3]]

    @operation("[$.keys, $.values |> map(m => [m.name, m.due, m.plan == Paid])]")
    def contents(self, call):
        rows = [row for _, row in sorted(self.members.items())]
        return [sorted(self.members), [[k, str(due), plan == "Paid"] for k, due, plan in rows]]

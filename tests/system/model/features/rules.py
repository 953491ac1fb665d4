"""Quotas under rules of each kind, whose handlers omit one of their statements in some calls."""

from collections import Counter

from tests.system.model.features.base import Feature, operation

LIMIT = 12
MUTANTS = 12
"""The call number selects a statement to omit. Most numbers select none."""

DECLARATIONS = f"""memory {{
$_holds: Map<(String, Int), Hold> [persistent]
$_taken: Map<String, Int> [persistent]
$_counts: Map<String, Int> [persistent]
$_owed: Map<String, Int> [persistent]
}}
rule "row" for taken in $_taken {{ taken <= {LIMIT} }}
rule "sum" for (id, taken) in $_taken {{ taken == _$_seats(id) }}
rule "count" ($_counts[_id] ?? 0) == ($_holds.keys |> count(key => key[0] == _id))
rule "total" sum($_taken.values) + sum($_owed.values) == 0
rule "pair" [scan] for (i, a) in $_holds, (j, b) in $_holds where a.quota == b.quota && i != j {{
a.seats != b.seats
}}
rule "reference" for hold in $_holds {{ $_taken.has(hold.quota) }}
rule "change" for old -> new in $_holds where old != () && new != () {{ new.seats == old.seats }}
on _$_seats(id: String) {{ $_holds.values |> filter(hold => hold.quota == id) |> sum_by("seats") }}
on _$_runs(n: Int, statement: Int) {{ (n + OFFSET) % {MUTANTS} != statement }}
on _$_fits(n: Int, id: String, seats: Int) {{
let is_free = !($_holds.values |> any(hold => hold.quota == id && hold.seats == seats))
(is_free && ($_taken[id] ?? 0) + seats <= {LIMIT}) || !_$_runs(n, 0)
}}
on _$_take(n: Int, id: String, seats: Int, statement: Int) {{
if _$_runs(n, statement) {{ $_taken.set(id, ($_taken[id] ?? 0) + seats) }}
if _$_runs(n, statement + 1) {{ $_owed.set(id, ($_owed[id] ?? 0) - seats) }}
}}"""


class Quotas(Feature):
    strong = True

    def __init__(self, name, rng, backend):
        super().__init__(name, rng, backend)
        self._offset = rng.randrange(MUTANTS)
        self.holds, self.taken, self.counts, self.owed = {}, Counter(), Counter(), Counter()
        self._committed_holds = {}

    def declarations(self, event):
        return DECLARATIONS.replace("OFFSET", str(self._offset))

    def other_cells(self):
        return "cell type Hold { quota: String, seats: Int }"

    def broken_rule(self):
        before, self._committed_holds = self._committed_holds, dict(self.holds)
        seats = self._seats()
        holding = {
            "row": all(taken <= LIMIT for taken in self.taken.values()),
            "sum": all(taken == seats[quota] for quota, taken in self.taken.items()),
            "count": self.counts == Counter(key for key, _ in self.holds),
            "total": self.taken.total() + self.owed.total() == 0,
            "pair": len(set(self.holds.values())) == len(self.holds),
            "reference": all(quota in self.taken for quota in seats),
            "change": all(before.get(key, new)[1] == new[1] for key, new in self.holds.items()),
        }
        return next((name for name, holds in holding.items() if not holds), "")

    def _seats(self):
        seats = Counter()
        for quota, number in self.holds.values():
            seats[quota] += number
        return seats

    def _runs(self, call, statement):
        return (call.n + self._offset) % MUTANTS != statement

    def _fits(self, call, quota, seats):
        is_free = (quota, seats) not in self.holds.values()
        return (is_free and self.taken[quota] + seats <= LIMIT) or not self._runs(call, 0)

    def _take(self, call, quota, seats, statement):
        if self._runs(call, statement):
            self.taken[quota] += seats
        if self._runs(call, statement + 1):
            self.owed[quota] -= seats

    @operation(
        """if $_holds.has((k, v)) || !_$_fits(n, k, v) { return false }
        if _$_runs(n, 1) { $_holds.set((k, v), { quota: k, seats: v }) }
        if _$_runs(n, 2) { $_counts.set(k, ($_counts[k] ?? 0) + 1) }
        _$_take(n, k, v, 3)
        true""",
        writes=True,
    )
    def sell(self, call):
        if (call.k, call.v) in self.holds or not self._fits(call, call.k, call.v):
            return False
        if self._runs(call, 1):
            self.holds[call.k, call.v] = call.k, call.v
        if self._runs(call, 2):
            self.counts[call.k] += 1
        self._take(call, call.k, call.v, 3)
        return True

    @operation(
        """let hold = $_holds[(k, v)]
        if hold == () { return false }
        if _$_runs(n, 1) { $_holds.delete((k, v)) }
        if _$_runs(n, 2) { $_counts.set(k, ($_counts[k] ?? 0) - 1) }
        _$_take(n, hold.quota, -hold.seats, 3)
        true""",
        writes=True,
    )
    def release(self, call):
        if (hold := self.holds.get((call.k, call.v))) is None:
            return False
        if self._runs(call, 1):
            del self.holds[call.k, call.v]
        if self._runs(call, 2):
            self.counts[call.k] -= 1
        self._take(call, hold[0], -hold[1], 3)
        return True

    @operation(
        """let hold = $_holds[(k, v)]
        if hold == () || !_$_fits(n, "a", hold.seats) { return false }
        let seats = if _$_runs(n, 5) { hold.seats } else { hold.seats - 1 }
        $_holds.set((k, v), { quota: "a", seats })
        _$_take(n, hold.quota, -hold.seats, 1)
        _$_take(n, "a", seats, 3)
        true""",
        writes=True,
    )
    def move(self, call):
        hold = self.holds.get((call.k, call.v))
        if hold is None or not self._fits(call, "a", hold[1]):
            return False
        seats = hold[1] if self._runs(call, 5) else hold[1] - 1
        self.holds[call.k, call.v] = "a", seats
        self._take(call, hold[0], -hold[1], 1)
        self._take(call, "a", seats, 3)
        return True

    @operation("$_taken.keys |> map(id => [id, $_taken[id], _$_seats(id)])")
    def contents(self, call):
        seats = self._seats()
        return [[quota, taken, seats[quota]] for quota, taken in sorted(self.taken.items())]

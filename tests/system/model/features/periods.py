"""A rule against overlaps, in a random one of the forms that are checked by sorted periods."""

from itertools import permutations
from typing import NamedTuple

from tests.system.model.features.base import Feature, operation

STAYS = 14
LENGTHS = (1, 2, 3, 5, 0, -2, 25)
"""By `v`. A period may be empty or inverted, or reach over several others."""
STATUSES = ("booked", "held", "booked", "cancelled", "booked")

GROUPS = {
    "true": lambda a, b: True,
    "a.room == b.room": lambda a, b: a.room == b.room,
    "a.room == b.room && i[0] == j[0]": lambda a, b: (a.room, a.key % 2) == (b.room, b.key % 2),
}
IDENTITIES = {
    "i != j": lambda a, b: True,
    "a.guest != b.guest": lambda a, b: a.guest != b.guest,
    "a.guest < b.guest": lambda a, b: a.guest < b.guest,
}
FILTERS = {
    "true": STATUSES,
    'ROW.status == "booked"': ("booked",),
    'ROW.status != "cancelled"': ("booked", "held"),
    '(ROW.status == "held" || ROW.status == "booked")': ("booked", "held"),
}
"""The statuses of the rows to which the rule applies."""


class Stay(NamedTuple):
    key: int
    guest: int
    room: int
    start: int
    end: int | None
    status: str


class Stays(Feature):
    strong = True

    def __init__(self, name, rng, backend):
        super().__init__(name, rng, backend)
        self.group, self.identity = rng.choice([*GROUPS]), rng.choice([*IDENTITIES])
        self.filter = rng.choice([*FILTERS])
        self.includes_end, self.is_open_ended = rng.random() < 0.5, rng.random() < 0.5
        self.stays = {}

    def declarations(self, event):
        tests = [self.group, self.identity, *(self.filter.replace("ROW", row) for row in "ab")]
        apart = "X.end < Y.start" if self.includes_end else "X.end <= Y.start"
        apart = f"(X.end != () && {apart})" if self.is_open_ended else apart
        sides = (apart.replace("X", x).replace("Y", y) for x, y in ("ab", "ba"))
        end = f"start + {list(LENGTHS)}[v - 1]"
        end = f"if n % 9 == 0 {{ () }} else {{ {end} }}" if self.is_open_ended else end
        return f"""memory {{ $: Map<(Int, Int), Stay> [persistent] }}
            rule "apart" [enforced] for (i, a) in $, (j, b) in $
            where {" && ".join(test for test in tests if test != "true")} {{
            {" || ".join(sides)}
            }}
            on _$_key(n: Int) {{ (n % 2, n % {STAYS}) }}
            on _$_status(n: Int) {{ [{", ".join(f'"{x}"' for x in STATUSES)}][n % 5] }}
            on _$_put(n: Int, k: String, v: Int, start: Int) {{
            let room = if k < "e" {{ 0 }} else {{ 1 }}
            let end = {end}
            $.set(_$_key(n), {{ guest: n % 3, room, start, end, status: _$_status(n) }})
            }}"""

    def other_cells(self):
        end = "Int?" if self.is_open_ended else "Int"
        return f"cell type Stay {{ guest: Int, room: Int, start: Int, end: {end}, status: String }}"

    def broken_rule(self):
        stays = [stay for stay in self.stays.values() if stay.status in FILTERS[self.filter]]
        return "apart" if any(self._conflict(*pair) for pair in permutations(stays, 2)) else ""

    def _conflict(self, a, b):
        is_pair = GROUPS[self.group](a, b) and IDENTITIES[self.identity](a, b)
        return is_pair and self._starts_before_end(a, b) and self._starts_before_end(b, a)

    def _starts_before_end(self, a, b):
        return b.end is None or a.start < b.end or (self.includes_end and a.start == b.end)

    def _put(self, n, call, start):
        end = None if self.is_open_ended and n % 9 == 0 else start + LENGTHS[call.v - 1]
        room = 0 if call.k < "e" else 1
        self.stays[n % STAYS] = Stay(n % STAYS, n % 3, room, start, end, STATUSES[n % 5])

    def _update(self, n, **fields):
        self.stays[n % STAYS] = self.stays[n % STAYS]._replace(**fields)

    @operation("_$_put(n, k, v, n * 17 % 41)", writes=True)
    def book(self, call):
        self._put(call.n, call, call.n * 17 % 41)

    @operation("for at in range(0, 3) { _$_put(n + at, k, v, n * 11 % 37 + 3 * at) }", writes=True)
    def book_series(self, call):
        for at in range(3):
            self._put(call.n + at, call, call.n * 11 % 37 + 3 * at)

    @operation(
        """let stay = $[_$_key(n)]
        if stay != () { $.set(_$_key(n), { ...stay, end: stay.start + v }) }""",
        writes=True,
    )
    def extend(self, call):
        if stay := self.stays.get(call.n % STAYS):
            self._update(call.n, end=stay.start + call.v)

    @operation(
        """let stay = $[_$_key(n)]
        if stay != () { $.set(_$_key(n), { ...stay, status: _$_status(v) }) }""",
        writes=True,
    )
    def set_status(self, call):
        if call.n % STAYS in self.stays:
            self._update(call.n, status=STATUSES[call.v % 5])

    @operation(
        """let first = $[_$_key(n)]
        let second = $[_$_key(n + v)]
        if first != () && second != () {
        $.set(_$_key(n), { ...first, start: second.start, end: second.end })
        $.set(_$_key(n + v), { ...second, start: first.start, end: first.end })
        }""",
        writes=True,
    )
    def swap(self, call):
        first, second = (self.stays.get(n % STAYS) for n in (call.n, call.n + call.v))
        if first and second:
            self._update(first.key, start=second.start, end=second.end)
            self._update(second.key, start=first.start, end=first.end)

    @operation("$.delete(_$_key(n))", writes=True)
    def delete(self, call):
        return self.stays.pop(call.n % STAYS, None) is not None

    @operation("$.values |> map(s => [s.guest, s.room, s.start, s.end, s.status])")
    def contents(self, call):
        return [list(self.stays[key][1:]) for key in sorted(self.stays, key=lambda n: (n % 2, n))]

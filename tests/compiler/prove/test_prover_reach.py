"""Loops, batches, Lists, dates, respelled keys and several processes."""

import pytest

from somac.check import check
from somac.frontend.diagnostics import Severity
from somac.load import load_text
from somac.manifest import Manifest
from somac.verify.prover.goals.program_model import ProgramModel
from somac.verify.prover.goals.prover import Effort
from somac.verify.prover.goals.verdicts import Verdicts

pytestmark = pytest.mark.slow

PROGRAM = """cell type Line { n: Int [gt(0)], price: Decimal = 1, note: String? }
cell type Order {
    id: Int, lines: List<Line> = [], n: Int = 0, total: Decimal = 0, open: Bool = true
}
cell type Stay { start: Date, end: Date, back: Date? }
cell type Visit { start: DateTime, end: DateTime }
cell type Side { variants { Left = "l", Right = "r" } }
cell C {
    memory { orders: Map<Int, Order> [persistent] }
    on add() { let id = next_id()  orders.set(id, { id }) }
    on _order(id: Int) -> Order { orders[id] ?? fail(404, "no") }
    %s
}"""
SMALL = 'rule "r" for o in orders { o.n >= 0 && o.n <= 9 } '
LOOP = SMALL + "on f(id: Int, lines: List<Line>) { %s  orders.set(id, { id, n }) }"
BUY = "on buy(lines: List<Line>) { let id = next_id()  %s  orders.set(id, { id, lines, total }) } "
TOTAL = 'rule "r" for o in orders { o.total == sum(o.lines |> map(l => l.price * l.n)) } '
CHANGE = 'rule "r" for old -> new in orders where old != () && new != () '
STAY = 'memory { s: Map<Int, %s> [persistent] } rule "r" for x in s { %s } '
TRANSFER = (
    'memory { m: Map<%s, Int> [persistent] } rule "r" sum(m.values) == 0 on f(a: §, b: §) {'
    ' require "{a}" != "{b}" else "no"  let x = m[b] ?? 0'
    "  m.set(a, (m[a] ?? 0) - 1)  m.set(b, x + 1) }"
)
TIMEOUT = (
    "memory { m: Map<%s, Int> [persistent] } state s { initial: new  new -> held -> over }"
    ' rule "r" for (id, x) in m { x == 0 || get_status(id) == "held" }'
    ' on f() { let id = %s()  transition(id, "held")  m.set(id, 1) }'
    ' after 1h in held { transition(_id, "over")  m.set(_id, §) }'
)
ITEMS = (
    'memory { m: Map<Int, List<%s>> [persistent] } rule "r" for xs in m { %s }'
    " on f(id: Int, x: %s) { let xs = m[id] ?? []  %s }"
)
DIFFERENT = "len(distinct(xs)) == len(xs)"
PUSH = 'require § else "no"  m.set(id, push(xs, x))'
PERIOD = (
    "memory { m: Map<Int, Stay> [persistent] }"
    ' rule "r" for x in m { x.start <= x.end } on f(start: Date, stays: List<Stay>) {'
    ' require any(stays, s => s.end >= start) else "no"  let end = (%s ?? fail(404, "no")).end'
    "  m.set(1, { start, end }) }"
)

# Each program is correct with the first text in place of `§`, and wrong with the second.
PAIRS = {
    "a key from a split String": (
        "memory { m: Map<String, Bool> [persistent]  refs: Map<Int, String> [persistent] }"
        ' rule "r" for key in refs { m.has(key) } on f(path: String) {'
        ' let key = split(path, "/")[1]  m.set(key, true)  refs.set(1, §) }',
        "key",
        'split(path, "/")[0]',
    ),
    "a falling variable": (LOOP % "let n = 9  for l in lines { n -= min(l.n, §) }", "n", "9"),
    "a loop with break": (
        LOOP % "let n = 0  for l in lines { if n + l.n > § { break }  n += l.n }",
        "9",
        "10",
    ),
    "a while loop": (LOOP % "let n = 0  while n § 9 { n += 1 }", "<", "<="),
    "nested loops": (
        LOOP % "let n = 9  for a in lines { for b in lines { n -= min(a.n * b.n, §) } }",
        "n",
        "9",
    ),
    "a reduce": (LOOP % "let n = lines |> reduce(9, (left, l) => left - min(l.n, §))", "left", "9"),
    "a budget that is spread over rows": (
        SMALL + "on f(id: Int) { let n = 9  for o in orders.values { let part = min(o.n, §)"
        "  orders.set(o.id, { ...o, n: o.n - part })  n -= part }  orders.set(id, { id, n }) }",
        "n",
        "9",
    ),
    "a loop marks all rows": (
        "memory { m: Map<Int, Int> [persistent] }"
        ' rule "r" for (id, x) in m { orders[id]?.open == false }'
        " on f() { for o in orders.values { m.set(o.id, 1) } for o in orders.values {"
        " orders.set(o.id, { ...o, open: false })  § } }",
        "",
        "break",
    ),
    "each filters again": (
        SMALL + "every 1d { each 5 o in orders.values |> filter(o => o.n § 9) {"
        " orders.set(o.id, { ...o, n: o.n + 1 }) } }",
        "<",
        "<=",
    ),
    "each over keys": (
        SMALL + "every 1d { each 5 k in orders.keys |> filter(k => (orders[k]?.n ?? 0) § 9) {"
        " orders.set(k, { ..._order(k), n: _order(k).n + 1 }) } }",
        "<",
        "<=",
    ),
    "an item changes a later row of its batch": (
        "memory { m: Map<Int, Int> [persistent] }"
        ' rule "r" for (id, x) in m { orders[id]?.open == false }'
        " every 1d { each 5 o in orders.values { orders.set(o.id, { ...o, n: 1 })"
        "  orders.set(§, { ..._order(§), open: false })  m.set(§, 1) } }",
        "o.id",
        "o.id + 1",
    ),
    "a copied List": (
        CHANGE
        + "{ new.lines == old.lines }"
        + BUY % "let total = 0"
        + "on f(id: Int) { let o = _order(id)  orders.set(id, { ...o, n: 1, lines: § }) }",
        "o.lines",
        "reverse(o.lines)",
    ),
    "NaN is not equal to its copy": (
        'memory { m: Map<Int, List<§>> [persistent] } rule "r" for x in m { x == x }'
        " on f(x: List<§>) { m.set(1, x) }",
        "Int",
        "Float",
    ),
    "a sum of line items": (
        TOTAL + BUY % "let total = sum(lines |> map(l => §))",
        "l.n * l.price",
        "l.price",
    ),
    "line items in a loop": (
        TOTAL + BUY % "let total: Decimal = 0  for l in lines { total += § }",
        "l.price * l.n",
        "l.price",
    ),
    "an added line item": (
        TOTAL + "on f(id: Int, l: Line) { let o = _order(id)"
        "  orders.set(id, { ...o, lines: push(o.lines, l), total: o.total + § }) }",
        "l.price * l.n",
        "l.price",
    ),
    "removed line items": (
        TOTAL
        + BUY % "let total = sum(lines |> map(l => l.price * l.n))"
        + "on f(id: Int) { let o = _order(id)  let lines = o.lines |> filter(l => l.n > 1)"
        "  orders.set(id, { ...o, lines, total: sum(§ |> map(l => l.price * l.n)) }) }",
        "lines",
        "o.lines",
    ),
    "line items that are priced from another slot": (
        'memory { m: Map<Int, Int> [persistent] } rule "r" for o in orders { o.total >= 0 }'
        " on price(k: Int, x: Int [ge(§)]) { m.set(k, x) } "
        + BUY
        % 'let total = sum(lines |> map(l => m[l.n] ?? fail(404, "no")))',
        "0",
        "-1",
    ),
    "a counter of all line items": (
        "memory { m: Map<Int, Int> [persistent] }"
        ' rule "r" [scan] for x in m { x == sum(orders.values |> map(o => sum_by(o.lines, "n"))) }'
        ' rule "one counter" for (k, x) in m { k == 1 }'
        ' on open() { require orders.len == 0 else "no"  m.set(1, 0) } '
        + BUY
        % 'let total = 0  for l in lines { m.set(1, (m[1] ?? fail(404, "no")) + §) }',
        "l.n",
        "1",
    ),
    "days": (
        STAY
        % ("Stay", "x.start < x.end && x.end - x.start <= 14d")
        + "on f(start: Date, n: Int [ge(1), le(§)]) {"
        " s.set(1, { start, end: add_days(start, n) }) }",
        "14",
        "15",
    ),
    "months": (
        STAY % ("Stay", "days_between(x.start, x.end) >= §")
        + "on f(start: Date) { s.set(1, { start, end: add_months(start, 1) }) }",
        "28",
        "29",
    ),
    "the clock": (
        STAY % ("Stay", "x.start < x.end")
        + "on f() { s.set(1, { start: today(), end: today() + § }) }",
        "1d",
        "0d",
    ),
    "an optional date": (
        STAY
        % ("Stay", "x.back == () || x.back >= x.start")
        + 'on f(start: Date, back: Date?) { require back == () || back + § > start else "no"'
        "  s.set(1, { start, end: start, back }) }",
        "1d",
        "2d",
    ),
    "hours": (
        STAY % ("Visit", "x.end <= x.start + 2h")
        + "on f() { let start = utc_now()  s.set(1, { start, end: start + § }) }",
        "90min",
        "3h",
    ),
    **{
        f"the later of two {kind}s": (
            STAY % (record, "x.start <= x.end")
            + f"on f(start: {kind}, end: {kind}) {{ s.set(1, {{ start, end: §(start, end) }}) }}",
            "max",
            "min",
        )
        for kind, record in (("Date", "Stay"), ("DateTime", "Visit"))
    },
    "the latest of a field": (PERIOD % '§(stays, "end")', "max_by", "min_by"),
    "the latest by a lambda": (PERIOD % "max_by(stays, s => s.§)", "end", "start"),
    "the smallest number": (
        'rule "r" for o in orders { all(o.lines, l => o.n <= l.n) } on f(lines: List<Line>) {'
        ' orders.set(1, { id: 1, lines, n: §(lines, "n")?.n ?? 0 }) }',
        "min_by",
        "max_by",
    ),
    **{
        f"different {kind}s": (ITEMS % (kind, DIFFERENT, kind, PUSH), "!contains(xs, x)", wrong)
        for kind, wrong in (("String", "len(xs) < 2"), ("Int", "x > 0"), ("Side", "x == Left"))
    },
    "a List that distinct leaves as it is": (
        ITEMS % ("Int", "distinct(xs) == xs", "Int", PUSH),
        "!contains(xs, x)",
        "contains(xs, x)",
    ),
    "at least two different items": (
        ITEMS % ("String", "len(xs) < 2 || len(distinct(xs)) >= 2", "String", PUSH),
        "!contains(xs, x)",
        "len(xs) < 2",
    ),
    "at most two different items": (
        ITEMS % ("String", "len(distinct(xs)) <= 2", "String", PUSH),
        "contains(xs, x) || len(distinct(xs)) < 2",
        "!contains(xs, x) || len(distinct(xs)) < 2",
    ),
    "removing an item repeats none": (
        ITEMS % ("Int", DIFFERENT, "Int", "m.set(id, xs |> §)")
        + 'on g(xs: List<Int>) { require len(distinct(xs)) == len(xs) else "no"  m.set(1, xs) }',
        "filter(y => y != x)",
        "map(y => max(x, y))",
    ),
    "the result of distinct": (
        ITEMS % ("String", DIFFERENT, "String", "m.set(id, §)"),
        "distinct(push(xs, x))",
        "push(distinct(xs), x)",
    ),
    "a literal of different items": (
        ITEMS % ("Int", DIFFERENT, "Int", "m.set(id, [x, §])"),
        "x + 1",
        "id",
    ),
    "different fields of line items": (
        'rule "r" for o in orders { len(distinct(o.lines, "n")) == len(o.lines) }'
        " on f(id: Int, line: Line) { let o = _order(id)"
        '  require !any(o.lines, l => §) else "no"'
        "  orders.set(id, { ...o, lines: push(o.lines, line) }) }",
        "l.n == line.n",
        "l.price == line.price",
    ),
    "different pairs in a slot": (
        'memory { m: Map<Int, Order> [persistent] } rule "r" [scan]'
        " len(m.values |> map(o => (o.id, o.n)) |> distinct()) == m.len"
        ' on f(key: Int, id: Int, n: Int) { require !any(m.values, o => §) else "no"'
        "  m.set(key, { id, n }) }",
        "o.id == id && o.n == n",
        "o.id == id && o.n < n",
    ),
    "a key that is stored or new": (
        "memory { m: Map<Int, Order> [persistent] }"
        ' rule "r" for old -> new in m where old != () { new?.n == old.n }'
        " on f(n: Int) { let old = m.values |> find(o => o.n == n)"
        "  let id = old?.id ?? §  m.set(id, { id, n }) }",
        "next_id()",
        "next_id() - 1",
    ),
    **{f"{key} keys": (TRANSFER % key, key, "Any") for key in ("UUID", "DateTime", "Side")},
    "Int ids in a timeout": (TIMEOUT % ("Int", "next_id"), "0", "1"),
    "UUIDs in a timeout": (TIMEOUT % ("UUID", "uuid"), "0", "1"),
    "a count in each process": (
        "memory { sold: Map<String, Int> [persistent]  seen: Map<Int, Int> [§] }"
        ' rule "r" [unchecked] sold.len == (seen[1] ?? 0) && sold.len <= 1'
        " on init() { seen.set(1, sold.len) }"
        ' on f(id: String) { require (seen[1] ?? 0) == 0 else "no"'
        "  sold.set(id, 1)  seen.set(1, 1) }",
        "persistent",
        "ephemeral",
    ),
    "a cache that only one process clears": (
        "memory { seen: Map<Int, Int> [ephemeral] }"
        ' rule "r" [unchecked] for (id, x) in seen { orders.has(id) }'
        " on f(id: Int) { seen.set(id, _order(id).n) } on g(id: Int) { seen.delete(id)  § }",
        "",
        "orders.delete(id)",
    ),
}


def obstacles_of(body):
    loaded = load_text(PROGRAM % body)
    assert loaded.program is not None, loaded.diagnostics
    # The programs write one constant key, and may erase the fields that their rule does not read.
    diagnostics = [x for x in check(loaded.program, Manifest()) if x.code != "E650"]
    assert [one.message for one in diagnostics if one.severity is Severity.ERROR] == []
    verdicts = Verdicts(ProgramModel(loaded.program, Manifest()), effort=Effort.CHEAP_FACTS)
    proofs = [*verdicts.begin(), *verdicts.finish()]
    return [(x.message, x.note and x.note.what) for proof in proofs if (x := proof.obstacle)]


SLOWEST = (
    "different Ints",
    "different Sides",
    "at most two different items",
)


@pytest.mark.parametrize(
    "name", [pytest.param(x, marks=[pytest.mark.soak] if x in SLOWEST else []) for x in PAIRS]
)
def test_only_the_correct_program_is_proved(name):
    body, right, wrong = PAIRS[name]
    assert obstacles_of(body.replace("§", right)) == []
    assert obstacles_of(body.replace("§", wrong))


@pytest.mark.parametrize("value", ["x.a * x.b", 'sum_by(x.rows, "n")', "x.a + x.b"])
def test_a_hint_names_no_construct_that_the_program_lacks(value):
    body = 'memory { m: Map<Int, Any> } rule "r" for x in m { x >= 0 }'
    body += f" on f(x: Map) {{ m.set(1, {value}) }}"
    [hint] = obstacles_of(body)
    assert not any(word in str(hint) for word in ("Float", "reduce", "Bytes"))

"""Generates programs with typed rows, tuple keys, rounding and rules about changes.

Each combines the handlers and rules of one or two themes. `«a¦b»` stands for either text, and most
choices make the difference between a true and a false rule.
"""

import random
import re
from decimal import Decimal
from typing import NamedTuple

from somart.core.values import Variant
from tests.compiler.prove.rule_programs import Generated

_UUID = "0f8fad5b-d9cb-469f-a165-70867728950e"
TYPED_PARAMETERS = {
    "req: Request": ({"user": "a"}, {"user": "b"}),
    "who: Request": ({"user": "a"}, {"user": None}),
    "k: Int": (1, 1, 1, 2, 2, 12, -1, 10**26),
    "name: String": ("a", "A", " a ", "b", "12", "012"),
    "fee: Decimal": tuple(map(Decimal, ("0.005", "0.015", "-0.025", "1.99", "2.5", "-1.5", "7"))),
    "at: DateTime": ("2028-01-31T12:00:00.000Z", "2020-02-29T01:00:00+01:00"),
    "patch: PatchOfDraft": ({}, {"n": 3}, {"n": 1}, {"n": 0}, {"s": None}, {"s": "b"}, {"n": None}),
    "drafts: List<Draft>": ([], [{"n": 1}], [{"n": 3, "s": "ab"}, {"n": 2}], [{"n": 0}]),
    "day: Date": ("2028-01-31", "2028-02-29", "2028-03-01", "9999-12-31"),
    "spelled: Any": (_UUID, _UUID.upper()),
    "second: Any": (_UUID, _UUID.upper(), _UUID.replace("f", "a")),
    "color: Color": (Variant("Color", "Red"), Variant("Color", "Blue")),
    "pay: Pay": (Variant("Pay", "Due"), *(Variant("Pay", "Paid", (x,)) for x in (-1, 1, 2))),
}

CHANGES = {
    "old == () || new != ()": lambda old, new: old is None or new is not None,
    "old == () || new == () || new.n >= old.n": lambda a, b: not (a and b) or b["n"] >= a["n"],
    "old == () || new == () || new.s == old.s": lambda a, b: not (a and b) or b["s"] == a["s"],
    "old == () || old.n != 1 || new == old": lambda old, new: not old or old["n"] != 1,
    "old != () || new?.n == 1": lambda old, new: old is not None or new["n"] == 1,
}
"""Conditions on the changes of the slot `r`, each with its meaning for two different rows."""


class _Theme(NamedTuple):
    """Each of `handlers` and `rules` begins a line. The first two handlers are always used."""

    slots: str
    handlers: str
    rules: str


_TYPES = """cell type Row { id: Int, n: Int, s: String }
cell type Draft { n: Int [gt(0), le(3)], s: String? [min_length(1), max_length(2)] }
cell type Span { start: DateTime, end: DateTime }
cell type Stay { start: Date, end: Date }
cell type Cart { lines: List<Draft>, saved: List<Draft> = [], n: Int = 0 }
cell type Color { variants { Red, Blue } }
cell type Pay { variants { Due, Paid(Int) } }
"""
_OLD = 'let o = r[k] ?? fail(404, "no")'
_MODE = '"«half_up¦half_even¦half_down¦up¦down¦ceil¦floor»"'
_THEMES = {
    "rows": _Theme(
        "r: Map<Int, Row> [persistent«¦¦, unique(s)»]  refs: Map<String, Int> [persistent]",
        f"""(id: String) {{ let i = next_id()  r.set(i, {{ id: «i¦i¦1», n: 1, s: id }}) }}
        (k: Int, id: String) {{ {_OLD}  refs.set(id, «o.id¦k¦o.n»)
            r.set(o.id, {{ ...o, «n: o.n + 1¦n: o.n¦s: id» }}) }}
        (k: Int) {{ «require !r.has(k) else "no"¦»  r.set(k, {{ id: k, n: «1¦0», s: "a" }}) }}
        (k: Int) {{ «require !(refs.values |> any(e => e == k)) else "no"¦»  r.delete(k) }}
        (k: Int, ids: List<String>) {{ for i in ids {{ {_OLD}
            r.set(k, {{ ...o, n: o.n «+¦-» 1 }}) }} }}
        (n: Int) {{ for k in r.keys {{ {_OLD}
            if k >= n {{ r.set(k, {{ ...o, n: «2¦o.n» }}) }} }} }}
        (k: Int) {{ let o = r[k]  require o != () else "no"
            r.set(k, {{ n: «0¦1», s: "a", ...without(o, "«n¦s»") }}) }}
        (k: Int, x: Any) {{ {_OLD}  r.set(k, {{ ...o, n: x }}) }}""",
        """for (k, o) in r { o.id == k }
        for e in refs { r.has(e) }
        for o in r where o.s == "a" { o.n > 0 }
        for o in r, b in r where o.«s == b.s¦n == b.n» { o.id == b.id }
        for o in r { (refs.values |> count(e => e == o.id)) < o.n }
        (r.values |> all(o => o.n == 1)) «&&¦||» (r.values |> all(o => o.n != 1 || o.s == "a"))
        """
        + "\n".join(f"for old -> new in r {{ {test} }}" for test in CHANGES),
    ),
    "tuples": _Theme(
        "a: Map<Int, Int> [persistent]  tk: Map<(Int, String), Int>"
        " [persistent«¦¦, references(_key[0] -> a, cascade)¦, references(_key[0] -> a)»]"
        "  ck: Map<String, Int> [persistent]",
        """(k: Int) { a.set(k, «0¦a[k] ?? 0») }
        (k: Int, id: String) { require «a.has(k) && !tk.has((k, id))¦k > 0» else "no"
            tk.set((k, id), «1¦k»)  a.set(k, (a[k] ?? 0) + 1) }
        (k: Int) { for e in tk.keys |> filter(e => e[0] «==¦>¦<=» k) {
            tk.delete(«e¦(e[0], e[1])¦(e[0], "a")») }  a.delete(k) }
        (k: Int) { a.delete(k) }
        (k: Int, id: String) { a.set(k, tk.keys |> count(e => e «<¦<=¦>¦==¦!=» (k, id))) }
        (id: String) { let e = tk.keys |> find(e => e[1] == id)
            if e != () { tk.set(e, e[0]) } }
        (k: Int, n: Int) { ck.set("{k}«/¦-¦»{n}", k)  ck.set("{k * 10 + 1}«/¦»{n}", n) }""",
        """tk.keys |> all(e => a.has(e[0]))
        for (k, held) in a { held «==¦>=» (tk.keys |> count(e => e[0] == k)) }
        for (e, held) in tk { held «==¦<=» e[0] }
        for (k, held) in a { held > 0 || !tk.has((k, "a")) }""",
    ),
    "rounding": _Theme(
        "d: Map<String, Decimal> [persistent]  part: Map<String, Decimal> [persistent]",
        f"""(id: String, fee: Decimal) {{ «require fee > 0 else "no"¦»
            d.set(id, «fee¦decimal(fee, 2, {_MODE})¦round(fee, «1¦2»)»)  part.delete(id) }}
        (id: String, n: Int) {{ require n >= 0 && n <= «2¦5» else "no"
            part.set(id, decimal((d[id] ?? decimal("0.0")) * n / «2¦3¦(n + 1)», «2¦2¦0»,
            {_MODE})) }}
        (id: String, fee: Decimal) {{ d.set(id, «round¦floor¦ceil»(fee) + (to_int(fee) ?? 0)) }}
        (id: String, fee: Decimal, n: Int) {{ part.set(id, «fee / n¦n / fee¦fee / -3¦idiv(n *
            n, «2¦n + 1»)») }}""",
        """for e in «d¦part» { e «>=¦>» 0 }
        for (k, e) in part { e <= (d[k] ?? 0) }
        for e in «d¦part» { e == decimal(e, 2) }""",
    ),
    "uuids": _Theme(
        "u: Map<String, String> [persistent]  c: Map<String, Int> [persistent]",
        """(id: String) { u.set(«uuid()¦uuid()¦"k{uuid()}"¦id», id)
            c.set(id, (c[id] ?? 0) + 1) }
        (n: Int) { let i = uuid()  u.set(«i¦uuid()», i)
            c.set(i, if u.has(i) { 1 } else { «1¦2» }) }
        (ids: List<String>) { let i = uuid()  c.set(i, 0)  for e in ids { u.set(«i¦uuid()», i)
            c.set(i, (c[i] ?? 0) + 1) } }
        (req: Request) [user] { c.set("a", if req.user == () { -1 } else { c["a"] ?? 0 }) }
        (who: Request) { c.set("a", if who.user == () { -1 } else { c["a"] ?? 0 }) }""",
        """(c[_id] ?? 0) == (u.values |> count(e => e == _id))
        for e in c { e «>= 0¦<= 1» }
        for (k, e) in u { k != e }""",
    ),
    "strings and times": _Theme(
        "w: Map<String, String> [persistent]  spans: Map<String, Span> [persistent]",
        """(id: String, name: String) {
            w.set(id, «lowercase¦uppercase¦trim»(«name¦trim(name)¦w[id] ?? "B"»)) }
        (id: String, at: DateTime, n: Int) { «require n > 0 else "no"¦»
            let start = «at¦utc_now()¦datetime(n)»
            spans.set(id, {
            start, end: «start + n¦start - n¦add_days(start, n)¦add_months(start, n)» }) }
        (id: String, n: Int) { let o = spans[id] ?? fail(404, "no")
            spans.set(id, { ...o, end: datetime(parse_time(o.end) + «1¦n») }) }
        (name: String) { if «starts_with¦ends_with¦contains»(name, "a") { w.set("a", name) } }
        (name: String) { w.set("b", to_string(to_int(name) ?? len(name))) }""",
        """for e in w { e == «lowercase¦uppercase¦trim»(e) }
        for e in w { e != "«A¦a¦12»" }
        for e in spans { e.start «<¦<=» e.end }""",
    ),
    "declarations": _Theme(
        "g: Map<String, Int« [ge(0)]¦»> [persistent]  ds: Map<String, Draft> [persistent]"
        "  p: Map<String, Int> [persistent]",
        """(id: String, drafts: List<Draft>) { for e in drafts { p.set(id, e.n - «1¦2»)
            «ds.set(id, e)¦» }  if !ds.has(id) { ds.set(id, { n: 1, s: "a" }) } }
        (id: String) { p.set(id, «g[id]¦ds[id]?.n» ?? len(ds[id]?.s ?? "a") - 1) }
        (id: String, patch: Patch<Draft>) { ds.set(id, {
            ...(ds[id] ?? fail(404, "no")), ...patch }) }
        (id: String) { require g.has(id) else "no"  g.set(id, 1)  p.set(id, «1¦-1») }""",
        """for e in «p¦p¦g» { e «>= 0¦<= 3» }
        for e in ds { «e.s != ()¦e.n > 0¦e.n < 3» }
        !g.has(_id) || p.has(_id)""",
    ),
    "variants": _Theme(
        "pays: Map<String, Pay> [persistent]  by: Map<Color, Int> [persistent]"
        "  both: Map<(Color, Int), Int> [persistent]",
        """(id: String, pay: Pay) { require «pay != Paid(-1)¦pay != Due¦(match pay {
            Paid(e) -> e > 0  Due -> true })» else "no"  pays.set(id, pay) }
        (id: String, color: Color) { by.set(«color¦Red», match pays[id] ?? Due { Paid(e) -> e
            Due -> 0 })  both.set((color, 1), 1) }
        (id: String, n: Int) { if pays[id] «==¦!=» Paid(n) {
            pays.set(id, «Due¦Paid(abs(n))») } }
        (n: Int) { for e in by.keys { if e == Blue { by.set(e, «1¦n»)
            both.delete((e, 1)) } } }""",
        """for e in pays { e != «Due¦Paid(-1)» }
        for (k, e) in by { «k == Red¦e >= 0» }
        both.keys |> all(e => by.has(e[0]))""",
    ),
}
_CART = 'let o = carts[id] ?? fail(404, "no")'
_STAY = 'let o = stays[id] ?? fail(404, "no")'
SEPARATE_THEMES = {
    "loop variables": _Theme(
        "due: Map<String, Int> [persistent]  paid: Map<String, Int> [persistent]",
        """(id: String, drafts: List<Draft>) { let x = 4  let y = 0  for e in drafts {
            let part = min(e.n, «x¦x¦4»)  x -= part  «¦¦if x == 1 { break }¦if x == 1 { continue }»
            y += «part¦part¦e.n» }  due.set(id, x)  paid.set(id, y) }
        (id: String) { let x = 0  while x «<¦<¦<=» 4 { x += 1 }  due.set(id, 4 - x)
            paid.set(id, x) }
        (id: String, drafts: List<Draft>) { let y = 0  for e in drafts { y += e.n
            require y <= «4¦5» else "no"  paid.set(id, y) }  «paid.set(id, y)¦»
            due.set(id, 4 - y) }
        (id: String, drafts: List<Draft>) { let y = 0  for e in drafts { for f in drafts {
            y = «max(y, f.n)¦y + e.n» } }  paid.set(id, y)  due.set(id, 4 - y) }""",
        """for e in due { e >= 0 }
        for e in paid { e <= 4 }
        for (k, e) in due { e + (paid[k] ?? 0) == 4 }""",
    ),
    "batches and visits": _Theme(
        "r: Map<Int, Row> [persistent]  c: Map<String, Int> [persistent]",
        """(id: String) { let i = next_id()  r.set(i, { id: «i¦i¦i¦1», n: 1, s: id })
            c.set(id, (c[id] ?? 0) + 1) }
        (id: String) { each 50 o in r.values |> filter(o => o.«n < 2¦n < 2¦s == id») {
            r.set(o.id, { ...o, n: o.n + 1 })  «¦let b = r[o.id + 1]  if b != () { r.delete(b.id)
            c.set(b.s, (c[b.s] ?? 0) - 1) }» } }
        (id: String) { for o in r.values |> filter(o => o.s == id) { r.delete(o.id)
            c.set(o.s, (c[o.s] ?? 0) - 1)  «¦break¦r.delete(o.id + 1)» } }
        (id: String) { c.set(id, 0)  for o in r.values |> filter(o => o.s == id) {
            c.set(id, 0)  «¦if o.n > 1 { continue }»  r.delete(o.id)  «¦break» } }""",
        """for o in r { o.n <= 2 }
        for (k, e) in c { e == (r.values |> count(o => o.s == k)) }
        for e in c { e >= 0 }
        for old -> new in r { old == () || new == () || new.s == old.s }""",
    ),
    "line items": _Theme(
        "carts: Map<String, Cart> [persistent]",
        f"""(id: String, drafts: List<Draft>) {{ let y = 0  for e in drafts {{ y += «e.n¦e.n¦1» }}
            carts.set(id, {{ lines: drafts, saved: «drafts¦drafts¦reverse(drafts)», n: y }}) }}
        (id: String) {{ {_CART}  carts.set("b", {{ ...o«¦¦, lines: reverse(o.lines)¦, n: 1» }}) }}
        (id: String) {{ {_CART}  let kept: List<Draft> = []  let y = 0  for e in o.lines {{
            if e.n > «0¦2» {{ kept = push(kept, e) }}  y += e.n }}
            carts.set(id, {{ lines: kept, saved: kept, n: y }}) }}
        (id: String) {{ {_CART}
            carts.set(id, {{ ...o, lines: push(o.lines, {{ n: 2 }}), n: o.n + «2¦1» }}) }}
        (id: String) {{ {_CART}  carts.set(id, {{ ...o, lines: «o.saved¦take(o.lines, 1)» }}) }}""",
        """for o in carts { o.lines == o.saved }
        for o in carts { o.n == «sum_by(o.lines, "n")¦sum(o.lines |> map(e => e.n))» }
        for o in carts { o.n «>=¦>» 0 }""",
    ),
    "dates": _Theme(
        "stays: Map<String, Stay> [persistent]",
        f"""(id: String, day: Date, n: Int) {{ require n «>¦>¦>=» 0 && n < 2 else "no"
            stays.set(id, {{ start: day,
            end: «day + n * 1d¦add_days(day, n)¦add_months(day, n)» }}) }}
        (id: String, day: Date) {{ {_STAY}  require o.start «<¦<=» day else "no"
            require day - o.start <= «29d¦30d» else "no"  stays.set(id, {{ ...o, end: day }}) }}
        (id: String) {{ stays.set(id, {{ start: today(), end: today() «+¦+¦-» 1d }}) }}
        (id: String, at: DateTime) {{
            stays.set(id, {{ start: date(at), end: date(at + «1d¦12h») }}) }}""",
        """for e in stays { e.start «<¦<=» e.end }
        for e in stays { days_between(e.start, e.end) <= «29¦31» }
        for e in stays { e.start + 1d <= e.end }""",
    ),
    "respelled keys": _Theme(
        "c: Map<«UUID¦UUID¦String», Int> [persistent]",
        """(spelled: Any, second: Any) { require "{spelled}" != "{second}" else "no"
            let x = c[second] ?? 0  c.set(spelled, (c[spelled] ?? 0) - 1)
            c.set(second, «x¦(c[second] ?? 0)» + 1) }
        (spelled: Any) { if !c.has(spelled) { c.set(spelled, 0) } }
        (spelled: Any) { if c[spelled] == 0 { c.delete(spelled) } }
        (n: Int) { for k in c.keys { c.set(k, 0) } }""",
        """sum(c.values) == 0
        sum(c.values) <= 0
        for e in c { e < 2 }""",
    ),
}
"""Themes that make up a program on their own."""
_CHOICE = re.compile("«([^«»]*)»")


def generate_typed_program(seed: int, only: str = "") -> Generated:
    rng = random.Random(seed)
    parts, handlers, rules = [], [], []
    themes = rng.sample(list(_THEMES.values()), rng.choice((1, 1, 1, 2)))
    chosen_themes = [SEPARATE_THEMES[only]] if only else themes
    for theme in chosen_themes:
        parts.append(f"memory {{ {theme.slots} }}")
        own = _lines(theme.handlers)
        handlers += own[:2] + rng.sample(own[2:], rng.randint(1, 2))
        rules += rng.sample(_lines(theme.rules), 3)
    parts += (f'rule "rule {at}" {one.strip()}' for at, one in enumerate(rules))
    parts += (f"on h{at}{one.strip()[:-1]}\n        () }}" for at, one in enumerate(handlers))
    text, choices = "\n    ".join(parts), 1
    while choices:
        text, choices = _CHOICE.subn(lambda found: rng.choice(found[1].split("¦")), text)
    return Generated(f"{_TYPES}cell Random {{\n    {text}\n}}\n", bool(only))


def _lines(text: str) -> list[str]:
    """Split a text into lines, and join those that are indented further."""
    return text.replace("\n" + " " * 12, "  ").splitlines()

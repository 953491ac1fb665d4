"""Seeded random pipelines over one slot, and the programs that run them in several forms."""

from random import Random

TYPES = """
cell type Level { variants { Low, Mid, High } }
cell type Place { zip: String }
cell type Line { count: Int, level: Level }
cell type Row {
    id: Int, a: Int, b: Int, due: Int?, name: String, live: Bool, level: Level
    tags: List<String>, place: Place, price: Decimal, lines: List<Line>
}"""
PARAMS = "x: Int, maybe: Int?, word: String"
FORMS = ("plain", "let", "result", "argument")
WORDS = ["9", "10", "ann", "Ann", "ann b|o,%41é", ""]

CONDITIONS = """\
r.a == x; r.a == x; r.b < x; x <= r.b; r.due != x; r.live; !r.live; r.due == (); r.id % 3 == 0
(r.due != () && r.due > x); (maybe == () || r.b > maybe); (maybe == () || r.a == maybe)
contains([x, 2, x], r.a); contains(r.tags, word); lowercase(r.name) == lowercase(word)
contains(split(r.name, " "), word); starts_with(r.name, "an"); r.name > word; r.place.zip == word
r.level == Mid; r.level != Low; (r.a == x || r.b == x); (r.b > x || (r.b == x && r.id > 20))
(r.b, r.id) <= (x, 20); !(r.b < x); (r.due ?? 0) == x; !marks.has((x, r.id)); _owned(r, x + 1)
r.a == (marks.get((x, x)) ?? 1); any(r.tags, t => t == word); any([1, x], v => r.b == v)
get_status(r.id) == "done"; (match r.level { Low -> true  _ -> r.live })
(if x > 1 { r.live } else { r.b == 0 }); r.a < r.b; r.a * 2 - r.b >= x; len(r.tags) == x
(r.due != () && r.due + r.a > x); slice(r.name, 0, 1) == word; "{r.a}{r.b}" == word
(r.a == 0 || idiv(r.b, r.a) > 1); any(r.lines, l => l.level == High && l.count > r.a); r.due != ()
all(split(word, " "), w => contains(r.tags, w)); sum_by(r.lines, "count") > x; r.name != word"""
ORDERS = """\
sort_by("b"); sort_by("b", "desc"); sort_by("due"); sort_by("name", "desc"); sort_by("level")
sort_by("b", "id"); sort_by("live", "desc", r => r.place.zip); sort_by(r => (r.a, -r.b)); reverse()
sort_by(r => r.id % 5); sort_by("due", if x > 1 { "desc" } else { "asc" })
sort_by(r => r.due == (), "due"); sort_by(if x > 1 { "b" } else { "name" }, "desc"); sort_by("name")
sort_by("b", "desc", "id", "desc"); sort_by(r => r.price * r.a)"""
REPORTS = """\
sum_by("price"); avg_by("price"); avg_by("due"); sum_by(r => r.price * r.b); map(r => r.b) |> sum()
agg("name", "price:sum", "price:min", "price:max"); agg("due", "due:avg", "name:min", "due:max")
agg("level", "live", "due:sum", "id:count"); agg("level", "b:sum") |> sort_by("level")
agg(r => r.id % 4, "price:avg"); agg(r => { zip: r.place.zip, big: r.b > 2 }, "a", "count")
agg(r => match r.level { Low -> "low"  _ -> r.name }, "b:min"); group_by(r => r.a + x)
sum_by(r => r.lines |> filter(l => l.level != Low) |> map(l => l.count * r.a) |> sum())
agg("a", "price:sum") |> sort_by("price_sum", "desc") |> take(x)
agg(r => marks.get((1, r.a)), r => { big: r.b > 2 }, "level", "price:max", "due:avg")
agg(r => marks.has((1, r.id)), "b:sum"); sum_by(r => if r.live { r.b } else { -1 })
map(r => { n: r.a + 1, p: r.price }) |> filter(m => m.n > x) |> agg("n", "p:sum")
map(r => { id: r.id, p: r.price }) |> sort_by("p", "desc") |> take(3)
map(r => { id: r.id, d: r.due }) |> max_by("d"); map(r => r.a - r.b) |> count(d => d == x)"""
ENDS = """\
take(3); take(3); take(clamp(x, 0, 4)); drop(2) |> take(2); first(); last(); len(); len()
reverse() |> take(2) |> reverse(); drop(2) |> first()
slice(1, 4); slice(-2); map(r => r.id); map(r => r.id) |> take(4); map(r => r.b) |> last()
map(r => marks.get((1, r.id))) |> drop(1) |> take(2); map(r => r.b) |> filter(b => b > 1) |> take(2)
any(r => TEST); all(r => TEST); find(r => TEST); count(r => TEST); count(r => r.a == x)
distinct("a"); map(r => r.level) |> distinct(); map(r => r.tags) |> flatten() |> distinct()
distinct("name") |> sort(); agg("level", "count"); agg("due", "id:count"); sum_by("b")
agg("live", "b:sum", "name:max"); max_by("due"); min_by("name"); max_by(r => r.level)
reduce(0, (n, r) => 2 * n + r.b); filter(r => r.b > x) |> select("id") |> take(2)
map(r => r.b) |> sort() |> last(); map(r => r.name) |> sort("desc") |> take(3)"""
KEY_CONDITIONS = """\
k[0] == x; k[0] == x; k[1] == x; k[0] > x; k[1] < 9; k > (x, 6); contains([0, x], k[0])
(k[0] == 1 || k[1] == 6); k[1] % 2 == 0"""
KEY_ENDS = """\
take(3); last(); len(); map(k => k[1]); map(k => k[0]) |> distinct(); any(k => TEST)
sort_by(k => k[1], "desc") |> take(2)"""
LOOPS = [
    "for r in ROWS { if TEST { return r.id } }\n-1",
    "let n = 0\nfor r in ROWS { if TEST { n = 2 * n + r.id } }\nn",
    "let n = 0\nfor r in ROWS { if TEST { continue }\nn += r.id\nif n > 99 { break } }\nn",
    "let n = 0\nfor r in ROWS { n = 2 * n + (marks.get((1, r.id)) ?? 0) }\nn",
]


class RandomQuery:
    """A random pipeline, which ends in a builtin or in a loop."""

    def __init__(self, rng: Random, ends: str = ENDS):
        def pick(options):
            return rng.choice(options.replace("\n", "; ").split("; "))

        is_keys = rng.random() < 0.15
        name, conditions = ("k", KEY_CONDITIONS) if is_keys else ("r", CONDITIONS)
        self.source = "marks.keys" if is_keys else "rows.values"
        self.stages = [
            f"filter({name} => {' && '.join(pick(conditions) for _ in range(rng.randint(1, 2)))})"
            for _ in range(rng.choice([0, 1, 1, 1, 2]))
        ]
        sorts = rng.choice([0, 0, 0, 0, 0, 1] if ends is REPORTS else [0, 0, 1, 1, 2])
        self.stages += [pick(ORDERS) for _ in range(0 if is_keys else sorts)]
        rng.shuffle(self.stages)
        self.end = f"ROWS |> {pick(KEY_ENDS if is_keys else ends)}"
        self.end = rng.choice(LOOPS) if not is_keys and rng.random() < 0.12 else self.end
        self.end = self.end.replace("TEST", pick(conditions))
        self.cut = rng.randint(0, len(self.stages))

    def text(self, source, start=0):
        return self.end.replace("ROWS", " |> ".join([source, *self.stages[start:]]))

    def handlers(self, name, form):
        """Return the handler `name` in one of its equivalent forms, and any helper."""
        first = " |> ".join([self.source, *self.stages[: self.cut]])
        item = "Row" if self.source == "rows.values" else "List<Int>"
        body, helper = {
            "plain": (self.text(self.source), ""),
            "naive": (self.text(f"({self.source} + [])"), ""),
            "let": (f"let part = {first}\n{self.text('part', self.cut)}", ""),
            "result": (
                self.text(f"_{name}(x, maybe, word)", self.cut),
                f"on _{name}({PARAMS}) {{ {first} }}",
            ),
            "argument": (
                f"_{name}({first}, x, maybe, word)",
                f"on _{name}(part: List<{item}>, {PARAMS}) {{ {self.text('part', self.cut)} }}",
            ),
        }[form]
        return f"on {name}({PARAMS}) {{ {body} }}\n{helper}\n"


def program_text(handlers, key="String", scale=""):
    return f"""{TYPES}
cell Shop {{
    memory {{
        rows: Map<{key}, Row> [persistent]
        marks: Map<(Int, Int), Int> [persistent]
    }}
    state life {{ initial: open  open -> done }}
    {scale}
    on put(id: Int, n: Int) {{
        let words = {str(WORDS).replace("'", '"')}
        let key = {"id" if key == "Int" else "to_string(id)"}
        if n % 8 == 0 {{
            rows.delete(key)
            return ()
        }}
        rows.set(key, {{
            id, a: n % 3, b: n % 5, due: if n % 7 < 2 {{ () }} else {{ n % 7 - 3 }},
            name: words[n % 11 % 6], live: n % 13 > 3, level: [High, Low, Mid][n % 17 % 3],
            tags: [words[n % 19 % 6], words[n % 23 % 6]] |> take(n % 29 % 3),
            place: {{ zip: words[n % 31 % 3] }},
            price: decimal(["1.5", "1.50", "-0.25", "0.25", "7", "7.000"][n % 43 % 6]),
            lines: range(0, n % 47 % 3) |> map(i => {{ count: i + 1, level: [High, Low][i] }}),
        }})
        marks.set((n % 37 % 3, id), n % 2)
        if n % 41 > 25 && get_status(id) == "open" {{ transition(id, "done") }}
    }}
    on _owned(r: Row, owner: Int) -> Bool {{
        let mine = r.a == owner - 1
        if !r.live {{ return false }}
        mine
    }}
    {"".join(handlers)}
}}"""

"""Edits of one file that change the code of the cell `Lib` in another, each in its own way.

A case has the text of `lib.cell`, and that of `main.cell` with `«before|after»`.
"""

import re
from pathlib import Path
from typing import NamedTuple

ROWS = """
cell type Row { id: Int, n: Int, name: String }
cell Lib {
    memory { rows: Map<Int, Row> [persistent, public] }
    %s
}
"""
OWNED = """
cell type Row { id: Int, owner: String }
cell Lib {
    memory { rows: Map<Int, Row> [persistent] }
    policy "owners" for row in rows { row.owner == caller.user }
    %s
}
"""


class Case(NamedTuple):
    lib: str
    main: str

    def write(self, version):
        """Write the program as it is before the edit (1) or after it (2)."""
        Path("soma.toml").write_text('[package]\nname = "app"\n')
        Path("lib.cell").write_text(self.lib)
        main = re.sub("«(.*?)\\|(?!>)(.*?)»", lambda edit: edit[version], self.main, flags=re.S)
        Path("main.cell").write_text(f"use lib\n{main}", "utf-8")


def route(body, params="", access="public", rest=""):
    return f'cell Main {{\n on go({params}) [POST "/go", {access}] {{\n{body}\n }}\n{rest}\n}}'


CASES = {
    "the roles of a session read another row": Case(
        ROWS % 'on show(id: Int) [GET "/rows/{id}", user] { rows[id] }',
        """cell Main {
            memory { granted: Map<String, List<String>> }
            on roles_of(caller: Caller) -> List<String> [session_roles] {
                granted[«caller.user|"all"»] ?? []
            }
        }""",
    ),
    "a link gets an encoded query": Case(
        ROWS % """on link(query: String) { markup("<a href='?{query}'>Next</a>") }""",
        route("Lib.link(«q|url_encode({ q })»)", "q: String"),
    ),
    "a query needs an index": Case(
        ROWS % "",
        route("rows.values |> filter(r => r.«id|n» == 1) |> take(5)"),
    ),
    "a query has another shape": Case(
        ROWS % "",
        route("rows.values |> filter(r => r.n == 1) |> «take(5)|len»"),
    ),
    "an index serves another cell's query": Case(
        ROWS % "on some(n: Int) { len(rows.values |> filter(r => r.n == n)) }",
        route('«1|rows.values |> filter(r => r.n == 1) |> sort_by("name") |> take(5)»'),
    ),
    "a helper is copied for a query": Case(
        "cell Lib { on few(xs: List<Int>) -> List<Int> { xs |> filter(x => x > 1) |> take(5) } }",
        route("few(numbers.«values|keys»)", rest="memory { numbers: Map<Int, Int> [persistent] }"),
    ),
    "a write shows which field is the key": Case(
        ROWS
        % """on names() [GET "/names", public] {
            rows.values |> take(5) |> map(r => rows[r.id]?.name)
        }""",
        route("rows.set(«1|row.id», row)", "row: Row"),
    ),
    "a job follows hidden rows": Case(
        OWNED % "on work() { 1 }\n on begin() { later work() }",
        route("«|let _ = rows[1]»\n begin()", access="user"),
    ),
    "an event follows an earlier transaction": Case(
        OWNED % "on tell(row: Row) { emit news(row) }",
        route('«|later »tell(rows[1] ?? fail(404, "none"))', access="user"),
    ),
    "straight-line code needs a helper": Case(
        ROWS % "on one(id: Int) { rows[id]?.n }",
        route("«|print(1)»\n one(1)"),
    ),
    "a key is new": Case(
        ROWS % 'on put(id: Int) { rows.set(id, { id, n: 1, name: "" }) }',
        route("let id = next_id()\n put(«id|1»)"),
    ),
    "a route gets a caller": Case(
        ROWS % 'on two(a: Int, b: Int) [GET "/two", public] { [rows[a], rows[b]] }',
        route("print(1)\n «1|two(1, 2)»"),
    ),
    "a caller passes an invalid zone": Case(
        'cell Lib { on shown(zone: String) { format_time(now_ms(), zone, "%H") } }',
        route('shown("«UTC|Nowhere»")'),
    ),
    "a failure may be passed on": Case(
        "cell Lib { on risky(n: Int) { try { 1 / n } } }",
        route("let result = risky(1)\n «result|result?»"),
    ),
    "the status of a failure is read": Case(
        "cell Lib { on risky(n: Int) { let result = try { 1 / n }\n result.error } }",
        route("let result = try { risky(1) }\n result.«error|status»"),
    ),
    "a String may be markup": Case(
        "cell Lib { on same(a: String, b: String) { a == b } }",
        route('«trim|markup»("<b>")'),
    ),
    "a stored lambda waits": Case(
        "cell Lib { on apply(f: Any) { f(1) } }",
        route("apply(x => «x|sleep(x)»)"),
    ),
    "a stored lambda cannot run early": Case(
        ROWS % "on apply(ids: List<Int>, f: Any) { ids |> map(id => f(rows[id])) }",
        route("apply([1], x => { let _ = rows[1]\n «1|random()» })"),
    ),
    "an event gets another type": Case(
        'cell Lib { on events() [GET "/events", public] { sse("news") } }',
        route('publish("news", «1|"text"»)'),
    ),
    "a program subscribes": Case(
        ROWS % 'on touch(id: Int) [POST "/touch", public] { rows.delete(id)\n emit touched(id) }',
        route('«print|subscribe»("ws://peer.example")'),
    ),
    "a policy runs a loop": Case(
        "cell Lib { on total(n: Int) { let i = 0\n while i < n { i += 1 }\n i } }",
        route(
            "notes[1]",
            access="user",
            rest="memory { notes: Map<Int, Int> [persistent] }\n"
            'policy "some" for n in notes { _allowed(n) }\n'
            "on _allowed(n: Int) { «n|total(n)» > 1 }",
        ),
    ),
    "a loop becomes a job": Case(
        ROWS % "on sweep() { each 10 id in rows.keys { rows.delete(id) } }",
        route("«1|later sweep()»"),
    ),
    "a download has a later check": Case(
        'cell Lib { on export(n: Int) { require n > 0 else 403 "no"\n'
        "let rows = [{ n }]\n stream_csv(rows) } }",
        route("«export(1)|let file = export(1)\n print(1)\n file»"),
    ),
    "a handler is called indirectly": Case(
        "cell Lib { on scale(x: Float) { x * 2.0 } }",
        route('«scale(1.0)|delegate("Lib", "scale", 1.0)»'),
    ),
    "a helper runs under policies": Case(
        OWNED % "on size() { rows.len }",
        route("size()", access="user«|, bypass_policies»"),
    ),
    "a program sends events": Case(
        OWNED % "",
        route('«1|publish("news", 1) [caller]»', access="user"),
    ),
    "an attribute hides a type": Case(
        ROWS % "on first_row() -> Row? { rows[1] }",
        route("1", rest="on «other|Row»() { 1 }"),
    ),
    "a record renames a field of a rule": Case(
        "cell Lib { memory { rows: Map<Int, Any> [persistent] }\n"
        'rule "positive" [enforced] for row in rows { row.n > 0 } }',
        "cell type Other { n: Int «|[was m]» }\n" + route("1"),
    ),
    "a record gets a default": Case(
        "cell Lib { on make() -> Point { Point { x: 1 } } }",
        "cell type Point { x: Int, y: Int = «0|1» }\n" + route("1"),
    ),
    "a field gets another type": Case(
        "cell Lib { on half(p: Point) { p.x + p.x } }",
        "cell type Point { x: «Int|Float» }\n" + route("1"),
    ),
    "a nested record gets a wire name": Case(
        'cell Lib { on wrap(p: Line) [POST "/wrap", public] { { p } } }',
        'cell type Point { x: Int «|[wire("X")]» }\ncell type Line { a: Point }\n' + route("1"),
    ),
    "a constant changes": Case(
        "cell Lib { on size() { SIZE } }",
        "const SIZE = «1|2»\n" + route("1"),
    ),
    "a callee waits": Case(
        "cell Lib { on outer() { Main.inner() } }",
        route("1", rest="on inner() { «1|sleep(1ms)» }"),
    ),
    "an inlined helper changes": Case(
        ROWS % "on some() { rows.values |> filter(r => Main.wanted(r)) |> take(5) }",
        route("1", rest="on wanted(r: Row) { r.n == «1|2» }"),
    ),
    "a receiver is added": Case(
        "cell Lib { on tell() { emit told(1) } }",
        route("1", rest="on «other|told»(n: Int) { sleep(1ms) }"),
    ),
    "a job gets a timeout": Case(
        "cell Lib { on start_job() { later Main.work() } }",
        route("1", rest='on work() [outside, effects, python("os:getpid")«|, timeout(5s)»]'),
    ),
    "a caller breaks a constraint": Case(
        "cell type Page { size: Int [ge(1), le(9)] }\n"
        + ROWS
        % """on _same(page: Page) -> Page { page }
        on some(page: Page) [POST "/some", public] { rows.values |> take(_same(page).size) }""",
        route("some({ ...page«|, size: n» })", "page: Page, n: Int"),
    ),
    "a slot gets a cascade": Case(
        ROWS % "on drop_rows(ids: List<Int>) { for id in ids { rows.delete(id) } }",
        "cell type Child { parent: Int }\n"
        + route(
            "1",
            rest="memory { kids: Map<Int, Child> "
            "[persistent, references(parent -> rows«|, cascade»)] }",
        ),
    ),
    "a write makes the check of a proved rule costly": Case(
        ROWS
        % """memory { links: Map<Int, Row> [persistent] }
        rule "same" [proved] for link in links { rows[link.n]?.name == link.name }
        rule "positive" for row in rows { row.n > 0 }
        on put(row: Row) { rows.set(row.id, row) }""",
        route('Lib.put({ ...(rows[1] ?? fail(404, "no row")), «n: 1|name: "a"» })'),
    ),
    "a foreign rule reads more": Case(
        ROWS % 'on put(row: Row) [POST "/put", public, bounded] { rows.set(1, row) }',
        route(
            "1",
            rest='rule "few" [enforced] _few()\n'
            "on _few() { !rows.has(0)«| && !rows.has(7) && !rows.has(8)» }",
        ),
    ),
    "the rows of a slot get another type": Case(
        "cell Lib { on xs() { points.values |> filter(p => p.x == p.x) |> take(5) } }",
        "cell type Point { x: «Int|String» }\n"
        + route("1", rest="memory { points: Map<Int, Point> [persistent, public] }"),
    ),
    "a helper keeps the List that a loop passes to it": Case(
        "cell Lib { on xs() { let xs = [0] for i in [1, 2] { xs = [...xs, M.size(xs)] } xs } }",
        "cell M { memory { kept: Map<Int, List<Int>> }\n"
        "on size(xs: List<Int>) -> Int { _size(xs) }\n"
        "on _size(xs: List<Int>) -> Int { kept.set(1, «[]|xs»)\nlen(xs) } }",
    ),
    "a caller becomes a download": Case(
        OWNED.replace("caller.user", "caller.user || row.id == caller.claims.id")
        % "on n(id: Int) { rows.values |> filter(r => r.id == id) |> take(5) |> len() }",
        route('«[Lib.n(1)]|stream_jsonl([Lib.n(1)], "n.jsonl")»').replace("public", "user"),
    ),
    "a policy of another cell changes": Case(
        'cell Lib { on some() [GET "/some", user] { notes.values |> take(5) } }',
        "cell type Note { a: String, b: String }\n"
        + route(
            "1",
            rest="memory { notes: Map<Int, Note> [persistent] }\n"
            'policy "own" for n in notes { _owner(n) == caller.user }\n'
            "on _owner(n: Note) -> String { n.«a|b» }",
        ),
    ),
}

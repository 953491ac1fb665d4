"""Updates in place are invisible: generated programs give the same results if all updates copy."""

import random
import re
from itertools import cycle, product

import pytest

from somac.codegen import generate, load_in_memory
from somac.codegen.analysis.escape_analysis import EscapeAnalysis
from somac.codegen.analysis.ownership import OwnershipAnalysis
from somac.load import load_text
from somac.manifest import Manifest
from somac.typecheck import infer
from somart import App, SomaError, StandaloneEngine
from somart.core.context.call_context import SYSTEM, Identity
from somart.core.storage.interface import Conflict

HANDLERS = 25
WALKS = 6
DECLARATIONS = """
cell type Acc { items: List<Int>, more: List<Int> }
cell type Line { qty: Int [le(6)], note: String = "none" }
cell type Cart { lines: List<Line>, groups: Map<String, List<Line>> }
cell type Short { items: List<Int> [max_length(4)], more: List<Int [le(6)]> }
cell A {
    memory { rows: Map<String, Any>, secrets: Map<String, Int>, numbers: Map<Int, Int> }
    policy "hidden" for secret in secrets { caller.user == "owner" }
    on prepare() { secrets.set("a", 5) numbers.set(1, 1) numbers.set(2, 2) rows.set("seed", [3]) }
    on _add_visible(xs: List<Int>) [per_user] { push(xs, secrets["a"] ?? 0) }
    on _add_secret(xs: List<Int>, x: Int) [bypass_policies] {
        xs = _add_visible(xs)
        require x % 4 != 3 else "Late"
        if x % 4 == 1 { _add_secret(xs, 0) } else { xs }
    }
    on _add_line(cart: Cart, x: Int) -> Cart { { ...cart, lines: push(cart.lines, { qty: x }) } }
    on _file(g: Any, k: String, x: Int) { let old = g[k] ?? [] { ...g, "{k}": push(old, x) } }
    on _grow(tree: Any, depth: Int) {
        if depth <= 0 { { ...tree, n: len(tree) } }
        else { { ...tree, k0: _grow(tree.k0 ?? {}, depth - 1) } }
    }
    on _add_sizes(xs: List<Int>, ys: List<Int>) { xs = push(xs, 0) push(xs, len(ys)) }
    on _backtrack(xs: List<Int>, d: Int) -> List<Int> {
        if d <= 0 { return xs }
        let deeper = _backtrack(xs, d - 1)
        push(push(xs, 0), len(deeper))
    }
    on _short(r: Short) -> Int { len(r.items) }
    on _int_groups(g: Map<String, List<Int [le(6)]>>) -> Int { len(g) }
    on _float_groups(g: Map<String, List<Float>>) -> String { to_json(g) }
    on _widened(g: Any, k: String) -> Map<String, List<Float>> {
        { ...g, "{k}": push(g[k] ?? [], 1) }
    }
    on _add(xs: List<Int>, x: Int) -> List<Int> { push(xs, x) }
    on _add_new(xs: List<Int>, x: Int) { if contains(xs, x) { return xs } _add(xs, x) }
    on _add_all(xs: List<Int>, ys: List<Int>) { for y in take(ys, 3) { xs = [...xs, y] } xs }
    on _add_or_fail(xs: List<Int>, x: Int) { xs = push(xs, x) require x % 3 != 2 else "Odd" xs }
    on _add_and_store(xs: List<Int>, x: Int) { rows.set("kept", xs) push(xs, x) }
    on _add_stored(xs: List<Int>, x: Int) { push(xs, if rows.has("kept") { x } else { 0 }) }
    on _add_default(x: Int, xs: List<Int> = [7]) { for j in range(0, 2) { xs = xs + [x] } xs }
    on _count_down(xs: List<Int>, x: Int) -> List<Int> {
        if x <= 0 { xs } else { _count_down(push(xs, x), x - 1) }
    }
    on _collect(acc: Acc, x: Int) -> Acc { Acc { ...acc, items: push(acc.items, x) } }
    on _put(m: Map<String, Int>, k: String, x: Int) -> Map<String, Int> { { ...m, "{k}": x } }
    on _small(m: Map<String, Int [le(5)]>, k: String) -> Int { m[k] ?? 0 }
    on _total(xs: List<Int [le(6)]>) -> Int { len(xs) }
    on _floats(m: Map<String, Float>) -> String { to_json(m) }
    on _same(x: Any) { x }
    on _compared(old: Any, new: Any) { rows.set("compared", to_json(old)) new }
    on _items(acc: Any) { acc.items }
    on _unwrapped(x: Any) { x = push(x, 0) x[0] }
"""
LIST_UPDATES = """
push(L, N)
[...L, N]
L + [N]
L |> push(N) |> push(N)
_add(L, N)
_add_new(L, N)
_add_all(L, OTHER)
_add_or_fail(L, N)
_add_and_store(L, N)
_add_stored(L, N)
_add_default(N)
_count_down(L, 2)
_compared(VALUE, push(L, N))
_add_visible(L)
_add_secret(L, i)
_add_visible(_add_secret(L, i))
WALK(L, 2)
WALK(L, 1)
push(WALK(L, 1), N)
if i >= 0 { let t = L ; let u = push(t, N) ; PEEK u } else { [] }
if i >= 0 { let t = push(L, N) ; if i == 1 { t } else { OTHER } } else { [] }
match L { () -> []  t -> push(t, len(t)) }
reduce(take(OTHER, 2), L, (a, x) => { let t = push(a, x) ; PEEK t })
reduce(take(L, 2), L, (a, x) => { if x == 1 { return push(a, N) } WALK(a, 1) })
reduce([1, 2], L, (a, x) => push(a, len(OTHER)))
reduce([1, 2], L, (a, x) => { for y in [x, x] { a = push(a, y) } a })
numbers.values |> reduce(L, (a, x) => push(a, x))
if N % 2 == 0 { push(L, N) } else { L }
if N % 2 == 0 { OTHER } else { [...L, N] }
match N % 2 { 0 -> push(L, N)  _ -> L }
push(if i == 1 { OTHER } else { L }, N)
L + take(OTHER, 2)
L
OTHER
[]
reduce([1, 2], L, (a, x) => push(a, x + len(a)))
reduce([1, 2], L, (acc, val) => [...acc, val])
reduce([1, 2], L, (a, x) => { rows.set("step", a) push(a, x) })
reduce([1, 2], { a: L, b: [] }, (p, x) => { a: push(p.a, x), b: p.a }).b
"""
NUMBERS = """
i
i + 1
len(OTHER)
last(OTHER) ?? 0
_small(m, k)
_total(xs)
_total(r.items)
_short(r)
_int_groups(g)
g[k]?[0] ?? 0
len(pair[0])
idiv(6, 3 - i)
count([1, 2], x => contains(xs, x))
sum_by([1, 2], x => len(xs))
"""
UPDATES = """
xs = LIST(xs)
xs = LIST(xs)
ys = LIST(ys)
xs += [N]
r = { items: LIST(r.items), more: LIST(r.more) }
r = { ...r, items: LIST(r.items) }
r = Acc { ...r, more: LIST(r.more) }
r = { items: r.more, more: r.items }
r = _collect(r, N)
g = { ...g, "{k}": LIST(g[k] ?? []) }
g = { ...g, "{k}": LIST(g["k0"] ?? []) }
g = { ...g, "{k}": LIST(g[k] ?? []), k1: LIST(g["k1"] ?? []) }
m = { ...m, "{k}": N }
m = { ...m, "k{i}": N }
m = { ...m, ...{ "{k}": N } }
m = { ...m, ...given }
m = without(m, k)
m = _put(m, k, N)
m = { ...m, "{k}": _same(if i == 2 { "text" } else { i }) }
m = reduce([1, 2], m, (a, x) => { ...a, "k{x}": len(a) })
any = { ...any, "{k}": i }
any = push(any, i)
any = any[0]
any = _grow(any, 2)
any = { ...any, "{k}": { ...any[k] ?? {}, n: N } }
xs += _same([N])
g = _file(g, k, N)
g = _compared(g[k], { ...g, "{k}": LIST(g[k] ?? []) })
g = { ...g, "{_same(g)[k] ?? []}": [N], "{k}": LIST(g[k] ?? []) }
g = _same(_widened(g, k))
g = { ...g, "{lowercase(k)}": LIST(g[lowercase(k)] ?? []) }
g = match g[k] { () -> { ...g, "{k}": [N] }  t -> { ...g, "{k}": LIST(t) } }
g = reduce([0, 1], g, (a, x) => { let t = a["k{x}"] ?? [] ; { ...a, "k{x}": LIST(t) } })
pair = (LIST(pair[0]), LIST(pair[1]))
pair = (pair[1], pair[0])
floats = push(floats, N)
floats = floats + [N, N]
cart = { ...cart, lines: push(cart.lines, { qty: N }) }
cart = Cart { ...cart, groups: { ...cart.groups, "{k}": push(cart.groups[k] ?? [], { qty: N }) } }
cart = _add_line(cart, N)
"""
ALIASES = """
log = push(log, VALUE)
if i == 1 { log = [...log, VALUE] }
log = push(log, _same(VALUE))
log = push(log, to_json(VALUE))
log = push(log, _floats(m))
log = push(log, _float_groups(g))
log = push(log, _items(r))
log = push(log, _unwrapped(any))
log = push(log, [0] |> map(x => VALUE))
log = push(log, g.values)
log = push(log, group_by(g.values, x => len(VALUE)))
log = push(log, sort_by(xs, x => len(r.items), "desc"))
log = push(log, agg([0], x => xs, "count"))
require i != 3 else 422 VALUE
log = push(log, xs + (if i == 1 { xs = push(xs, 9) [] } else { [1] }))
log = push(log, (try { if i >= 0 { UPDATE UPDATE 0 } else { 1 } }).error)
later_value = x => VALUE
rows.set("k{i}", VALUE)
for x in take(xs, 2) { UPDATE }
for x in ys { if len(ys) < 9 { ys = [...ys, x] } }
if i == 2 { continue }
if i == 3 { break }
r = { items: push(r.items, i), more: if i == 1 { continue } else { r.more } }
if i == 4 { return [VALUE, log] }
"""
LOCALS = """
let t = LIST(xs) ; BETWEEN xs = LIST(t)
let t = xs ; t = LIST(t) ; BETWEEN xs = t
let t = xs ; for x in [1, 2] { t = LIST(t) ; BETWEEN } xs = t
let t = xs ; for x in [1, 2] { xs = LIST(t) ; BETWEEN }
let t = xs ; t += [N] ; BETWEEN if i != 1 { xs = t }
let t = if i == 1 { xs } else { ys } ; t = LIST(t) ; BETWEEN xs = t ; ys = LIST(ys)
let t = LIST(r.items) ; BETWEEN r = { ...r, items: LIST(t) }
let t = LIST(r.items) ; BETWEEN r = { ...r, more: t }
let { items: t, more } = r ; BETWEEN r = { items: LIST(t), more: LIST(more) }
let (t, other) = pair ; BETWEEN pair = (LIST(t), other)
let t = LIST(g[k] ?? []) ; BETWEEN g = { ...g, "{k}": LIST(t) }
let t = LIST(g[k] ?? []) ; BETWEEN g = { ...g, k0: t }
let t = g["k0"] ?? [] ; g = { ...g, "{k}": LIST(g[k] ?? []) } ; BETWEEN
let j = k ; let t = LIST(g[j] ?? []) ; j = "k0" ; g = { ...g, "{j}": t }
for j in ["k0", "k1"] { let t = LIST(g[j] ?? []) ; if j == k { g = { ...g, "{j}": t } } BETWEEN }
let u = { items: LIST(r.items), more: r.more } ; let t = u.more ; BETWEEN r = u
let u = Acc { items: r.items, more: LIST(r.more) } ; let t = LIST(r.items) ; BETWEEN r = u
let u = (LIST(pair[0]), pair[1]) ; let t = pair[0] ; BETWEEN pair = u
let t = cart.lines ; cart = { ...cart, lines: push(t, { qty: N }) } ; BETWEEN
let t = floats ; floats = push(t, N) ; BETWEEN
"""
BETWEEN = """
log = push(log, len(t))
log = push(log, t)
log = push(log, to_json(VALUE))
later_value = x => t
require i != 2 else "Second"
if i == 1 { continue }
if i == 3 { break }
if i == 4 { return [xs, t, g, r] }
let tried = try { if i >= 0 { t = push(t, N) ; require i != 1 else "First" ; 0 } else { 1 } }
UPDATE
"""
PEEKS = """
rows.set("peek", t)
rows.set("peek", len(t))
rows.set("peek", len(OTHER))
require i != 2 else "Second"
"""
STEPS = """
xs = push(xs, d)
xs = WALK(xs, d - 1)
xs = push(WALK(xs, d - 1), len(xs))
xs = reduce([1, 2], xs, (a, x) => WALK(push(a, x), d - 1))
for x in [1, 2] { xs = WALK(xs, d - 1) }
let t = WALK(xs, d - 1) ; xs = push(t, len(t))
let t = WALK(xs, d - 1) ; xs = push(xs, len(t))
let t = push(xs, d) ; if len(t) % 3 == 0 { return xs } xs = t
if len(xs) % 2 == 0 { return WALK(push(xs, d), d - 1) }
if len(xs) == 3 { rows.set("walked", xs) }
require len(xs) != 7 else "Seven"
xs = (try { WALK(xs, d - 1) }).value ?? xs
"""
OWNING = """xs = push(xs, i)
    r = { ...r, items: push(r.items, i) }
    g = { ...g, k0: push(g["k0"] ?? [], i) }
    m = { ...m, "{k}": 0 }
"""
HAZARDS = (
    "ys = [] ys = push(ys, i) let t = push(ys, 0)",
    'let t = push(xs, 0) try { if n > 0 { require i != 1 else "First" xs = t } else { xs = t } }',
    """let t = xs try { if n > 0 { xs = push(xs, 0) return idiv(1, 0) } else { return 0 } }
    log += [len(t)]""",
    """for j in ["k0", "k1"] {
        g = { ...g, "{j}": [0] } g = { ...g, "{j}": push(g[j] ?? [], 1) } log += [to_json(g)]
        let t = push(g[j] ?? [], 2)
    }
    g = {}""",
    "r = { items: r.items, more: if n > 0 { let t = push(r.items, 0) start } else { [] } }",
    'let j = "k0" let t = g[j] ?? [] j = "k{i + 1}" g = { ...g, "{j}": t }',
    'let j = "k0" let t = g t = { "{j}": push(t[j] ?? [], 0) } j = "k1" g = { ...g, "{j}": [] }',
    "xs = reduce([1, 2], xs, (a, x) => push(a, len(xs)))",
    "xs = reduce(xs, xs, (a, x) => if len(a) < 20 { push(a, 0) } else { a })",
    "xs = _backtrack(xs, 1)",
    """let j = -1 any = [push(any[0] ?? [], i)] any = { ...{}, "{0}": any[0], "{j}": any[j] }
    any = { ...any, "{0}": push(any[0], 7) }""",
    "r = { ...r, items: _compared(r, push(r.items, 0)) }",
    'g = _compared(g["k0"], { ...g, k0: push(g["k0"] ?? [], 0) })',
    'g = { ...g, "{g["k0"]}": [0], k0: push(g["k0"] ?? [], 0) }',
    "pair = (pair[0], push(pair[1], 0)) log = push(log, pair.last)",
    "xs = _add_sizes(xs, xs)",
    """let t = { ...m, "{k}": 1 } try { if n > 0 { t = { ...t, z: i * 2 } } else { () } }
    m = t _small(m, k)""",
    "try { if n > 0 { g = { ..._same(_widened(g, k)), z: [idiv(1, 0)] } } else { () } }",
    "_float_groups(g)",
    "log = push(log, sort_by(g.values, x => 0))",
    "log = push(log, try { if n > 0 { require i == 9 else 422 { xs }\n0 } else { 1 } })",
    "let t = try { if n > 0 { require i == 9 else 422 { xs }\n0 } else { 1 } }\nlog += [t]",
    "let t = xs xs = push(xs, 0) require i != 2 else 422 { t }",
    "g = _same(_widened({ ...g, given: start }, k))",
)
"""Statements that would see an update in place after `OWNING`, each in another way."""
VALUES = "xs\nys\nr\nr.items\ng\ng[k]\nm\nany\nany[0]\npair\npair[0]\nfloats\ncart\ncart.lines"
STARTS = (" = start", " = [0]", ": List<Int [le(4)]> = [0]", ' = rows["seed"]')
LISTS = "xs\nys\nr.items\nr.more\nstart"


LIST = r"LIST\(((?:[^()]|\([^()]*\))*)\)"
TABLES = {
    "UPDATE": UPDATES,
    "BETWEEN": BETWEEN,
    "PEEK": PEEKS,
    "VALUE": VALUES,
    "OTHER": LISTS,
    "N": NUMBERS,
}


def lines(table):
    """Return the entries of a table, in which ` ; ` separates statements."""
    return [line.replace(" ; ", "\n") for line in table.strip().splitlines()]


class Generator:
    """Expands the words in capitals, each time to a random line of their table."""

    def __init__(self, seed):
        self._random = random.Random(seed)

    def _choose(self, table):
        return self._random.choice(lines(table))

    def _expand(self, text):
        def replacement(match):
            if match[1]:
                # Most programs should be in place, or they would test nothing.
                update = self._random.choice(["push(L, N)", self._choose(LIST_UPDATES)])
                return self._expand(re.sub(r"\bL\b", f"({match[1]})", update))
            if match[0] == "WALK":
                return f"_walk{self._random.randrange(WALKS)}"
            if match[0] in ("BETWEEN", "PEEK") and self._random.random() < 0.4:
                return ""
            expanded = self._expand(self._choose(TABLES[match[0]]))
            return f"({expanded})" if match[0] in ("VALUE", "OTHER", "N") else f"{expanded}\n"

        words = "|".join(["WALK", *TABLES])
        return re.sub(rf"{LIST}|\b(?:{words})\b", replacement, text)

    def walk(self, number):
        """Return a helper that may call itself and the others."""
        # One helper that must copy would spoil all that call it, so most stay in their pair.
        callee = self._random.choice([f"_walk{number}", f"_walk{number ^ 1}", "WALK"])
        steps = [self._choose(STEPS) for _ in range(self._random.randint(1, 2))]
        return f"""on _walk{number}(xs: List<Int>, d: Int) -> List<Int> {{
            if d <= 0 {{ return push(xs, 0) }}
            {self._expand("\n".join(steps).replace("WALK", callee))}
            return xs
        }}"""

    def _statement(self):
        (table,) = self._random.choices([UPDATES, ALIASES, LOCALS], [2, 1, 2])
        statement = self._expand(self._choose(table))
        return f"if n > 0 {{ {statement} }}" if table is LOCALS else statement

    def _statements(self):
        statements = "\n".join(self._statement() for _ in range(self._random.randint(1, 3)))
        if self._random.random() < 0.3:
            return f"let tried = try {{ if n > 0 {{ {statements}\n0 }} else {{ 1 }} }}"
        return statements

    def handler(self, name, statements=""):
        body = self._expand(statements) or self._statements()
        loop = f'for i in range(0, n) {{ let k = "k{{i % 2}}"\n{body} }}'
        if self._random.random() < 0.3:
            loop = f"for round in range(0, 2) {{ {loop}\nlog = push(log, [xs, r, g, m, cart]) }}"
        if self._random.random() < 0.4:
            loop = f"let outcome = try {{ if n > 0 {{ {loop}\n0 }} else {{ 1 }} }}"
        return f"""on {name}(n: Int, start: List<Int>, given: Map<String, Int>) {{
            let xs{self._random.choice(STARTS)}
            let ys = {self._random.choice(["xs", "[1]"])}
            let r = {{ items: ys, more: {self._random.choice(["ys", "[]"])} }}
            let g = {{ "k{{n % 1}}": start }}
            let m{self._random.choice([" = given", " = {}", ": Map<String, Int> = given"])}
            let any: Any = _same({{ k0: {{}} }})
            let pair = (start, ys)
            let floats: List<Float> = [0.5]
            let cart: Cart = {{ lines: [], groups: {{}} }}
            let log: List<Any> = [_same(start)]
            let later_value = x => _same(x)
            {loop}
            let others = [pair, floats, cart, later_value(0), secrets["a"]]
            return [xs, ys, r, g, m, any, log, others, start, given, rows.values]
        }}"""


def conflict_once(engine):
    """Make each transaction run a second time, with the same arguments and stored values."""
    commit, is_first = engine.commit, cycle([True, False])

    def commit_or_conflict(transaction):
        if next(is_first):
            raise Conflict
        return commit(transaction)

    engine.commit = commit_or_conflict


def outcomes(text, count, is_strict):
    """Return the generated code, and the result or error of each handler for each size."""
    program = load_text(text).program
    generated = generate(program, Manifest(), runtime="somart")
    assert infer(program).are_enforced == is_strict
    results = {}
    engine = StandaloneEngine()
    conflict_once(engine)
    with App(load_in_memory(generated), engine) as app:
        app.call("A", "prepare", [], SYSTEM)
        for number, size in product(range(count), (2, 3, 6)):
            arguments = [[1, 2], {"k0": 1}]
            try:
                result = app.call("A", f"run{number}", [size, *arguments], Identity("guest"))
                results[number, size] = repr(result)
            except SomaError as error:
                results[number, size] = f"error: {error}"
            assert arguments == [[1, 2], {"k0": 1}]
    return "".join(module.text for module in generated.modules), results


def compare(seed, monkeypatch, bodies=("",) * HANDLERS):
    generator = Generator(seed)
    handlers = [generator.handler(f"run{number}", body) for number, body in enumerate(bodies)]
    walks = map(generator.walk, range(WALKS))
    # A type error makes the generator distrust all declared types.
    is_strict = seed % 3 != 0
    mistake = "" if is_strict else 'on wrong() -> Int { "text" }'
    scale = "scale { replicas: 2 }" if seed % 2 else ""  # helpers that use a slot then wait
    text = "\n".join([DECLARATIONS, *walks, *handlers, mistake, scale, "}"])
    code, in_place = outcomes(text, len(bodies), is_strict)
    assert code.count("std.CopyOnWrite()") >= len(bodies) // 3
    monkeypatch.setattr(OwnershipAnalysis, "of_region", lambda *_: [])
    monkeypatch.setattr(OwnershipAnalysis, "of_recursion", lambda *_: None)
    monkeypatch.setattr(EscapeAnalysis, "allows", lambda *_: False)
    code, copying = outcomes(text, len(bodies), is_strict)
    assert "CopyOnWrite" not in code
    assert sum(not result.startswith("error") for result in copying.values()) > len(bodies)
    for (number, size), expected in copying.items():
        assert in_place[number, size] == expected, handlers[number]


@pytest.mark.parametrize("seed", range(3))
def test_updates_in_place_are_invisible(seed, monkeypatch):
    compare(seed, monkeypatch)


def appending(statements):
    return re.sub(LIST, r"push(\1, i)", statements)


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(3))
def test_updates_copy_where_they_would_be_seen(seed, monkeypatch):
    compare(seed, monkeypatch, [OWNING + body for body in HAZARDS])


@pytest.mark.slow
@pytest.mark.parametrize("between", range(len(lines(BETWEEN))))
def test_no_use_of_a_local_variable_sees_an_update_in_place(between, monkeypatch):
    bodies = [
        appending(x).replace("BETWEEN", f"{lines(BETWEEN)[between]}\n") for x in lines(LOCALS)
    ]
    compare(between, monkeypatch, bodies)


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(3, 40))
def test_updates_in_place_are_invisible_in_many_programs(seed, monkeypatch):
    compare(seed, monkeypatch)

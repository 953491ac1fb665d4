"""Updates in place are invisible: generated programs give the same results if all updates copy."""

import random
import re
from itertools import product

import pytest

from somac.codegen import generate, load_in_memory
from somac.codegen.analysis.escape_analysis import EscapeAnalysis
from somac.codegen.analysis.ownership import OwnershipAnalysis
from somac.load import load_text
from somac.manifest import Manifest
from somac.typecheck import infer
from somart import App, SomaError, StandaloneEngine

HANDLERS = 25
DECLARATIONS = """
cell type Acc { items: List<Int>, more: List<Int> }
cell A {
    memory { rows: Map<String, Any> }
    on _add(xs: List<Int>, x: Int) -> List<Int> { push(xs, x) }
    on _add_new(xs: List<Int>, x: Int) { if contains(xs, x) { return xs } _add(xs, x) }
    on _add_all(xs: List<Int>, ys: List<Int>) { for y in take(ys, 3) { xs = [...xs, y] } xs }
    on _add_or_fail(xs: List<Int>, x: Int) { xs = push(xs, x) require x % 3 != 2 else Odd xs }
    on _add_and_store(xs: List<Int>, x: Int) { rows.set("kept", xs) push(xs, x) }
    on _add_stored(xs: List<Int>, x: Int) { push(xs, if rows.has("kept") { x } else { 0 }) }
    on _add_default(x: Int, xs: List<Int> = [7]) { for j in range(0, 2) { xs = xs + [x] } xs }
    on _count_down(xs: List<Int>, x: Int) -> List<Int> {
        if x <= 0 { xs } else { _count_down(push(xs, x), x - 1) }
    }
    on _collect(acc: Acc, x: Int) -> Acc { Acc { ...acc, items: push(acc.items, x) } }
    on _put(m: Map<String, Int>, k: String, x: Int) -> Map<String, Int> { with(m, k, x) }
    on _small(m: Map<String, Int [le(5)]>, k: String) -> Int { m[k] ?? 0 }
    on _total(xs: List<Int [le(6)]>) -> Int { len(xs) }
    on _floats(m: Map<String, Float>) -> String { to_json(m) }
    on _same(x: Any) { x }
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
if N % 2 == 0 { push(L, N) } else { L }
if N % 2 == 0 { OTHER } else { [...L, N] }
match N % 2 { 0 -> push(L, N)  _ -> L }
push(if i == 1 { OTHER } else { L }, N)
L + take(OTHER, 2)
L
OTHER
[]
reduce([1, 2], L, (a, x) => push(a, x + len(a)))
reduce([1, 2], L, p => [...p.acc, p.val])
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
idiv(6, 3 - i)
count([1, 2], x => contains(xs, x))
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
g = with(g, k, LIST(g["k0"] ?? []))
g = { ...g, "{k}": LIST(g[k] ?? []), k1: LIST(g["k1"] ?? []) }
m = { ...m, "{k}": N }
m = with(m, "k{i}", N)
m = merge(m, { "{k}": N })
m = { ...m, ...given }
m = without(m, k)
m = _put(m, k, N)
m = { ...m, "{k}": _same(if i == 2 { "text" } else { i }) }
m = reduce([1, 2], m, (a, x) => { ...a, "k{x}": len(a) })
any = with(any, k, i)
any = push(any, i)
any = any[0]
"""
ALIASES = """
log = push(log, VALUE)
if i == 1 { log = [...log, VALUE] }
log = push(log, _same(VALUE))
log = push(log, to_json(VALUE))
log = push(log, _floats(m))
log = push(log, _items(r))
log = push(log, _unwrapped(any))
log = push(log, [0] |> map(x => VALUE))
log = push(log, values(g))
log = push(log, xs + (if i == 1 { xs = push(xs, 9) [] } else { [1] }))
log = push(log, (try { if i >= 0 { UPDATE UPDATE 0 } else { 1 } }).error)
later_value = x => VALUE
rows.set("k{i}", VALUE)
for x in take(xs, 2) { UPDATE }
for x in ys { if len(ys) < 9 { ys = [...ys, x] } }
if i == 2 { continue }
r = { items: push(r.items, i), more: if i == 1 { continue } else { r.more } }
if i == 4 { return [VALUE, log] }
"""
VALUES = "xs\nys\nr\nr.items\ng\ng[k]\nm\nany\nany[0]"
LISTS = "xs\nys\nr.items\nr.more\nstart"


class Generator:
    """Expands the words in capitals, each time to a random line of their table."""

    def __init__(self, seed):
        self._random = random.Random(seed)

    def _choose(self, table):
        return self._random.choice(table.strip().splitlines())

    def _expand(self, text):
        tables = {"UPDATE": UPDATES, "VALUE": VALUES, "OTHER": LISTS, "N": NUMBERS}

        def replacement(match):
            if match[1]:
                return self._expand(re.sub(r"\bL\b", f"({match[1]})", self._choose(LIST_UPDATES)))
            expanded = self._expand(self._choose(tables[match[0]]))
            return f"{expanded}\n" if match[0] == "UPDATE" else f"({expanded})"

        return re.sub(r"LIST\(([^)]*)\)|\b(?:UPDATE|VALUE|OTHER|N)\b", replacement, text)

    def _statements(self):
        tables = self._random.choices([UPDATES, ALIASES], [2, 1], k=self._random.randint(1, 4))
        statements = "\n".join(self._expand(self._choose(table)) for table in tables)
        if self._random.random() < 0.3:
            return f"let tried = try {{ if n > 0 {{ {statements}\n0 }} else {{ 1 }} }}"
        return statements

    def handler(self, name):
        loop = f'for i in range(0, n) {{ let k = "k{{i % 2}}"\n{self._statements()} }}'
        if self._random.random() < 0.3:
            loop = f"for round in range(0, 2) {{ {loop}\nlog = push(log, [xs, r, g, m]) }}"
        if self._random.random() < 0.4:
            loop = f"let outcome = try {{ if n > 0 {{ {loop}\n0 }} else {{ 1 }} }}"
        return f"""on {name}(n: Int, start: List<Int>, given: Map<String, Int>) {{
            let xs{self._random.choice([" = start", " = [0]", ": List<Int [le(4)]> = [0]"])}
            let ys = {self._random.choice(["xs", "[1]"])}
            let r = {{ items: ys, more: {self._random.choice(["ys", "[]"])} }}
            let g = {{ "k{{n % 1}}": start }}
            let m{self._random.choice([" = given", " = {}", ": Map<String, Int> = given"])}
            let any: Any = _same({{ k0: 1 }})
            let log: List<Any> = [_same(start)]
            let later_value = x => _same(x)
            {loop}
            return [xs, ys, r, g, m, any, log, later_value(0), start, given, rows.values]
        }}"""


def outcomes(text, is_strict):
    """Return the generated code, and the result or error of each handler for each size."""
    program = load_text(text).program
    generated = generate(program, Manifest(), runtime="somart")
    assert infer(program).are_enforced == is_strict
    results = {}
    with App(load_in_memory(generated), StandaloneEngine()) as app:
        for number, size in product(range(HANDLERS), (2, 3, 6)):
            arguments = [[1, 2], {"k0": 1}]
            try:
                results[number, size] = repr(app.call("A", f"run{number}", [size, *arguments]))
            except SomaError as error:
                results[number, size] = f"error: {error}"
            assert arguments == [[1, 2], {"k0": 1}]
    return "".join(module.text for module in generated.modules), results


def compare(seed, monkeypatch):
    generator = Generator(seed)
    handlers = [generator.handler(f"run{number}") for number in range(HANDLERS)]
    # A type error makes the generator distrust all declared types.
    is_strict = seed % 3 != 0
    mistake = "" if is_strict else 'on wrong() -> Int { "text" }'
    scale = "scale { replicas: 2 }" if seed % 2 else ""  # helpers that use a slot then wait
    text = "\n".join([DECLARATIONS, *handlers, mistake, scale, "}"])
    code, in_place = outcomes(text, is_strict)
    assert code.count("std.CopyOnWrite()") >= HANDLERS // 3
    monkeypatch.setattr(OwnershipAnalysis, "of_region", lambda *_: [])
    monkeypatch.setattr(EscapeAnalysis, "allows", lambda *_: False)
    code, copying = outcomes(text, is_strict)
    assert "CopyOnWrite" not in code
    assert sum(not result.startswith("error") for result in copying.values()) > HANDLERS
    for (number, size), expected in copying.items():
        assert in_place[number, size] == expected, handlers[number]


@pytest.mark.parametrize("seed", range(3))
def test_updates_in_place_are_invisible(seed, monkeypatch):
    compare(seed, monkeypatch)


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(3, 40))
def test_updates_in_place_are_invisible_in_many_programs(seed, monkeypatch):
    compare(seed, monkeypatch)

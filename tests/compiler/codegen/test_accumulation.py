"""A loop that extends a List, Map or String does not copy or check it all in each iteration."""

import sys
import tracemalloc

import pytest

from somac.codegen import generate, load_in_memory
from somac.load import load_text
from somac.manifest import Manifest
from somart import App, SomaError, StandaloneEngine, ops
from somart.core.context.call_context import SYSTEM, Identity
from somart.core.validation.declared_types import ListType, MapType

ITERATIONS = 200
LOOPS = {
    "push": ("[]", "acc = push(acc, i)"),
    "piped push": ("[n]", "acc = acc |> push(piece)"),
    "push to a mapped List": ("range(0, 1) |> map(x => x + n)", "acc = push(acc, i)"),
    "with": ("{}", 'acc = { ...acc, "{to_string(i)}": i }'),
    "with on a Map of parameters": ('{ "{piece}": n }', 'acc = { ...acc, "{to_string(i)}": i }'),
    "a literal suffix": ('""', 'acc = acc + "x"'),
    "a parameter as suffix": ('""', "acc = acc + piece"),
    "a parameter as start": ("piece", 'acc += "{i}"'),
    "a spread": ("[]", "acc = [...acc, i]"),
    "plus": ("[]", "acc = acc + [i]"),
    "plus and assign": ("[]", "acc += [i]"),
    "a start from a helper": ("_add([], 0)", "acc = push(acc, i)"),
    "last": ("[0]", "acc = push(acc, (last(acc) ?? 0) + 1)"),
    "if": ("[]", "acc = if i >= 0 { push(acc, i) } else { acc }"),
    "match": ("[]", "acc = match i % 2 { 0 -> [...acc, i]  _ -> acc |> push(i) |> push(i) }"),
    "an early return": ("[]", "if i > n { return { all: acc } } acc = [...acc, i]"),
    "a lambda that reads": ("[]", "if !any([i], x => contains(acc, x)) { acc = [...acc, i] }"),
    "a helper": ("[]", "acc = _add(acc, i)"),
    "a helper of a helper": ("[]", "acc = _add_new(acc, i)"),
    "a helper with a loop": ("[]", "acc = _add_all(acc, [i, i])"),
    "a helper with an annotation": ("[]", "acc = _add_bounded(acc, i)"),
    "a helper of another cell": ("[]", "acc = Lists.appended(acc, i)"),
    "a helper of a helper of another cell": ("[]", "acc = Lists.appended_next(acc, i)"),
    "a try": ("[]", "let r = try { if i >= 0 { acc = [...acc, i] } else { () } }"),
    "a try with a helper": ("[]", "let r = try { if i >= 0 { acc = _add(acc, i) } else { () } }"),
    "a field": ("{ items: [], total: 0 }", "acc = { items: push(acc.items, i), total: acc.total }"),
    "a field after a spread": ("{ items: [] }", "acc = { ...acc, items: [...acc.items, i] }"),
    "a field of a record": ("Bag { items: [] }", "acc = Bag { ...acc, items: _add(acc.items, i) }"),
    "a record in a helper": ("Bag { items: [] }", "acc = _collect(acc, i)"),
    "groups": ("{}", 'let k = "{i % 3}" acc = { ...acc, "{k}": push(acc[k] ?? [], i) }'),
    "a spread of a Map": ("{}", 'acc = { ...acc, "{i}": i, "other {i}": i }'),
    "two spreads": ("{}", 'let more = { "{i}": i } acc = { ...acc, ...more }'),
    "merge": ("{}", 'acc = { ...acc, ...{ "{i}": i } }'),
    "without": ("{}", 'acc = { ...acc, "{i}": i } |> without("none")'),
    "a Map in if": ("{}", 'acc = if i >= 0 { { ...acc, "{i}": i } } else { acc }'),
    "a Map in a field": ("{ seen: {} }", 'acc = { seen: { ...acc.seen, "{i}": i } }'),
    "a Map in a helper": ("{}", 'acc = _put(acc, "{i}", i)'),
    "a Map that a helper reads": ("{}", 'acc = { ...acc, "{i}": _lookup(acc, "{i}") + 1 }'),
    "a Map that a recursion reads": ("{}", 'acc = { ...acc, "{i}": _chase(acc, "{i}", 2) }'),
    "plus an untyped value": ("[]", 'acc = acc + from_json("[1]")'),
    "plus and assign an untyped value": ("[]", 'acc += from_json("[1]")'),
    "a next value": ("[]", "let next = push(acc, i)  acc = next"),
    "a next record": ("{ xs: [] }", "let next = { n: i, xs: push(acc.xs, i) }  acc = next"),
    "a next typed record": ("Bag { items: [] }", "let b = Bag { items: acc.items + [i] }  acc = b"),
    "a field named last": ("{ xs: [], last: 0 }", "acc = { xs: push(acc.xs, acc.last), last: i }"),
    "a local name": ("[]", "let before = acc  acc = push(before, len(before))"),
    "a named group": (
        "{}",
        'let k = "{i % 3}" let ids = acc[k] ?? [] acc = { ...acc, "{k}": ids + [i] }',
    ),
    "an updated group": (
        "{}",
        'let ids = push(acc[i % 3] ?? [], i) acc = { ...acc, "{i % 3}": ids }',
    ),
    "a matched group": ("{ a: [0] }", "acc = match acc.a { () -> acc  xs -> { a: push(xs, i) } }"),
    "a computed key": ("{}", 'acc = { ...acc, "{trim(piece)}": push(acc[trim(piece)] ?? [], i) }'),
    "nested counters": (
        "{}",
        'acc = { ...acc, "{piece}": { ...acc[piece] ?? {}, "{i}": (acc[piece]?[i] ?? 0) + 1 } }',
    ),
    "a Map of records": (
        "{}",
        """let bag = acc[piece] ?? Bag { items: [] }
        acc = { ...acc, "{piece}": Bag { ...bag, items: push(bag.items, i) } }""",
    ),
    "a record taken apart": ("{ items: [] }", "let { items } = acc  acc = { items: items + [i] }"),
    "a copy beside it": (
        "{ items: [], tags: [] }",
        "let more = push(acc.tags, i)  acc = { items: push(acc.items, len(more)), tags: acc.tags }",
    ),
    "a Map that a sum reads": ("{}", 'acc = { ...acc, "{i}": sum_by([0, i], k => acc[k] ?? 1) }'),
    "a Map that a sort reads": (
        "{}",
        'acc = { ...acc, "{i}": sort_by([0], k => len(acc), "desc") }',
    ),
    "a refusal": ("[]", "acc = push(acc, i)  require i < n else 422 { errors: acc }"),
    "a failure": ("[]", "acc = push(acc, i)  if i == n { fail(422, { errors: acc }) }"),
    "a reduce": ("[]", "acc = reduce([i], acc, (xs, x) => push(xs, x))"),
    "a helper with variables": ("[]", "acc = _add_twice(acc, i)"),
    "a helper for one user": ("[]", "acc = _add_own(acc, i)"),
    "a recursive helper": ("[]", "acc = _walk(1, acc)"),
    "groups that a helper reads": (
        "{}",
        'acc = { ...acc, "{piece}": push(acc[piece] ?? [], _count(acc, piece)) }',
    ),
}
WHOLE_BODIES = {
    "reduce": "range(0, n) |> reduce([], (acc, i) => [...acc, i])",
    "reduce with a pair": "reduce(range(0, n), [], (total, val) => push(total, val))",
    "reduce with a helper": "reduce(range(0, n), [], (acc, i) => _add(acc, i))",
    "reduce to a Map": 'reduce(range(0, n), {}, (acc, i) => { ...acc, "{i}": i })',
    "reduce to a record": "reduce(range(0, n), { xs: [] }, (acc, i) => { xs: push(acc.xs, i) })",
    "while": "let acc = [] while len(acc) < n { acc = [...acc, 0] } acc",
    "try": """let acc = []
        try { if n > 0 { for i in range(0, n) { acc = [...acc, idiv(n, n - i)] } } else { () } }?
        acc""",
    "try with a Map": """let acc = {}
        try { if n > 0 { for i in range(0, n) {
            acc = if i >= 0 { { ...acc, "{i}": i } } else { acc }
        } } else { () } }?
        acc""",
    "try with a declared List": """let acc: List<Int [ge(0)]> = []
        for i in range(0, n) { let r = try { if n > 0 { acc = push(acc, i) } else { () } } } acc""",
    "try with a field": """let acc = { items: [] }
        try { if n > 0 { for i in range(0, n) { acc = { ...acc, items: _add(acc.items, i) } } }
        else { () } }?
        acc""",
    "a later lambda": "let acc = [] for i in range(0, n) { acc = push(acc, i) } map([0], x => acc)",
    "a declared Map": """let acc: Map<String, Int [ge(0)]> = {}
        for i in range(0, n) { acc = { ...acc, "{i}": i } } acc""",
    "a declared List": """let acc: List<Int [ge(0)]> = []
        for i in range(0, n) { acc = push(acc, i) } acc""",
    "a finished Map in a loop": """let acc = {} for i in range(0, n) { acc = { ...acc, "{i}": i } }
        for i in range(0, n) { _lookup(acc, "{i}") } acc""",
    "a finished Map in a lambda": """let acc = {}
        for i in range(0, n) { acc = { ...acc, "{i}": i } }
        range(0, n) |> map(i => _lookup(acc, "{i}"))""",
    "reduce with a tuple": """let (xs, total) = reduce(range(0, n), ([], 0), (pair, i) => {
        let (acc, sum) = pair  return (push(acc, i), sum + i) }) xs""",
    "reduce over a slot": """for i in range(0, n) { numbers.set(i, i) }
        numbers.values |> reduce([], (acc, i) => push(acc, i))""",
    "a tree walk": "_walk(7, [])",
    "a tree walk without a loop": "_in_order(0, n, [])",
    "a tree walk with reduce": "_fold(7, {})",
    "a mutual recursion": "_node(7, Bag { items: [] })",
    "keys that are checked": """let acc: Map<String [max_length(9)], Int> = {}
        for i in range(0, n) { acc = { ...acc, "{piece}{i}": i } } acc""",
    "entries that are widened": """let acc: Map<String, Float> = {}
        for i in range(0, n) { acc = { ...acc, "{i}": i } } acc""",
    "items that get defaults": """let acc: List<Line> = []
        for i in range(0, n) { acc = push(acc, { qty: i }) } acc""",
    "a field whose items get defaults": """let acc: Cart = { lines: [] }
        for i in range(0, n) { acc = { ...acc, lines: push(acc.lines, { qty: i }) } } acc""",
    "groups whose items get defaults": """let acc: Map<String, List<Line>> = {}
        for i in range(0, n) {
            acc = { ...acc, "{i % 2}": push(acc[i % 2] ?? [], { qty: i }) } } acc""",
}
HELPERS = """
    on _add(xs: List<Int>, x: Int) -> List<Int> { push(xs, x) }
    on _add_new(xs: List<Int>, x: Int) { if contains(xs, x) { return xs } _add(xs, x) }
    on _add_all(xs: List<Int>, ys: List<Int>) { for y in ys { xs = [...xs, y] } xs }
    on _add_bounded(xs: List<Int>, x: Int) -> List<Int> [bounded] { push(xs, x) }
    on _add_small(xs: List<Int>, x: Int) -> List<Int [le(1)]> { push(xs, x) }
    on _collect(bag: Bag, x: Int) -> Bag { { ...bag, items: push(bag.items, x) } }
    on _put(m: Map<String, Int>, k: String, x: Int) -> Map<String, Int> { { ...m, "{k}": x } }
    on _lookup(m: Map<String, Int [ge(0)]>, k: String) -> Int { m[k] ?? 0 }
    on _size(m: Map<String, Int> [max_length(3)]) -> Int { len(m) }
    on _count(m: Map<String, List<Int [ge(0)]>>, k: String) -> Int { len(m[k] ?? []) }
    on _chase(m: Any, k: String, n: Int) { if n == 0 { m[k] } else { _chase(m, k, n - 1) } }
    on _add_twice(xs: List<Int>, x: Int) { let out = _add(xs, x)  out = _add(out, x)  out }
    on _add_own(xs: List<Int>, x: Int) -> List<Int> [per_user] { push(xs, x) }
    on _walk(depth: Int, acc: List<Int>) -> List<Int> {
        acc = push(acc, depth)
        if depth > 0 { for child in [depth - 1, depth - 1] { acc = _walk(child, acc) } }
        acc
    }
    on _in_order(low: Int, high: Int, acc: List<Int>) -> List<Int> {
        if low >= high { return acc }
        let middle = idiv(low + high, 2)
        _in_order(middle + 1, high, push(_in_order(low, middle, acc), middle))
    }
    on _fold(depth: Int, acc: Map<String, Int>) -> Map<String, Int> {
        let key = len(acc)
        let children = if depth > 0 { [depth - 1, depth - 1] } else { [] }
        children |> reduce({ ...acc, "{key}": depth }, (seen, child) => _fold(child, seen))
    }
    on _node(depth: Int, acc: Bag) -> Bag { _children(depth, _collect(acc, depth)) }
    on _children(depth: Int, acc: Bag) -> Bag {
        if depth == 0 { acc } else { _node(depth - 1, _node(depth - 1, acc)) }
    }
"""
OTHER_CELL = """cell Lists {
    memory { added: Map<String, Int> }
    on appended(xs: List<Int>, x: Int) -> List<Int> { push(xs, x) }
    on appended_next(xs: List<Int>, x: Int) -> List<Int> { appended(xs, _next(x)) }
    on recorded(xs: List<Int>, x: Int) -> List<Int> { added.set("{x}", x)  push(xs, x) }
    on count() -> Int { added.len() }
    on _next(x: Int) -> Int { x + 1 }
}"""


def loop(start, step):
    return f"let acc = {start}\nfor i in range(0, n) {{ {step} }}\nacc"


def app_of(start, step, piece_type="String"):
    return app_with(loop(start, step), piece_type)


def app_with(body, piece_type="String", members=""):
    text = f"""cell type Bag {{ items: List<Int> }}
    cell type Line {{ qty: Int, note: String = "" }}
    cell type Cart {{ lines: List<Line> }}
    {OTHER_CELL}
    cell A {{ {HELPERS} {members}
        memory {{ numbers: Map<Int, Int> }}
        on _next(x: Int) -> Int {{ -1 }}
        on run(n: Int, piece: {piece_type}) {{ {body} }}
    }}"""
    generated = generate(load_text(text).program, Manifest(), runtime="somart")
    return App(load_in_memory(generated), StandaloneEngine())


def collections_in(value):
    """Yield a List or Map, and those in the entries of a Map."""
    if isinstance(value, list | dict):
        yield value
    if isinstance(value, dict):
        for item in value.values():
            yield from collections_in(item)


def size_of(value):
    return len(value) if isinstance(value, str) else sum(map(len, collections_in(value)))


def copied_items(app):
    """Run the loop, and return how many items or characters of `acc` were copied or checked."""
    copied, seen = 0, {}
    package = type(app.A).__module__.partition(".")[0]

    def trace(frame, event, arg):
        nonlocal copied
        if event == "call" and frame.f_code is ops.add.__code__:
            left = frame.f_locals[frame.f_code.co_varnames[0]]
            copied += len(left) if isinstance(left, str) else 0
        if event == "call" and frame.f_code in (
            ListType.convert.__code__,
            MapType.convert.__code__,
        ):
            copied += len(frame.f_locals["value"])
        if not frame.f_globals.get("__name__", "").startswith(package):
            return None
        # Python extends a string in place, but not while it is traced.
        for collection in collections_in(frame.f_locals.get("acc")):
            if id(collection) not in seen:
                seen[id(collection)] = collection
                copied += len(collection)
        return trace

    outer = sys.gettrace()
    sys.settrace(trace)
    try:
        result = app.call("A", "run", [ITERATIONS, "p"], Identity("guest"))
    finally:
        sys.settrace(outer)
    assert max(map(size_of, [result, *seen.values()])) >= ITERATIONS
    return copied


@pytest.mark.parametrize("name", [*LOOPS, *WHOLE_BODIES])
def test_accumulation_is_linear(name):
    # Each iteration may build a small record, and check the item that it has added.
    with app_with(WHOLE_BODIES.get(name) or loop(*LOOPS[name])) as app:
        assert copied_items(app) <= 3 * ITERATIONS


POLICY = """
    policy "hidden" for number in numbers { caller.user == "owner" }
    on store() { numbers.set(0, 7) }
    on _add_stored(xs: List<Int>) -> List<Int> [per_user] { push(xs, numbers[0] ?? 0) }
    on _add_hidden(xs: List<Int>) -> List<Int> [bypass_policies] { _add_stored(xs) }
    on _add_hidden_to(unused: Int, xs: List<Int>) -> List<Int> [bypass_policies] { _add_stored(xs) }
"""


@pytest.mark.parametrize("call", ["_add_hidden(acc)", "_add_hidden_to(i, acc)"])
def test_a_helper_that_bypasses_policies_is_linear_and_keeps_its_rights_to_itself(call):
    with app_with(loop("[]", f"acc = _add_stored({call})"), members=POLICY) as app:
        app.call("A", "store", [], SYSTEM)
        assert copied_items(app) <= ITERATIONS
        assert app.call("A", "run", [2, ""], Identity("guest")) == [7, 0, 7, 0]


@pytest.mark.parametrize(
    ("declared", "step", "problem"),
    [
        ("Cart = { lines: [] }", "{ lines: push(acc.lines, VALUE) }", r"lines\[3\].qty"),
        ("Map<String, List<Line>> = {}", "{ ...acc, a: push(acc.a ?? [], VALUE) }", r"a\[3\].qty"),
    ],
)
def test_a_nested_item_is_completed_and_checked_at_its_position(declared, step, problem):
    step = step.replace("VALUE", "{ qty: if i == 3 { piece } else { i } }")
    body = f"let acc: {declared} for i in range(0, n) {{ acc = {step} }} acc"
    with app_with(body, "Any") as app:
        (lines,) = app.A.run(5, 3).values()
        assert lines == [{"qty": number, "note": ""} for number in range(5)]
        with pytest.raises(SomaError, match=problem):
            app.A.run(5, "text")


@pytest.mark.parametrize(
    ("kind", "item"), [("Int", 2), ("List<Int>", [2]), ("Map<String, List<Int>>", {"a": [2]})]
)
def test_a_second_spelling_of_a_key_is_rejected(kind, item):
    step = "for more in take(piece, n) { acc = { ...acc, ...more } }"
    key = "6b86b273-ff34-4fce-819d-00000000000a"
    entries = [{key: item}, {key: item}, {key.upper(): item}]
    with app_with(f"let acc: Map<UUID, {kind}> = {{}} {step} acc", "Any") as app:
        assert app.A.run(2, entries) == {key: item}
        with pytest.raises(SomaError, match="two spellings"):
            app.A.run(3, entries)


@pytest.mark.parametrize("leave", ["require i < 1 else 422 { more }", "return _reject(more)"])
def test_undoing_an_update_does_not_change_the_value_of_a_failure(leave):
    body = f"""let acc = []
    let outcome = try {{ if n > 0 {{
        for i in range(0, n) {{
            acc = if i == 0 {{ push(acc, i) }} else {{
                let more = push(acc, i)
                {leave}
                more
            }}
        }}
        0
    }} else {{ 1 }} }}
    outcome?"""
    members = f"""on _reject(more: List<Int>) -> Int {{ fail(422, {{ more }}) }}
    on attempt(n: Int) -> Int {{ {body} }}"""
    with app_with("0", members=members) as app, pytest.raises(SomaError) as caught:
        app.call("A", "attempt", [2])
    assert caught.value.value == {"more": [0, 1]}


CONVERSIONS = """
    on _ints(m: Map<String, List<Int>>) -> Int { len(m) }
    on _floats(m: Any) -> Map<String, List<Float>> { { ...m, other: [] } }
    on _untyped(m: Any) -> Any { m }
"""


def test_a_check_sees_what_another_one_has_converted():
    step = """acc = { ...acc, a: push(acc.a ?? [], 1) }  _ints(acc)
    acc = _untyped(_floats(acc))  acc = { ...acc, b: [] }  _ints(acc)"""
    app = app_with(loop("_untyped({})", step), members=CONVERSIONS)
    with app, pytest.raises(SomaError, match=r"a\[0\]: expected Int"):
        app.A.run(1, "")


@pytest.mark.parametrize("converted", ["_floats(acc)", "reduce([0], acc, (m, x) => _floats(m))"])
def test_a_local_variable_does_not_see_a_conversion(converted):
    step = f"""acc = {{ ...acc, a: push(acc.a ?? [], 1) }}
    let before = acc.a  acc = _untyped({converted})  return to_json(before)"""
    with app_with(loop("_untyped({})", step), members=CONVERSIONS) as app:
        assert app.A.run(1, "") == "[1]"


@pytest.mark.parametrize(
    ("update", "piece", "problem"),
    [
        ('{ ...acc, "{i}": VALUE }', "text", "3: expected Int"),
        ('{ ...acc, "{i}": VALUE }', -1, "3: expected .*0"),
        ('{ ...acc, "0": VALUE }', -1, "0: expected .*0"),
        ('{ ...acc, ...{ "0": VALUE } }', -1, "0: expected .*0"),
        ('_put(acc, "0", VALUE)', -1, "0: expected .*0"),
    ],
)
def test_a_changed_entry_is_checked(update, piece, problem):
    update = update.replace("VALUE", "if i == 3 { piece } else { i }")
    with app_of("{}", f'acc = {update} _lookup(acc, "0")', "Any") as app:
        assert app.A.run(3, piece)
        with pytest.raises(SomaError, match=problem):
            app.A.run(5, piece)


def test_an_appended_item_is_checked_at_its_position():
    body = "let acc: List<Int [le(2)]> = [] for i in range(0, n) { acc = [...acc, i] } acc"
    with app_with(body) as app, pytest.raises(SomaError, match=r"\[3\]"):
        app.A.run(5, "")


def test_a_constraint_on_the_whole_map_is_checked():
    with app_of("{}", 'acc = { ...acc, "{i}": i } _size(acc)') as app:
        assert len(app.A.run(3, "")) == 3
        with pytest.raises(SomaError, match="_size"):
            app.A.run(4, "")


def test_copies_that_the_loop_drops_are_freed():
    with app_of("range(0, n)", "acc = drop(acc, 1)  acc = [...acc, i]") as app:
        tracemalloc.start()
        try:
            app.A.run(1000, "")
            _, peak = tracemalloc.get_traced_memory()
        finally:
            tracemalloc.stop()
    assert peak < 50 * sys.getsizeof([0] * 1000)


def test_an_aliased_list_is_copied():
    with app_of("[]", "let before = acc  acc = push(acc, i)  len(before)") as app:
        assert copied_items(app) > ITERATIONS**2 / 4


def test_a_map_that_becomes_an_item_is_copied_again():
    body = """let acc: Any = {}  let versions = []
    for i in range(0, n) {
        acc = { ...acc, k: i }  acc = push(acc, 0)
        versions = push(versions, acc[0])  acc = acc[0]
    }
    versions"""
    with app_with(body) as app:
        assert app.A.run(2, "") == [{"k": 0}, {"k": 1}]


def test_a_failed_assignment_changes_nothing():
    body = """let acc = { items: [], share: 0 }
    let outcome = try { if n > 0 {
        for i in range(0, n) { acc = { items: push(acc.items, i), share: idiv(6, 2 - i) } }
    } else { () } }
    acc.items"""
    with app_with(body) as app:
        assert app.A.run(5, "") == [0, 1]


@pytest.mark.parametrize(
    ("declared", "step"),
    [
        ("", "acc = push(acc, i + 0 * idiv(1, 2 - i))"),
        ("", "acc = acc |> push(i) |> push(idiv(1, 2 - i)) |> take(i + 1)"),
        ("", "acc = acc + [i] + (if idiv(2, 2 - i) > 9 { [0] } else { [] })"),
        (": List<Int [le(1)]>", "acc = push(acc, i)"),
        (": List<Int [le(1)]>", "acc += [i]"),
        (": List<Int [le(1)]>", "acc = if i >= 0 { [...acc, i] } else { acc }"),
        ("", "acc = _add_small(acc, i)"),
    ],
)
def test_a_failed_update_is_not_seen_after_its_try(declared, step):
    body = f"""let acc{declared} = []
    let outcome = try {{ if n > 0 {{ for i in range(0, n) {{ {step} }} }} else {{ () }} }}
    acc"""
    with app_with(body) as app:
        assert app.A.run(5, "") == [0, 1]


@pytest.mark.parametrize(
    ("declared", "step", "expected"),
    [
        ("List<Int [le(5)]> = []", "acc |> push(i) |> push(i % 2 * 9)", "[0, 0, 2, 0]"),
        ("Map<String, Int [le(5)]> = {}", '{ ...acc, "{i}": i, a: i % 2 * 9 }', "0=0 a=0 2=2"),
        ("Map<String, Int [le(5)]> = { a: 1 }", "{ ...acc, ...{ a: i, b: i % 2 * 9 } }", "a=2 b=0"),
        (
            "Map<String, Int [le(5)]> = { a: 1, b: 2 }",
            '{ ...without({ ...acc, c: 0 }, if i == 1 { "a" } else { "c" }), b: i * 9 }',
            "a=1 b=0",
        ),
    ],
)
def test_a_loop_goes_on_without_the_updates_that_failed(declared, step, expected):
    body = f"""let acc: {declared}
    for i in range(0, n) {{ let outcome = try {{ if n > 0 {{ acc = {step} }} else {{ () }} }} }}
    acc"""
    with app_with(body) as app:
        result = app.A.run(4, "")
    if isinstance(result, dict):
        result = " ".join(f"{key}={value}" for key, value in result.items())
    assert str(result) == expected


@pytest.mark.parametrize("declared", ["Int", "List<Int>", "Map<String, Int>", "Bag"])
def test_a_value_of_the_wrong_type_is_not_assigned_in_a_try(declared):
    start = {"I": "0", "L": "[0]", "M": "{ k: 0 }", "B": "Bag { items: [] }"}[declared[0]]
    body = f"""let x: {declared} = {start}
    let outcome = try {{ if n > 0 {{ x = piece }} else {{ () }} }}
    [x == {start}, outcome.error != ()]"""
    with app_with(body, "Any") as app:
        assert app.A.run(1, "text") == [True, True]


def test_a_helper_of_another_cell_uses_the_handlers_and_slots_of_its_own():
    with app_of("[]", "acc = Lists.appended_next(acc, i)") as app:
        assert app.A.run(3, "") == [1, 2, 3]
    with app_of("[]", "acc = Lists.recorded(acc, i)") as app:
        assert app.call("A", "run", [3, ""]) == [0, 1, 2]
        assert app.call("Lists", "count", []) == 3


def test_an_earlier_operand_keeps_its_value():
    with app_with("let xs = [0]  xs + (if n > 0 { xs = push(xs, 9)\n[1] } else { [] })") as app:
        assert app.A.run(1, "") == [0, 1]


def test_values_of_other_types_keep_their_meaning():
    with app_of("piece", "acc += piece", "Any") as app:
        assert app.A.run(2, 5) == 15
    with (
        app_of('""', "acc = acc + piece", "Any") as app,
        pytest.raises(SomaError, match="cannot add String and Int"),
    ):
        app.A.run(1, 5)
    with app_of('{ "{piece}": n }', "acc = { ...acc, k: i }", "Any") as app:
        assert app.A.run(2, "p") == {"p": 2, "k": 1}
    with (
        app_of("map(piece, x => x)", "acc = { ...acc, k: i }", "Any") as app,
        pytest.raises(SomaError, match="must be a Map"),
    ):
        app.A.run(1, [1])

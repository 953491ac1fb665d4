"""The typing rules, each on a small body."""

import pytest

from somac.frontend import nodes as n
from somac.load import load
from somac.typecheck import infer
from tests.support.paths import ROOT
from tests.support.programs import load_program

PROGRAM = """
cell type User { name: String, age: Int, bio: String?, boss: User? }
cell type Shape { variants { Dot, Circle(Float) } }
cell A {
    memory { users: Map<String, User> counts: Map<String, Int> notes: Map<String, String> }
    on age(u: User) -> Int { u.age }
    memory { stock: Map<(Int, String), User> }
    on reject() { require false else 404 "no" }
    on price(p: Decimal) -> Decimal { p * 2 }
    on untyped(x: Any) { x }
    on job(n: Int) -> String [outside] { "done" }
    on f(u: User, o: User?, s: String, n: Int, us: List<User>, m: Map, any: Any, sh: Shape) %s {
        %s
    }
}
"""


def messages(body, result=""):
    return [found.message for found in infer(load_program(PROGRAM % (result, body))).mismatches]


@pytest.mark.parametrize(
    ("body", "shown"),
    [
        ("us |> filter(x => x.age > 1) |> map(x => x.bio)", "List<String?>"),
        ("us |> filter(x => x.bio != ()) |> map(row => row.bio)", "List<String>"),
        ("us |> map(x => x.boss) |> filter(x => x != ())", "List<User>"),
        ('us |> group_by("name")', "Map<String, List<User>>"),
        ('us |> select("age") |> first()', "{ age: Int }?"),
        ("us |> reduce(0, (acc, val) => acc + val.age)", "Int"),
        ("{ ...u, age: 3 }", "User"),
        ("{ a: n, b: [s] }", "{ a: Int, b: List<String> }"),
        ("users.get(s) ?? u", "User"),
        ("n / 2", "Float"),
        ("if n > 0 { s } else { n }", "String | Int"),
        ("match sh { Dot -> 0\n Circle(r) -> r }", "Float"),
        ("let xs = []\nfor x in us { xs = push(xs, x.name) }\nxs", "List<String>"),
        ("let best = ()\nfor x in us { best = x }\nbest", "User?"),
        ("untyped(n)", "Any"),
        ("let r = { n, ...u, bio: s }\nr.bio", "String"),
        ("us[0]", "User"),
        ("us |> reduce(0, (sum, x) => sum + x.age)", "Int"),
        ("match us { [x, ...rest] -> rest\n _ -> us }", "List<User>"),
        ("A.age(u)", "Int"),
        ("price(n) / 3", "Decimal"),
        ("from_csv(s, User)", "List<User>"),
    ],
)
def test_inferred_types(body, shown):
    program = load_program(PROGRAM % ("", body))
    handler = [s for s in program.cells[-1].sections if isinstance(s, n.Handler)][-1]
    assert str(infer(program).of(handler.body)) == shown


@pytest.mark.parametrize(
    "body",
    [
        "if o != () { o.age }",
        "if o == () { return 0 }\no.age",
        "if o { o.age }",
        "if !(o == () || n < 0) { o.age }",
        "o == () || o.age > 1",
        'require o != () && o.age > 1 else "no"\nage(o)',
        "let known = o != ()\nif known { o.age }",
        "if o == () { o = u }\no.age",
        "match o { () -> 0\n x -> x.age }",
        "for x in us { if x.bio == () { continue }\nlen(x.bio) }",
        "while o != () { print(o.age)\no = o.boss }",
        'if (u.bio ?? "") != "" { len(u.bio) }',
        'require users.has("{n}/a") else "no"\nusers.get("{n}/a").age',
        "if !counts.has(s) { counts.set(s, 0) }\ncounts.get(s) + 1",
        'require counts.get(s) >= n else "no"\ncounts.get(s) - n',
        "users.keys |> map(k => users.get(k).age)",
        "if len(us) > 0 { first(us).age }",
        "(o ?? {}).age + (o ?? { age: 0 }).age",
        "age(any) + age(m) + m.a.b + any.c(1)",
        "age({ name: s, age: n })",
        '{ ...u, token: s, age: "hidden" }',
        'let v = if n > 0 { s } else { n }\nif type_of(v) == "Int" { v + 1 }',
        "let pair = [s, n]\npair[1] + 1",
        'let x = 1\nx = "a"\nx + "b"',
        "if o == () { reject() }\no.age",
        "let sum = 0\nfor k in users.keys { sum += users.get(k).age\nusers.delete(k) }",
        'require users.has(s) else "no"\nif n > 0 { users.delete(s) } else { users.get(s).age }',
        "for k in stock.keys { print(stock.get(k).age, k[0] + 1) }",
    ],
)
def test_correct_or_undeclared_code_gets_no_message(body):
    assert messages(body) == []


@pytest.mark.parametrize(
    ("body", "part"),
    [
        ("o.age + o.age", "`o` may be `()`"),
        ("if o == () { o.age }", "`o` may be `()`"),
        ("if o != () || n > 0 { o.age }", "`o` may be `()`"),
        ("if n > 0 { o.age } else { age(o) }", "`o` may be `()`"),
        ("if o != () { o = o.boss\no.age }", "`o` may be `()`"),
        ("let x = u\nfor i in us { print(x.age)\nx = o }", "`x` may be `()`"),
        ("if users.has(s) { users.delete(s)\nusers.get(s).age }", "may be `()`"),
        ('if users.has(s) { s = "b"\nusers.get(s).age }', "may be `()`"),
        ("first(us).age", "may be `()`"),
        ("to_int(s) + 1", "may be `()`"),
        ("u.height", "'u' has no field 'height'"),
        ("us.age", "its type is List<User>"),
        ('us |> agg("name", "aeg:sum")', "did you mean 'age'"),
        ("us |> filter(row => row.age > s)", "cannot compare Int and String"),
        ("enumerate(us) |> map(p => p.valeu)", "did you mean 'value'"),
        ("match u { {nmae} -> nmae\n _ -> 0 }", "did you mean 'name'"),
        ('match n { "a" -> 1\n _ -> 0 }', "cannot compare Int and String"),
        ("Circle(s)", "expected Float, got String"),
        ('(counts.get(s) ?? "0") + 1', "cannot apply `+`"),
        ("uppercase(n)", "argument 1 of `uppercase`: expected a String, got Int"),
        ('(notes.get(s) ?? "").title', "its type is String"),
        ('1 == "1"', "cannot compare Int and String"),
        ("{ a: 1 }.b", "has no field 'b'"),
        ("for i in n { print(i) }", "`for` takes a List"),
        ("users.set(u, s)", "key of slot 'users'"),
        ('users.set(s, u |> without("age"))', "field 'age' of 'User' is missing"),
        ("users.set(s, { ...u, token: s })", "'User' has no field 'token'"),
        ("if n > 0 { u = { ...u, age: s } }\nusers.set(s, u)", "expected Int, got String"),
        ("us[s]", "index: expected Int, got String"),
        ('u["aeg"]', "did you mean 'age'"),
        ("users.set(s, { ...u, nmae: s })", "did you mean 'name'"),
        ("price(1.5)", "expected Decimal, got Float"),
        ("price(1) * 1.5", "cannot apply `*` to Decimal and Float"),
        ("stock.get((s, n))", "expected Int, got String"),
        ("stock.has(s)", "expected (Int, String)"),
        ("for x in us { n += x.age\nusers.set(s, n) }", "expected User, got Int"),
        ("(o ?? n).age", "its type is Int"),
        ("later job(s)", "parameter 'n' of 'job'"),
        ('delegate("A", "age", n)', "expected User, got Int"),
        ("each 10 x in us { print(x.aeg) }", "did you mean 'age'"),
    ],
)
def test_one_mistake_gets_one_message(body, part):
    (message,) = messages(body)
    assert part in message


@pytest.mark.parametrize(
    ("body", "count"),
    [
        ('if n < 0 { return response(404, "no") }\nif n < 1 { return { error: s } }\nn', 0),
        ("while true { if n > 0 { return n } }", 0),
        ("us |> count(x => { return true })", 0),
        ("if n > 0 { n }", 1),
        ("if n > 0 { return s }\nn", 1),
        ("for x in us { if x.age > 1 { return x.age } }", 1),
        ("let x = n", 1),
    ],
)
def test_every_return_path_matches_the_declared_result(body, count):
    assert len(messages(body, "-> Int")) == count


@pytest.mark.parametrize(
    ("callback", "count"),
    [
        ("job_done(n: Int, result: String)", 0),
        ("job_done(n: Int, result: Int)", 1),
        ("job_failed(n: String, error: Map)", 1),
        ("job_failed(n: Int, error: String)", 1),
    ],
)
def test_a_callback_accepts_what_its_job_passes(callback, count):
    assert len(messages(f"later job(1) }} on {callback} {{")) == count


@pytest.mark.parametrize(
    "body",
    [
        "let a = { x: n }\n" + "a = { x: a, y: a }\n" * 60 + "age(a.x)",
        "let a = n\n" + "for x in us { let b = a\n" * 30 + "a = [a]\nb = [b]" + " }" * 30,
        "let a = n\nlet b = s\n" + "a = [a]\nb = [b]\n" * 390 + "if n > 0 { a = b }",
    ],
    ids=["doubling type", "nested loops", "deep type"],
)
def test_types_that_keep_growing_become_dynamic(body):
    assert len(messages(body)) <= 1


EXAMPLES = ROOT / "examples"


@pytest.mark.parametrize("path", sorted(EXAMPLES.glob("*/*.cell")), ids=lambda p: p.parent.name)
def test_the_examples_have_no_mismatches(path):
    assert infer(load(str(path)).program).mismatches == []

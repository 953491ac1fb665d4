"""The ways in which a value can get to its use, for the checks that follow values."""

WAYS = {  # statements that get `x` to USE as `y`
    "let": "let y = x; USE",
    "assignment": 'let y = ""; y = x; USE',
    "if": "let y = if n > 0 { x } else { x }; USE",
    "match": "let y = match n { 0 -> x, _ -> x }; USE",
    "record": "let r = { a: x }; let y = r.a; USE",
    "record beside a client's text": "let r = { a: x, b: other }; let y = r.a; USE",
    "update": "let r = { ...{ a: other }, a: x }; let y = r.a; USE",
    "destructuring": "let { y } = { y: x }; USE",
    "tuple": "let (y, _) = (x, other); USE",
    "variant": "let y = match Boxed(x) { Boxed(inner) -> inner }; USE",
    "try": "let y = try { x }.value ?? x; USE",
    "loop": 'let y = ""; for v in [x] { y = v }; USE',
    "shadowing": "for other in [x] { let y = other; USE }",
    "lambda": "let f = v => v; print(f(other)); let y = f(x); USE",
    "map": "let y = first([x] |> map(v => v)) ?? x; USE",
    "helper": "print(_same(other)); let y = _same(x); USE",
    "helper with return": "let y = _returned(x); USE",
    "helper that tests another value": "let y = _guarded(x, n); USE",
    "helper that counts": "let y = _counted(x); USE",
    "helper with a lambda": "print(_applied(v => v, other)); let y = _applied(v => v, x); USE",
    "helper with a record": "let y = _wrapped(x, other).a; USE",
}
DISTANT_WAYS = {  # A485 is advice about a route's own writes, so it does not follow these
    "use in a lambda": "let f = y => { USE }; f(x)",
    "use in a helper": "_use@(x, n) }; on _use@(y: String, n: Int) { USE",
    "job": "later _use@(x, n) }; on _use@(y: String, n: Int) { USE",
    "job with a record": "later _use@({ a: x, b: other }) }; on _use@(r: Pair) { let y = r.a; USE",
    "slot": 'kept@.set(n, { a: x, b: other }) }; on _use@() { let y = kept@[1]?.a ?? ""; USE',
}
HELPERS = """
    on _same(s: String) -> String { s }
    on _returned(s: String) -> String { return s }
    on _guarded(s: String, n: Int) -> String { require n > 0 else 400 "no"  s }
    on _counted(s: String) -> String { hits.set("all", 1)  s }
    on _applied(f: Any, s: String) -> String { f(s) }
    on _wrapped(a: String, b: String) -> Pair { { a, b } }
"""

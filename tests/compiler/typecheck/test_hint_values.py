"""Following a hint for foreign syntax gives the value that the foreign code has.

Where Python has the construct, it computes the intended value.
"""

import json
import math
import time
from base64 import b64encode
from urllib.parse import quote

import pytest

from somac.frontend.syntax.foreign_syntax import hints
from tests.compiler.check.foreign_programs import messages, result

N = 7
NAME = " ada  L "
XS = [3, 1, 2, 1]
USER = {"name": "Bo", "age": 20, "city": "Bern"}
OLD_ROW = {"name": "Cy", "age": 30, "city": "Rome"}
PROGRAM = f"""cell A {{
    memory {{ users: Map<String, Map>  counts: Map<String, Int>  log: List<String> }}
    on follow(id: String, n: Int, name: String, xs: List<Int>, user: Map) {{
        %s
    }}
    on run() {{
        users.set("u", {json.dumps(OLD_ROW)})
        follow("u", {N}, "{NAME}", {XS}, {json.dumps(USER)})
    }}
}}"""

VALUES = {
    "removed-native": N // 2,
    "removed-native-buffer": [0] * 3,
    "removed-native-map": {**USER, "visits": 1},
    "removed-native-string": "ab",
    "sql-select": [OLD_ROW],
    "sql-like": NAME.startswith("Ada"),
    "lambda": [x * 2 for x in XS],
    "colon-block": "many",
    "comprehension": [x * 2 for x in XS if x > 1],
    "computed-key": {**USER, NAME: 1},
    "switch": "more",
    "match-arm": "more",
    "unless": None,
    "elif": "more",
    "keyword-block": "many",
    "self": OLD_ROW,
    "multiple-results": {"n": N, "name": NAME},
    "pass": None,
    "yield": [x * 2 for x in XS],
    "interpolation": f"{NAME} has {N} items",
    "raw-string": any(map(str.isdigit, NAME)),
    "bytes": b64encode(b"abc").decode(),
    "number": N * 1_000_000,
    "non-null": OLD_ROW,
    "media-type": "image/jpeg",
    "regex": "-ada-L-",
    "cast": int("12"),
    "type-test": isinstance(N, int),
    "conversion": list(map(str, XS)),
    "slice": XS[1:3],
    "list-spread": [*XS, 4],
    "membership": N in XS,
    "equality": USER is not None,
    "default": USER["name"] or "anonymous",
    "pattern_alternatives": "many",
    "tuple_pattern": False,
    "logic": N > 1 and (N < 9 or NAME == "Ada"),
    "not": N != 9,
    "null": USER is None,
    "chained-comparison": 1 < N < 5,
    "power": N**3,
    "shift": N << 1,
    "division": N // 2,
    "leading-dot": N * 0.5,
    "quotes": "Ada",
    "typography": N - 1 <= 5,
    "format": f"{NAME} has {N} items",
    "pad-start": str(N).zfill(3),
    "pad-end": NAME.ljust(10),
    "to-string": str(N),
    "to-number": int("12"),
    "digits": NAME.isdigit(),
    "to-bool": bool(XS),
    "empty": not XS,
    "blank": not NAME.strip(),
    "length": len(XS),
    "count": XS.count(2),
    "round": f"{19.899:.2f}",
    "math": max(abs(N), 1),
    "extremes": [min(XS), max(XS)],
    "sum": sum(XS),
    "range": list(range(N)),
    "repeat": "-" * N,
    "sort": [OLD_ROW],
    "reverse": XS[::-1],
    "distinct": list(dict.fromkeys(XS)),
    "contains": 2 in XS,
    "quantifiers": any(x > 2 for x in XS),
    "all": all(x > 2 for x in XS),
    "flat-map": [y for x in XS for y in (x, x)],
    "group": {"Rome": [OLD_ROW]},
    "keys": list(USER),
    "entries": list(map(list, USER.items())),
    "get": USER.get("age", 0),
    "equals": N == 2,
    "case": NAME.upper(),
    "lowercase": NAME.lower(),
    "capitalize": NAME.capitalize(),
    "trim": NAME.strip(),
    "trim-start": NAME.lstrip(),
    "trim-end": NAME.rstrip(),
    "search": NAME.startswith("A"),
    "replace": NAME.replace(" ", "-"),
    "split": NAME.split(" "),
    "lines": NAME.splitlines(),
    "join": ", ".join(map(str, XS)),
    "substring": NAME[0:1],
    "characters": list(NAME),
    "json": json.dumps({"name": NAME}),
    "strftime": time.strftime("%Y-%m-%d", time.gmtime(0)),
    "environment": "eu",
    "url": quote(NAME),
    "error": OLD_ROW,
    "slot-has": True,
    "slot-length": 1,
    "query": [x * 2 for x in XS if x > 1],
    "with": USER | {"age": 37, NAME: 1},
    "merge": USER | {"age": 37},
    "list": [*XS, 4],
    "top": XS[:2],
    "bottom": XS[-N:],
    "nth": XS[1],
    "filter-by": [OLD_ROW],
    "count-by": 0,
    "pluck": [OLD_ROW["age"]],
    "reduce-pair": sum(XS),
    "format-date": time.strftime("%Y-%m-%d", time.gmtime(86400)),
    "logarithm": math.log(1),
    "word-count": [{"word": "tea", "count": 2}, {"word": "for", "count": 1}],
    "is-type": isinstance(N, int),
    "slot-list": [OLD_ROW],
}
"""The value of each example that is an expression."""
EFFECTS = {
    "sql-insert": ("users[id]", {"name": NAME, "age": 36}),
    "sql-update": ("users[id]", USER | {"age": 37}),
    "sql-delete": ("users.len", 0),
    **dict.fromkeys(("sql-transaction", "throw", "assert", "loop"), ("n", N)),
    **dict.fromkeys(("removed-ensure", "removed-bare-reason"), ("n", N)),
    "element-update": ("counts[name]", 1),
    "slot-append": ("log.list", [NAME]),
    "duration": ("delay", 5 * 60 * 1000),
    "catch": ("result.value", 1 // N),
    "conditional": ("size", "big"),
    "destructuring": ("[a, b]", [1, 2]),
    **dict.fromkeys(("variable", "local-constant", "typed-variable", "sigil"), ("total", 0)),
    **dict.fromkeys(("continuation", "semicolon"), ("total", N + 1)),
    "element-assignment": ("user", USER | {"age": 37, NAME: 1}),
    "increment": ("n", N + 1),
    "compound-assignment": ("n", N % 2),
    "new": ("event.tags", list(dict.fromkeys(XS))),
    "boolean": ("done", True),
    "map-set": ("user", USER | {NAME: 1}),
    "append": ("xs", [*XS, 4]),
    "prepend": ("xs", [4, *XS]),
    "extend": ("xs", [*XS, 4, 5]),
    "pop": ("[item, xs]", [XS[-1], XS[:-1]]),
    "pop-first": ("[item, xs]", [XS[0], XS[1:]]),
    "remove": ("xs", [x for x in XS if x != 2]),
    "map": ("counts", {"pens": 1}),
    "slot-set": ("users[id]", USER),
    "slot-set-default": ("users[id]", {"u": OLD_ROW}.setdefault("u", USER)),
    "slot-delete": ("users.len", 0),
}
"""For each example that is a statement, an expression and its value afterwards."""
PRINTED = {
    "removed-native-input": ["done"],
    "counting-loop": list(map(str, range(N))),
    "loop-variables": [f"{i} {x}" for i, x in enumerate(XS)],
    "for-each": list(map(str, XS)),
    "for-each-call": list(map(str, XS)),
    "print": [f"total: {N}"],
}
DECLARATIONS = ("//", "use ", "cell ", "test ", "on ", "memory ", "state ", "every ", "const ")
NO_FIXED_VALUE = {"delay", "retry", "await", "http", "response", "time", "uuid"}
NO_FIXED_VALUE |= {"detached-audience", "status-result", "date-part"}
NO_FIXED_VALUE |= {"now", "load-template", "read-files", "http-get", "http-post"}
NO_FIXED_VALUE |= {"removed-signal-statement"}
"""`test_removed_forms.py` runs those of the last two lines, in the surroundings that they need."""


def value_of(body: str) -> object:
    text = PROGRAM % body
    if body in ("user == ()", "user != ()"):  # only an optional value can be `()`
        text = text.replace("user: Map)", "user: Map?)")
    assert messages(text) == []
    return json.loads(result(text))


def test_every_example_with_a_value_is_tested():
    runnable = {name for name, hint in hints().items() if not hint.example.startswith(DECLARATIONS)}
    assert runnable == {*VALUES, *EFFECTS, *PRINTED, *NO_FIXED_VALUE}


@pytest.mark.parametrize("name", VALUES)
def test_an_expression_has_the_intended_value(name, monkeypatch):
    monkeypatch.delenv("REGION", raising=False)
    assert value_of(hints()[name].example) == VALUES[name]


@pytest.mark.parametrize("name", EFFECTS)
def test_a_statement_has_the_intended_effect(name):
    probe, intended = EFFECTS[name]
    assert value_of(f"{hints()[name].example}\nreturn {probe}") == intended


@pytest.mark.parametrize("name", PRINTED)
def test_a_statement_prints_the_intended_lines(name, capsys):
    value_of(hints()[name].example)
    assert capsys.readouterr().out.splitlines() == PRINTED[name]


@pytest.mark.parametrize(
    ("foreign", "name"),
    [
        ("user.set(name, 1)", "map-set"),
        ("user[name] = 1", "element-assignment"),
        ("counts[name] += 1", "element-update"),
        ("foreach x in xs { print(x) }", "for-each"),
        ("set(xs)", "distinct"),
        ("xs.pop()", "pop"),
        ("xs.shift()", "pop-first"),
        ("xs.unshift(4)", "prepend"),
        ("xs.extend([4, 5])", "extend"),
        ("xs.every(x => x > 2)", "all"),
        ("bool(xs)", "to-bool"),
        ("xs.isEmpty()", "empty"),
        ("user.items()", "entries"),
        ("Object.entries(user)", "entries"),
        ("name.lower()", "lowercase"),
        ("name.capitalize()", "capitalize"),
        ("name.lstrip()", "trim-start"),
        ("name.rstrip()", "trim-end"),
        ("name.zfill(3)", "pad-start"),
        ("users.setdefault(id, user)", "slot-set-default"),
    ],
)
def test_similar_functions_each_get_their_own_hint(foreign, name):
    [problem] = messages(PROGRAM % foreign)
    assert problem.fix == f"for example, `{hints()[name].example}`"

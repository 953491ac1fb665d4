"""Gives long inputs to every builtin, and to the operators that walk a value.

`test_long_inputs.py` counts the work between two polls, and `bench/wide/stalls.py` times it.
"""

import json
from functools import cache
from random import Random
from typing import NamedTuple

from somac.frontend.catalogue.builtin_signatures import kinds_in
from tests.compiler.typecheck.argument_trials import program, templates

TYPES = """
cell type Shape { variants { Circle(Int) } }
cell type Person [camel_case] { first_name: String }
cell type Sheet { rows: List<Row> }
cell type Series { id: List<Float> }
"""


def _shuffled(count):
    return Random(1).sample(range(count), count)


def _fields(field):
    return lambda count: "&".join(map(field.format, range(count)))


INPUTS = {
    # name: (type, the value with `n` parts, the most parts that the default limits allow)
    "Ints": ("List", _shuffled, 749_000),
    "small Floats": ("List", lambda n: [1e-7] * n, 749_000),
    "Strings": ("List", lambda n: [f"{at:x}<" for at in _shuffled(n)], 749_000),
    "pairs": ("List", lambda n: [[at, 1] for at in range(n)], 249_000),
    "records": ("List", lambda n: [{"id": at, "name": f"n{at}"} for at in _shuffled(n)], 149_000),
    "one long record": ("List", lambda n: [{"id": _shuffled(n)}], 749_000),
    "wide Map": ("Map", lambda n: {f"{at}": [at, "a"] for at in _shuffled(n)}, 100_000),
    "Map of a List": ("Map", lambda n: {"id": _shuffled(n)}, 749_000),
    "words": ("String", lambda n: "ab " * n, 2_790_000),
    "one word": ("String", lambda n: "1" * n, 8_380_000),
    "accents": ("String", lambda n: "É ß " * n, 1_390_000),
    "ideographs": ("String", lambda n: "漢" * n, 2_790_000),
    "escapes": ("String", lambda n: "<%41/&{a}$1,'" * n, 640_000),
    "Thai": ("String", lambda n: "ก่" * n, 1_390_000),
    "names": ("String", lambda n: "a:" * n, 4_190_000),
    "lines": ("String", lambda n: "a\n" * n, 2_790_000),
    "JSON": ("String", lambda n: json.dumps([{"a": 1, "b": 2}] * n), 370_000),
    "JSON of Ints": ("String", lambda n: f"[{'1,' * n}1]", 4_190_000),
}
TYPED_INPUTS = {
    "people": ("List<Person>", lambda n: [{"firstName": "a"}] * n, 74_000),
    "series": ("Series", lambda n: {"id": [0.5] * n}, 290_000),
    "counts": ("Map<Int, Int>", lambda n: dict.fromkeys(map(str, _shuffled(n)), 1), 100_000),
}
FORMS = {
    "form of rows": ("Form<Sheet>", _fields("rows[{}][name]=a"), 9_999),
    "form of escapes": ("Form<Row>", lambda n: f"id=1&name={'%3C' * n}", 2_790_000),
    "form of keys": ("Map<Int>", _fields("k{}=1"), 9_999),
}
ALL_INPUTS = INPUTS | TYPED_INPUTS | FORMS

OPERATORS = {
    # body: the types of `x`
    "x": "List Map String",
    "response(200, x)": "List Map String",
    'response(200, x, "Content-Type", "text/plain")': "List Map",
    'response(200, markup("{x}"), "Content-Type", "text/xml")': "String",
    "len([x == x, x != x])": "List Map String",
    "len([x < x])": "String",
    'len("{x}")': "List Map",
    "len([...x, 1])": "List",
    "len({ ...x, a: 1 })": "Map",
    "for item in x { return 1 }\n0": "List Map String",
    "len(sort([x, x]))": "String",
    'len([markup("<p>{x}</p>")])': "List Map String",
    "len([markup(\"<p title='{x}' style='{x}'></p>\")])": "List Map String",
    "len([markup(\"<a href='{x}'></a>\")])": "String",
    "len([markup(\"<a href='/a/{x}'></a>\")])": "String",
    "len([markup(\"<a href='/a?{x}'></a>\")])": "Map String",
}
TYPED_BODIES = ("len([x])", "x", "len(to_json(x))", "len([same_TYPE(x)])", "len([x == x])")
_QUERIES_OF_PEOPLE = (
    'len(sort_by(x, "first_name"))',
    'len(sort_by(x, "first_name", "asc", p => len(p.first_name)))',
    'len(agg(x, "first_name", "count"))',
    "len(group_by(x, p => p.first_name))",
)
"""Rows of a declared type take other paths than untyped ones."""
_FOR_LATER_PARAMETERS = ("Ints", "records", "wide Map", "escapes")
WITH_ADDRESSES = ("link", "subscribe", "ws_connect", "read_file", "read_files")
"""These builtins take only a name to look up, which a client must not choose."""
_ADDRESSES = ("url", "path", "folder")


class Case(NamedTuple):
    """The body of a handler whose parameter is `x`, and the name of an input for that."""

    body: str
    input: str
    builtin: str = ""


def cases():
    """Return each builtin with each input that a parameter takes, and then the operators."""
    found = []
    for template in templates():
        parameter = template.parameter
        if template.is_for_tests or template.builtin in WITH_ADDRESSES:
            continue
        if parameter.name in _ADDRESSES:
            continue
        names = INPUTS if "(_" in template.text else _FOR_LATER_PARAMETERS
        for name in names:
            kind = INPUTS[name][0]
            if parameter.is_any or {kind, f"Plain{kind}"} & kinds_in(parameter.type):
                found.append(Case(f"len([{template.call('x')}])", name, template.builtin))
    for body, kinds in OPERATORS.items():
        found += [Case(body, name) for name, (kind, *_) in INPUTS.items() if kind in kinds.split()]
    for name in TYPED_INPUTS:
        found += [Case(body.replace("TYPE", name), name) for body in TYPED_BODIES]
    found += [Case(body, "people") for body in _QUERIES_OF_PEOPLE]
    return [*found, *(Case("len([x])", name) for name in FORMS)]


@cache
def request_body(name, length):
    """Return the content type and the body with which an input of some length is sent."""
    value = ALL_INPUTS[name][1](length)
    if name in FORMS:
        return "application/x-www-form-urlencoded", value.encode()
    body = json.dumps({"x": value, "y": 1}, ensure_ascii=False, separators=(",", ":"))
    return "application/json", body.encode()


def served(chosen):
    """Return a program for some cases, and the name of each one's handler, which is its path."""
    names = {}
    lines = ['on ping() [GET "/ping", public] { 1 }', 'on sink() [POST "/", public] { 1 }']
    for name, (kind, *_) in TYPED_INPUTS.items():
        lines.append(f"on same_{name}(x: {kind}) -> {kind} {{ x }}")
    handlers = {}
    for case in chosen:
        kind = "Any" if case.input in INPUTS else ALL_INPUTS[case.input][0]
        if (case.body, kind) not in handlers:
            name = handlers[case.body, kind] = f"c{len(handlers)}"
            result = f"-> {kind}" if case.body == "x" else ""
            route = f'[POST "/{name}", public]'
            # A second parameter makes `x` a field of the body.
            params = f"x: {kind}" if case.input in FORMS else f"x: {kind}, y: Int"
            lines.append(f"on {name}({params}) {result} {route} {{ {case.body} }}")
        names[case] = handlers[case.body, kind]
    return program(lines, [TYPES]), names

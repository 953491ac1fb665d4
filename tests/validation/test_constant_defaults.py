"""A default that names a constant has the constant's value, or is reported."""

import random

import pytest
from wire_programs import Service

from somac.check import check
from somac.frontend.load import load_text
from somac.manifest import Manifest

CONSTANTS = [
    ("Date", 'date("2000-01-01")'),
    ("DateTime", 'datetime("2000-01-01T01:00:00+01:00")'),
    ("UUID", 'to_uuid("0F8FAD5B-d9cb-469f-a165-70867728950e")'),
    ("String", '"{WORD}/v{SIZE + 1}"'),
    ("String", 'WORD + "" + "s"'),
    ("List<Int>", "[SIZE * 2] + [1]"),
    ("Decimal", "SIZE * 2"),
]
SHARED = 'const WORD = "tea"\nconst SIZE = 7\n'


def arithmetic(rng, depth):
    if not depth:
        return rng.choice(["SIZE", "-SIZE", "2min", str(rng.randrange(-9, 99))])
    return f"({arithmetic(rng, depth - 1)} {rng.choice('+-*')} {arithmetic(rng, depth - 1)})"


def reported(source):
    unit = load_text(source, "a.cell", edition="2028")
    diagnostics = unit.diagnostics or check(unit.program, Manifest())
    return [item.code for item in diagnostics if item.code.startswith(("E", "W384"))]


@pytest.mark.slow
def test_a_default_equals_its_constant_at_run_time():
    rng = random.Random(1)
    cases = CONSTANTS + [("Int", arithmetic(rng, 2)) for _ in range(10)]
    source = SHARED + "\n".join(f"""const C{at} = {value}
        cell type R{at} {{ x: {kind} = C{at} }}
        cell A{at} {{
            on given(x: {kind} = C{at}) {{ [x, from_json("{{}}", R{at}).x, _inner(), C{at}] }}
            on _inner(x: {kind} = C{at}) {{ x }}
        }}""" for at, (kind, value) in enumerate(cases))
    assert reported(source) == []
    app = Service(source).app
    for at, case in enumerate(cases):
        *defaults, constant = app.call(f"A{at}", "given")
        assert defaults == [constant] * 3, case


@pytest.mark.parametrize(
    ("kind", "value", "codes"),
    [
        ("Int", "len(WORD)", ["W384"]),
        ("Int?", "idiv(SIZE, 2)", ["W384"]),
        ("String", '"{uppercase(WORD)}"', ["W384"]),
        ("Date", 'date("2000-02-30")', ["E187"]),
        ("Int [le(10)]", "SIZE * 2", ["E187"]),
        ("Int?", "()", []),
    ],
)
def test_a_constant_that_gives_no_valid_default_is_reported(kind, value, codes):
    assert reported(f"{SHARED}const C = {value}\ncell A {{ on f(x: {kind} = C) {{ x }} }}") == codes

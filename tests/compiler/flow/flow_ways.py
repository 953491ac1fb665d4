"""The ways in which a value gets to its use, for the tests of each check that follows values."""

from somac.check import check
from somac.frontend.program import Program
from somac.load import load_text
from somac.manifest import Manifest
from somac.typecheck.findings import MISMATCH

WAYS = {  # statements that get VALUE to USE as `y`, beside a NEIGHBOUR that is not used
    "variable": "let z = NEIGHBOUR; let x = VALUE; let y = x; print(z); USE",
    "record": "let r = { a: VALUE, b: NEIGHBOUR }; let y = r.a; USE",
    "lambda": "let f = v => v; print(f(NEIGHBOUR)); let y = f(VALUE); USE",
    "helper": "print(_same(NEIGHBOUR)); let y = _same(VALUE); USE }; on _same(v: TYPE) -> TYPE { v",
    "job": "later _use({ a: VALUE, b: NEIGHBOUR }) }; on _use(r: Pair) { let y = r.a; USE",
    "slot": """kept.set(1, { a: VALUE, b: NEIGHBOUR }) }
        on use() { let y = (kept[1] ?? fail(404, "not yet")).a; USE""",
}


def program_through(
    way: str,
    value: str,
    neighbour: str,
    use: str,
    *,
    of_type: str = "String",
    sections: str = "",
    declarations: str = "",
) -> Program:
    """Return a program whose cell has more `sections`, and whose handler has a String `given`."""
    statements = WAYS[way].replace("; ", "\n").replace("TYPE", of_type).replace("USE", use)
    loaded = load_text(f"""{declarations}
    cell type Pair {{ a: {of_type}, b: {of_type} }}
    cell A {{
        memory {{ kept: Map<Int, Pair> [ephemeral] }}
        {sections}
        on go(given: String) {{
            {statements.replace("VALUE", value).replace("NEIGHBOUR", neighbour)}
        }}
    }}""")
    assert loaded.program, loaded.diagnostics
    return loaded.program


def codes_through(way: str, value: str, neighbour: str, use: str, **parts: str) -> list[str]:
    """Return the codes of the diagnostics of such a program, which must have no type error."""
    diagnostics = check(program_through(way, value, neighbour, use, **parts), Manifest())
    assert MISMATCH not in [x.code for x in diagnostics], diagnostics
    return [x.code for x in diagnostics]

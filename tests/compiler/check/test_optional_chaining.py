"""Advice A347: `?.` does not skip a missing value."""

import pytest

from somart.core.errors import SomaError
from tests.compiler.check.checked_programs import app_of, findings

CELL = """
cell A {{
    memory {{ m: Map<String, Map> }}
    on ask(id: String) {{ map("value", map("n", 1)) }}
    on f(id: String, xs: List) {{ {body} }}
}}
"""


def told(body):
    return [found.fix for found in findings(CELL.format(body=body)) if found.code == "A347"]


@pytest.mark.parametrize(
    "body",
    [
        "m.get(id)?.n",
        "let row = m.get(id) row?.n",
        "(xs |> find(x => x.n == 1))?.n",
        "nth(xs, 0)?.n",
    ],
)
def test_a_missing_value_fails_and_the_suggested_fix_does_not(body):
    (fix,) = told(body)
    fails = pytest.raises(SomaError, match="cannot access field 'n' on Unit")
    with app_of(CELL.format(body=body)) as app, fails:
        app.call("A", "f", ["x", []])
    begin = body[: body.index("row?.n")] if "row?.n" in body else ""
    mended = begin + fix.removeprefix("write `").removesuffix("`")
    assert told(mended) == []
    with app_of(CELL.format(body=mended)) as app:
        assert app.call("A", "f", ["x", []]) is None


@pytest.mark.parametrize(
    "body",
    [
        "ask(id)?.n",  # the intended use of `?`
        "let row = m.get(id) if row == () { return 0 } row?.n",
        "let answer = try { ask(id) } answer?.n",
    ],
)
def test_error_propagation_gets_no_warning(body):
    assert told(body) == []

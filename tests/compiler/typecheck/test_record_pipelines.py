"""A pipeline over typed records gives what the untyped one gives, whatever the rows hold."""

import pytest

from somart.core.errors import SomaError
from tests.compiler.typecheck.typed_programs import running

PIPELINES = [
    "rows |> filter(r => r.n > 1) |> map(x => x.n * 2)",
    'rows |> filter(r => r.name == "a" && r.n % 2 == limit) |> filter(r => !r.sold)',
    "rows |> count(r => r.n == other.n || r.price / 2 > 1.0)",
    'map(rows, r => { name: r.name + "!", tags: r.tags, total: r.price * r.n, r })',
    'rows |> filter(r => r.name != "") |> map(r => 6 / r.n)',
    "[1, 2] |> map(i => rows |> count(r => r.n > i))",
    "limit > 0 && (rows |> count(r => -r.n < limit)) > 0",
]
ROW = {"name": "a", "n": 3, "price": 2.5, "sold": False, "tags": ["x"]}
ODD = ["3", True, None, 2.0, 0, [1], "", {}]
ROWS = [
    [ROW, {**ROW, "name": "", "n": 2}],
    *([ROW, {**ROW, field: value}] for field in ("name", "n", "price", "sold") for value in ODD),
    *([ROW, value] for value in ODD),
    *ODD,
]


def program(row):
    handlers = "\n".join(
        f"on f{at}(rows: List<{row}>, limit: Int, other: {row}) {{ {body} }}"
        f"\non call{at}(rows: Any, limit: Any, other: Any) {{ f{at}(rows, limit, other) }}"
        for at, body in enumerate(PIPELINES)
    )
    fields = "name: String, n: Int, price: Float, sold: Bool, tags: List<String>"
    return f"cell type Row {{ {fields} }}\ncell A {{ {handlers} }}"


def outcome(app, name, arguments):
    try:
        return repr(app.call("A", name, arguments))
    except SomaError as error:
        return f"error: {error}"


def with_float_prices(value):
    """Return arguments as a `Row` parameter receives them: an Int for a Float is converted."""
    if isinstance(value, list):
        return [with_float_prices(item) for item in value]
    if isinstance(value, dict) and type(value.get("price")) is int:
        return {**value, "price": float(value["price"])}
    return value


@pytest.mark.slow
def test_results_and_errors_are_those_of_dynamic_code():
    calls = [[rows, 1, ROW] for rows in ROWS] + [[[ROW], odd, odd] for odd in ODD]
    with (
        running(program("Row")) as typed,
        running(program("Any")) as dynamic,
    ):
        for name in (f"call{at}" for at in range(len(PIPELINES))):
            assert not outcome(typed, name, calls[0]).startswith("error")
            for arguments in calls:
                result = outcome(typed, name, arguments)
                if not result.startswith("error: parameter '"):  # rejected before it runs
                    assert result == outcome(dynamic, name, with_float_prices(arguments))

"""`min` and `max` of Dates and DateTimes."""

from itertools import product

import pytest

from tests.runtime.validation.wire_programs import diagnostics, service

ASCENDING = {
    "Date": ["0001-01-01", "2028-02-29", "2028-10-01"],
    "DateTime": [f"2028-02-29T11:00:00.{digits}Z" for digits in ("123", "12345600", "124")],
}


@pytest.mark.parametrize("kind", ASCENDING)
def test_min_and_max_follow_the_order_of_time(kind):
    api, times = (
        service(f"""cell A {{
        on span(a: {kind}, b: {kind}) -> List<{kind}> [POST "/"] {{ [min(a, b), max(a, b)] }}
    }}"""),
        ASCENDING[kind],
    )
    for a, b in product(times, times):
        assert api.post("/", {"a": a, "b": b}).json == sorted([a, b], key=times.index)


@pytest.mark.parametrize("other", ["Date", "String", "Int", "DateTime?"])
@pytest.mark.parametrize("call", ["max(a, b)", "min(b, a)"])
def test_both_times_must_have_one_type(call, other):
    reported = diagnostics(f'cell A {{ on f(a: DateTime, b: {other}) [POST "/"] {{ {call} }} }}')
    assert any(f"of `{call[:3]}`" in each.message for each in reported)


def test_a_workflow_stores_the_later_time():
    assert not diagnostics("""cell A {
        workflow remind(id: String, due: DateTime) {
            let time = max(due, utc_now())
            step resting: sleep 1s
            step waiting: sleep until time
        }
        on begin(id: String, due: DateTime) [POST "/"] { remind(id, due) }
    }""")

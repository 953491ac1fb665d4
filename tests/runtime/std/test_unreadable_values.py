"""A builtin returns the right value or fails; it never substitutes 0, `()` or its own input."""

import random
import statistics
import sys

import pytest

from somart import SomaError, ops, std
from somart.core.http.routes.response_builder import error_reply
from somart.core.model.row_fields import FieldSort
from somart.core.queries.aggregates import Aggregate
from somart.core.storage.index_keys import is_numeral
from somart.core.values import Lambda
from somart.core.values.json_codec import (
    MAX_REQUEST_MEMBERS,
    MAX_REQUEST_VALUES,
    InvalidJSON,
    parse_json,
)
from tests.support.work import hang_guard


def column(*values):
    return [{"g": "x", "n": v} for v in values]


AMOUNTS = column("12,50", 100, "7,25")
BLANKS = [*column(5, "", 70, None), {"g": "x"}]


@pytest.mark.parametrize(
    ("name", "args", "message"),
    [
        ("sum_by", (AMOUNTS, "n"), 'sum_by: row 1, field "n": "12,50" is not a number; for CSV'),
        ("sum_by", (column(1, "1,250.00"), "n"), 'row 2, field "n": "1,250.00" is not a number'),
        ("sum_by", (column(1, "Infinity"), "n"), '"Infinity" is not a number'),
        ("sum_by", ({"error": "No such file"}, "n"), "expects a List, got .*No such file"),
        ("sum_by", (column(1), "N"), 'no field "N"; the rows have "n"'),
        ("avg_by", (column(1, [2]), "n"), r'row 2, field "n": \[2\] is not a number'),
        ("agg", ([{"g": "y"}, *AMOUNTS], "g", "n:sum"), 'agg: row 2, field "n"'),
        ("agg", (AMOUNTS, "g", "n:max"), '"12,50" is not a number'),
        ("max_by", (column(5, "n/a", 70), "n"), 'row 2, field "n": "n/a" is not a number'),
        ("max_by", (column("12,50", "7,25"), "n"), '"12,50" is not a number'),
        ("sort_by", (column("12,50", "7,25"), "n"), '"12,50" is not a number'),
        ("sort_by", (column([2], [1]), "n"), "neither a number nor a String"),
        ("round", (None,), r"round: \(\) is not a number"),
        ("floor", ("19,99",), 'floor: "19,99" is not a number'),
        ("min", ("a", 1), 'min: "a" is not a number'),
        ("clamp", ("x", 1, 5), 'clamp: "x" is not a number'),
        ("idiv", ("x", 2), 'idiv: "x" is not a number'),
        ("take", ([1], "many"), 'take: "many" is not a number'),
        ("random", ("x",), 'random: "x" is not a number'),
        ("shl", (2**70, 1), "does not fit in 64 bits"),
        ("pow_mod", (2, -1, 4), "2 has no inverse modulo 4"),
        ("to_int", ("9" * 4001,), "more than 4,000 digits"),
        ("to_float", ("1e999",), "out of Float range"),
        ("from_json", ("[" + "9" * 4001 + "]",), "more than 4,000 digits"),
        ("base64_decode", ("?",), "not base64"),
    ],
)
def test_an_unreadable_value_is_named_and_rejected_with_422(name, args, message):
    with pytest.raises(SomaError, match=message) as raised:
        getattr(std, name)(*args)
    assert raised.value.status == 422


@pytest.mark.parametrize(
    ("name", "args", "expected"),
    [
        ("round", ("19.99",), 20),
        ("to_int", ("nan",), None),
        ("to_int", ("12345678901234567890.5",), 12345678901234567890),
        ("to_int", ("9" * 4000,), 10**4000 - 1),
        ("min", ("2.5", 3), 2.5),
        ("min", (None, 5), 5),
        ("max", (-3, None), -3),
        ("gcd", (2**70, 2**65), 2**65),
        ("contains", ({"a": None}, "a"), True),
        ("sort", ([1, 2], "DESC"), [2, 1]),
        ("sum_by", (None, "n"), 0),
        ("sum_by", (BLANKS, "n"), 75),
        ("sum_by", (column("12345678901234567890", 1), "n"), 12345678901234567891),
        ("sum_by", (['{"n": 2}', '{"n": 3}'], "n"), 5),
        ("avg_by", (BLANKS, "n"), 37.5),
        ("max_by", (BLANKS, "n"), {"g": "x", "n": 70}),
        ("min_by", (BLANKS, "n"), {"g": "x", "n": 5}),
        ("min_by", (column(None), "n"), None),
        ("sort_by", (column("10", "", "9"), "n"), column("", "9", "10")),
        ("from_json", ('{"id": 12345678901234567890}',), {"id": 12345678901234567890}),
    ],
    ids=lambda v: v if type(v) is str else "",
)
def test_builtins_return_the_correct_value(name, args, expected):
    found = getattr(std, name)(*args)
    assert (found, type(found)) == (expected, type(expected))


def test_a_lambda_is_not_a_field_name():
    with pytest.raises(SomaError, match="not a lambda"):
        std.sort_by(column(2, 1), Lambda("r", lambda r: r["n"]))


def test_split_as_a_method_needs_a_string():
    with pytest.raises(SomaError, match="split expects"):
        ops.method("a-b", "split", (1,))


def test_joins_keep_every_partner_and_match_no_missing_key():
    orders = [{"id": 7}, {"id": 8}, {"id": None}]
    lines = [{"id": 7, "n": 100}, {"id": None, "n": 1}, {"id": 7, "n": 20}]
    matched = [{"id": 7, "n": 100}, {"id": 7, "n": 20}]
    assert std.inner_join(orders, lines, "id") == matched
    assert std.left_join(orders, lines, "id") == [*matched, {"id": 8}, {"id": None}]


def top_rows(rows, *how):
    sort = FieldSort(*how)
    for start in range(0, len(rows), 500):
        sort.add(rows[start : start + 500])
    return sort.rows()


@pytest.mark.parametrize("last", [5, "", None, "word"])
def test_rows_on_disk_are_sorted_like_rows_in_memory(last):
    rows = column(*map(str, range(1500)), last)
    assert top_rows(rows, "n", True, 3) == std.sort_by(rows, "n", "desc")[:3]


def test_rows_on_disk_fail_like_rows_in_memory():
    with pytest.raises(SomaError, match='row 1501, field "n": "1,5"'):
        top_rows(column(*range(1500), "1,5"), "n", True, 3)


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("[" + "0," * MAX_REQUEST_VALUES + "0]", "more than 750,000 values"),
        ("[" * 200 + '"]]"' + "]" * 200, "nested too deeply"),
        ('["\\\\",' + "9" * 4001 + "]", "more than 4,000 digits"),
        ("[" + "1," * 200 + "1E+999]", "out of range"),
        ("[" + "9" * 400 + ".0]", "out of range"),
    ],
    ids=lambda v: v[:20],
)
def test_limits_of_request_json(text, message):
    with pytest.raises(InvalidJSON, match=message):
        parse_json(text, request=True)


@pytest.mark.slow
def test_only_requests_have_a_limit_on_members():
    text = "{" + ",".join(f'"{n}":0' for n in range(MAX_REQUEST_MEMBERS + 1)) + "}"
    assert len(parse_json(text)) == MAX_REQUEST_MEMBERS + 1
    with pytest.raises(InvalidJSON, match="more than 100,000 members"):
        parse_json(text, request=True)


def test_strings_do_not_count_towards_json_limits():
    content = '\\"' + "[" * 200 + "9" * 5000
    assert parse_json(f'["", "{content}"]', request=True) == ["", content[1:]]


@pytest.mark.parametrize(
    "call",
    [
        lambda: std.to_float("9" * 2_000_000 + "x"),
        lambda: std.to_int("9" * 2_000_000 + ".x"),
        lambda: std.render("{" * 2_000_000 + "}"),
        lambda: std.from_csv("a\n" + "9" * 2_000_000, {"decimal": ","}),
    ],
)
def test_long_strings_take_linear_time(call):
    with hang_guard(20):  # a pattern that backtracks would take hours
        call()


def test_an_index_does_not_sort_amounts_as_text():
    assert is_numeral("12,50")
    assert not is_numeral("Doe, Jane")


def test_the_response_is_422_also_from_a_step_of_each():
    with pytest.raises(SomaError) as raised:
        std.sum_by(AMOUNTS, "n")
    assert error_reply(raised.value).status == 422
    assert (
        error_reply(ops.in_steps(1, "row", [1], print).failed(raised.value, 0, False)).status == 422
    )


@pytest.mark.parametrize("seed", range(30))
def test_the_mean_of_floats_of_any_size_is_right_however_they_are_paged(seed):
    rng = random.Random(seed)
    sizes = [sys.float_info.max, rng.uniform(-1, 1) * sys.float_info.max, 1e-300, 3]
    values = rng.choices(sizes[: rng.randint(1, 4)], k=rng.randint(2, 20))
    rows = list(enumerate(column(*values), 1))
    mean = std.avg_by(column(*values), "n")
    assert mean == pytest.approx(statistics.mean(values))
    for cut in range(len(rows)):
        aggregate = Aggregate("agg", "avg", "n")
        aggregate.add(rows[:cut])
        aggregate.add(rows[cut:])
        assert aggregate.result() == mean

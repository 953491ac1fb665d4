"""The Decimal type, from literals and requests to storage, indexes and CSV."""

from decimal import Decimal
from fractions import Fraction

import pytest
from hypothesis import given
from hypothesis import strategies as st

from somart import SomaError, ops, std
from somart.core.storage.approximate_keys import index_key
from somart.core.storage.value_codec import decode, encode, storable
from somart.core.values.json_codec import json_bytes

DECIMALS = st.builds(
    lambda digits, exponent: std.decimal(f"{digits}e{exponent}"),
    st.integers(-(10**40), 10**40) | st.integers(2**53 - 20, 2**53 + 20) | st.integers(-99, 99),
    st.integers(-40, 3) | st.integers(-1, 0),
)


@given(DECIMALS, DECIMALS)
def test_arithmetic_storage_and_index_order_are_exact(a, b):
    x, y = Fraction(a), Fraction(b)
    assert [ops.add(a, b), ops.sub(a, b), ops.mul(a, b)] == [x + y, x - y, x * y]
    assert repr(decode(*encode(storable({"a": [a]})))) == repr({"a": [a]})
    assert json_bytes([a]).decode() == std.to_json([a]) == f'["{a:f}"]'
    for other in (b, int(a), int(a) + 1):
        low, high = sorted((a, other))
        assert index_key(low)[0] <= index_key(high)[0]
        assert low != high or index_key(low)[0] == index_key(high)[0]


@pytest.mark.parametrize("operator", [ops.add, ops.div, ops.lt, ops.eq, std.max])
def test_a_float_is_not_converted_silently(operator):
    for pair in ((Decimal(1), 1.0), (1.0, Decimal(1))):
        with pytest.raises(SomaError, match="cannot mix Decimal and Float"):
            operator(*pair)


@pytest.mark.parametrize(
    ("function", "args", "message"),
    [
        (ops.div, (Decimal(1), 0), "division by zero"),
        (ops.mul, (Decimal(10**999), 10), "at most 1,000 digits"),
        (std.decimal, ("1,5",), "not a decimal number"),
        (std.decimal, (float("nan"),), "not a decimal number"),
        (std.round, (Decimal(1), 2), r"decimal\(x, places\)"),
        (std.sqrt, (Decimal(1),), "to_float"),
    ],
)
def test_errors(function, args, message):
    with pytest.raises(SomaError, match=message):
        function(*args)


def test_builtins():
    rows = [{"n": Decimal(n)} for n in ("10.10", "9.90", "-2.5")]
    assert str(std.sum_by(rows, "n")) == "17.50"
    assert std.sort_by(rows, "n") == rows[::-1]
    assert [f(Decimal("-2.5")) for f in (std.round, std.floor, std.ceil)] == [-3, -3, -2]
    assert std.idiv(Decimal("7.5"), Decimal("0.5")) == 15
    assert std.sort([2, Decimal("1.5")]) == [Decimal("1.5"), 2]


@pytest.fixture
def output_of(soma_on):
    def run(source, *arguments):
        return soma_on(source, "run", *arguments).output.strip()

    return run


def test_literals_and_json_numbers_keep_their_digits(output_of):
    source = """cell type Line { price: Decimal, weight: Float }
        cell A { on f(line: Line) { [line, line.price + decimal(-0.100000000000000000010)] } }"""
    output = output_of(source, "f", '{"price": 0.30000000000000000001, "weight": 0.5}')
    assert output == '[{"price": 0.30000000000000000001, "weight": 0.5}, 0.200000000000000000000]'


def test_an_optional_decimal_argument_is_a_decimal(output_of):
    source = "cell A { on f(price: Decimal?) { type_of(price) } }"
    assert output_of(source, "f", "1.5") == "Decimal"


CSV = """cell type Row { zip: String, count: Int, price: Decimal, note: String? }
    cell A { on f(text: String, sign: String?) {
        text |> from_csv(Row, { decimal: sign }) |> to_csv()
    } }"""


@pytest.mark.parametrize(
    ("arguments", "expected"),
    [
        (["price,zip,x,count,note\n1.50,007,y,3,"], "zip,count,price,note\n007,3,1.50,"),
        (["zip;count;price\n1;1.000;1.250,50", ","], "1,1000,1250.50,"),
        (
            ['zip,count,price\n"a\nb",1,1\nc,2.5,1'],
            'line 4: column "count": expected Int, got "2.5"',
        ),
        (["zip,count,price\na,1,"], 'line 2: column "price": expected Decimal'),
        (["zip,price\na,1"], 'line 1: no column has the name "count"'),
    ],
)
def test_typed_csv_rows(output_of, arguments, expected):
    assert expected in output_of(CSV, "f", *arguments)

"""Client input is converted to the declared type without loss, or rejected with a reason."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from somart import ProgramSpec
from somart.core.validation.codecs import Codecs
from somart.core.validation.mismatch import TypeMismatch

SPEC = ProgramSpec(
    "app",
    (),
    records={
        "Order": (
            ("id", "String"),
            ("amount", "Int"),
            ("note", "String?"),
            ("lines", "List<Line>"),
        ),
        "Line": (("item", "String"), ("parts", "List<Line>?")),
    },
)
type_of = Codecs(SPEC.types).of


@pytest.mark.parametrize(
    ("declared", "sent", "wanted"),
    [
        ("String", "007", "007"),
        ("Int", 5, 5),
        ("Int", 5.0, 5),
        ("Int", 10**30, 10**30),
        ("Float", 5, 5.0),
        ("Bool", False, False),
        ("List<Int>", [1, 2], [1, 2]),
        ("Map<String, Int>", {"a": 1}, {"a": 1}),
        ("Map", {"a": "x"}, {"a": "x"}),
        ("Map<String, List<Float>>", {"a": [1]}, {"a": [1.0]}),
        ("Int?", None, None),
        ("Any", {"a": [None]}, {"a": [None]}),
        ("Money", "5 EUR", "5 EUR"),
        (
            "Order",
            {"lines": [{"item": "tea", "parts": [{"item": "leaf"}]}], "amount": 5, "id": "a"},
            {
                "id": "a",
                "amount": 5,
                "note": None,
                "lines": [{"item": "tea", "parts": [{"item": "leaf", "parts": None}]}],
            },
        ),
    ],
)
def test_valid_values_are_converted(declared, sent, wanted):
    found = type_of(declared).accept(sent)
    assert (found, type(found)) == (wanted, type(wanted))


@pytest.mark.parametrize(
    ("declared", "sent", "place", "message"),
    [
        ("Int", "three", (), 'expected Int, got "three"'),
        ("Int", 2.5, (), "expected Int, got 2.5"),
        ("Int", True, (), "expected Int, got true"),
        ("Int", None, (), "expected Int, got null"),
        ("Float", 2**60 + 1, (), "expected Float, got 1152921504606846977"),
        ("Float", 10**400, (), f"expected Float, got 1{'0' * 38}…"),
        ("Bool", 1, (), "expected Bool, got 1"),
        ("Bool", "true", (), 'expected Bool, got "true"'),
        ("String", {"a": 1}, (), 'expected String, got {"a": 1}'),
        ("String", True, (), "expected String, got true"),
        ("List<Int>", [1, "x"], (1,), 'expected Int, got "x"'),
        ("List", {}, (), "expected List, got {}"),
        ("Map<String, Int>", {"a": "x"}, ("a",), 'expected Int, got "x"'),
        ("Order", {"id": "a", "lines": []}, ("amount",), "expected Int, got nothing"),
        (
            "Order",
            {"id": "a", "amout": 5},
            ("amout",),
            'expected a field of Order (id, amount, note, lines), got "amout"',
        ),
        (
            "Order",
            {"id": "a", "amount": 1, "lines": [{"item": [2]}]},
            ("lines", 0, "item"),
            "expected String, got [2]",
        ),
    ],
)
def test_invalid_values_are_reported(declared, sent, place, message):
    with pytest.raises(TypeMismatch) as refused:
        type_of(declared).accept(sent)
    wanted, got, location, _ = refused.value.problems[0]
    assert (location, f"expected {wanted}, got {got}") == (place, message)


@pytest.mark.parametrize(
    ("declared", "word", "wanted"),
    [
        ("String", "007", "007"),
        ("String", "+41441234567", "+41441234567"),
        ("Int", "007", 7),
        ("Int", "12345678901234567890", 12345678901234567890),
        ("Float", "1e3", 1000.0),
        ("Bool", "on", True),
        ("Bool", "False", False),
        ("List<Int>", "[1, 2]", [1, 2]),
        ("List<Int>", "1", [1]),
        ("Map<String, Int>", '{"a": 1}', {"a": 1}),
        ("Any", "7", "7"),
    ],
)
def test_strings_of_urls_and_forms(declared, word, wanted):
    found = type_of(declared).read(word)
    assert (found, type(found)) == (wanted, type(wanted))


@pytest.mark.parametrize(
    ("declared", "word"),
    [("Int", "1.5"), ("Int", ""), ("Int", "١"), ("Float", "nan"), ("Bool", "maybe"), ("Map", "x")],
)
def test_strings_that_do_not_match_the_declared_type(declared, word):
    with pytest.raises(TypeMismatch):
        type_of(declared).read(word)


def test_repeated_fields_are_a_list():
    assert type_of("List<Int>").read_all(["1", "2"]) == [1, 2]
    assert type_of("Int").read_all(["1", "2"]) == 2


JSON = st.recursive(
    st.none() | st.booleans() | st.integers() | st.floats(allow_nan=False) | st.text(),
    lambda inner: st.lists(inner) | st.dictionaries(st.text(), inner),
    max_leaves=8,
)


@pytest.mark.slow
@given(JSON, st.sampled_from(["Int", "Float", "String", "Bool", "List<Int>", "Map<String, Int>"]))
def test_accepted_values_have_the_type_and_conversion_is_idempotent(sent, declared):
    """Conversion is idempotent and raises only validation errors."""
    wanted = type_of(declared)
    try:
        once = wanted.accept(sent)
    except TypeMismatch:
        return
    again = wanted.accept(once)
    assert (again, type(again)) == (once, type(once))

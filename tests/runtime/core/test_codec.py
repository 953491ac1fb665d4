"""Values round-trip through the storage codec."""

import json
import math
from typing import Any
from unittest.mock import patch

import pytest
from hypothesis import assume, example, given, settings
from hypothesis import strategies as st

from somart import Lambda, SomaError, Variant
from somart.core.storage import value_codec
from somart.core.storage.value_codec import decode, decode_batch, encode, storable
from somart.core.values.json_codec import looks_like_json

texts = st.text() | st.sampled_from(["__variant__", "__map__", "{}", '"', "\0", "\ud800", "é"])
scalars = st.none() | st.booleans() | st.integers() | st.floats(allow_nan=False) | texts
scalars |= st.integers(min_value=-(10**400), max_value=10**400)


def containers(inner: st.SearchStrategy[Any]) -> st.SearchStrategy[Any]:
    maps = st.dictionaries(texts, inner, max_size=4)
    variants = st.builds(Variant, texts, texts) | st.builds(
        lambda t, n, i: Variant(t, n, tuple(i)), texts, texts, st.lists(inner, max_size=3)
    )
    variants |= st.builds(lambda t, n, f: Variant(t, n, None, f), texts, texts, maps)
    return st.lists(inner, max_size=4) | maps | variants


values = st.recursive(scalars, containers, max_leaves=12)


def shape(value: Any) -> Any:
    """A form in which equality is strict about kinds, order and signs."""
    if isinstance(value, Variant):
        items = None if value.items is None else [shape(v) for v in value.items]
        fields = None if value.fields is None else [(k, shape(v)) for k, v in value.fields.items()]
        return ("variant", value.type_name, value.name, items, fields)
    if isinstance(value, list):
        return [shape(v) for v in value]
    if isinstance(value, dict):
        return ("map", [(k, shape(v)) for k, v in value.items()])
    return (type(value).__name__, repr(value))


@pytest.mark.slow
@settings(max_examples=150, deadline=None)
@given(values)
def test_stored_values_round_trip(value: Any) -> None:
    tag, stored = encode(storable(value))
    stored.encode()  # always valid UTF-8
    assert shape(decode(tag, stored)) == shape(value)


jsons = st.recursive(
    st.none() | st.booleans() | st.integers() | st.floats() | texts,
    lambda inner: st.lists(inner, max_size=4) | st.dictionaries(st.text(), inner, max_size=4),
    max_leaves=12,
)


@pytest.mark.slow
@settings(max_examples=300, deadline=None)
@given(jsons)
def test_row_decoding_matches_the_json_module(value: Any) -> None:
    _, stored = encode([value])
    if "__variant__" not in stored and "__map__" not in stored:
        assert shape(decode("json", stored)) == shape(json.loads(stored))


@pytest.mark.slow
@settings(max_examples=200, deadline=None)
@given(jsons)
@example([1e16, 1e-5, 1e15, 0.0001, -0.0, 10**30, "\x7f\x1f\u2028"])
@example({"whole": [1e15, 0.0001, -0.0, 10**30, "\x7f\x1f\u2028", {}]})
def test_row_encoding_matches_the_json_module(value: Any) -> None:
    """Other versions take limits and checksums of the same text."""
    written = json.dumps([value], ensure_ascii=False, separators=(",", ":"))
    assume("\ud800" not in written and '__":' not in written)
    assert encode([value]) == ("json", written)


@pytest.mark.slow
@settings(max_examples=100, deadline=None)
@given(values)
@example({"stamp": Variant("A", "B", (1e16, Variant("C", "D", None, {"__map__": 0.5})))})
@example(Variant("A", "B", ({"x": [Variant("C", "D")]},)))
def test_both_encoders_encode_variants_identically(value: Any) -> None:
    fast = encode(value)
    with patch.object(value_codec, "_USUAL_DEPTH", 0):
        assert encode(value) == fast


def test_field_names_are_interned() -> None:
    one, other = (decode("json", f'{{"a name":{number}}}') for number in (1, 2))
    assert next(iter(one)) is next(iter(other))
    stored = encode(Variant("Shape", "Square", None, {"a side": 1}))
    one, other = decode(*stored), decode(*stored)
    assert (one.type_name, one.name) == ("Shape", "Square")
    assert one.name is other.name
    assert next(iter(one.fields)) is next(iter(other.fields))


@pytest.mark.parametrize("value", [math.nan, math.inf, -math.inf])
def test_special_floats_survive_at_any_depth(value: float) -> None:
    assert repr(decode(*encode(value))) == repr(value)
    assert repr(decode(*encode([{"a": value}]))) == repr([{"a": value}])


def test_storable_converts_lambdas_to_strings_without_copying_other_values() -> None:
    plain = [1, {"a": [2]}]
    assert storable(plain) is plain
    square = Lambda("x", lambda x: x * x)
    assert storable(square) == "<lambda>"
    assert storable([1, {"f": square}]) == [1, {"f": "<lambda>"}]
    assert storable(Variant("T", "V", (square,))).items == ("<lambda>",)


@pytest.mark.parametrize(
    ("value", "tag", "stored"),
    [
        (5, "int", "5"),
        (3.0, "float", "3.0"),
        (True, "bool", "true"),
        (None, "null", ""),
        ("x", "string", "x"),
        ([1, {"a": None}], "json", '[1,{"a":null}]'),
    ],
)
def test_the_stored_form(value: Any, tag: str, stored: str) -> None:
    assert encode(value) == (tag, stored)


@pytest.mark.parametrize(("tag", "stored"), [("int", "x"), ("json", "{"), ("odd", "1")])
def test_a_damaged_record_is_an_error(tag: str, stored: str) -> None:
    with pytest.raises(SomaError, match="damaged record in the database"):
        decode(tag, stored)
    assert decode_batch([tag], [stored]) is None


@pytest.mark.slow
@settings(max_examples=150, deadline=None)
@given(st.lists(values, max_size=3), st.booleans())
def test_batch_decoding_equals_single_decoding(some: list[Any], listed: bool) -> None:
    records = [encode(storable([value] if listed else value)) for value in some]
    found = decode_batch([tag for tag, _ in records], [stored for _, stored in records])
    assert found is None or shape(list(found)) == shape([decode(*record) for record in records])


def test_common_records_are_decoded_in_batches() -> None:
    assert decode_batch(["json", "json"], ['{"a_b":1}', "[]"]) == [{"a_b": 1}, []]
    assert decode_batch(["string"], ["[]"]) == ["[]"]
    assert decode_batch(["json"], [encode({"__map__": 1})[1]]) is None


@pytest.mark.parametrize(
    ("stored", "value"),
    [
        ('{"b": 1, "a": [1.0, null]}', {"a": [1.0, None], "b": 1}),
        (" [1, 99999999999999999999]\n", [1, 99999999999999999999]),
        ("{broken", "{broken"),
        ("[1, }", "[1, }"),
        ("{a}", "{a}"),
        ("[NaN]", "[NaN]"),
        ("{} x", "{} x"),
        ("plain", "plain"),
        ("", ""),
    ],
)
def test_strings_that_look_like_json_are_parsed(stored: str, value: Any) -> None:
    got = looks_like_json(stored)
    assert got == value
    if isinstance(got, dict):
        assert list(got) == sorted(got)


def test_a_value_nested_too_deeply_is_rejected() -> None:
    value: Any = 1
    for _ in range(200):
        value = [value]
    assert decode(*encode(value)) == value
    with pytest.raises(SomaError, match="nested deeper than 200 cannot be stored"):
        encode(Variant("T", "V", (value,)))

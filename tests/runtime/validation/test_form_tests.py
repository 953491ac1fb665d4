"""The generated form tests and row encoders give the results of the general code."""

from decimal import Decimal
from random import Random

import pytest

from somart.core.storage import value_codec
from somart.core.validation.codecs import Codecs
from somart.core.validation.declared_types import OUT, RESULT, STORED, WITHIN
from somart.core.validation.mismatch import TypeMismatch
from somart.core.values import Variant
from tests.runtime.auth.served_programs import Served

PROGRAM = """
cell type Size { variants { Small, Exactly(Float) } }
cell type Line { price: Decimal [ge(0)], size: Size, note: String? [max_length(2)] }
cell type Order {
    id: UUID, at: DateTime, due: Date?, weight: Float, count: Int = 1, data: Bytes
    lines: List<Line>, grid: List<List<Float>>, labels: Map<String, Int>, more: Any, next: Order?
}
cell Shop { memory { orders: Map<Int, Order> } on get() -> Order? { orders[1] } }
"""
ID, AT = "6b86b273-ff34-4fce-819d-000000000001", "2028-01-31T23:59:59.000Z"
LINE = {"price": Decimal("1.50"), "size": Variant("Size", "Small"), "note": "ab"}
ORDER = {"id": ID, "at": AT, "due": AT[:10], "weight": 1.5, "count": 2, "data": b"a"}
ORDER |= {"lines": [LINE], "grid": [[0.5]], "labels": {"a": 1}, "more": [LINE], "next": None}
OTHERS = [None, True, -1, 1e20, float("nan"), Decimal(-1), "abc", "Small", "\ud800", [], [None]]
OTHERS += [
    ID.upper(),
    AT.lower(),
    AT[:19] + "Z",
    AT.replace("23", "24"),
    "2027-02-29",
    "2028-04-31",
]
OTHERS += [Variant("Other", "Small"), Variant("Size", "Exactly", (1,)), {"__map__": 1}, ORDER]
OTHERS += [Variant("Size", "Exactly", (1e20,)), Variant("Size", "Small", (Decimal(1),))]


def changed(value, rng):
    """Return a value that differs in one place."""
    if type(value) is list and value and rng.random() < 0.9:
        return [changed(value[0], rng), *value[1:]]
    if type(value) is not dict or not value:
        return rng.choice(OTHERS)
    key = rng.choice([*value, "undeclared"])
    others = {name: item for name, item in value.items() if name != key}
    replaced = value | {key: changed(value.get(key), rng)}
    return rng.choice([others, others | {key: value.get(key)}, *[replaced] * 6])


def orders():
    rng = Random(1)
    for _ in range(1500):
        yield (order := changed(ORDER, rng))
        yield changed(order, rng)


def outcome(codecs, order, direction):
    try:
        return repr(codecs.of("Order").convert(order, direction))
    except TypeMismatch as error:
        return str(error)


@pytest.mark.slow
def test_a_record_is_not_copied_and_all_others_are_converted(monkeypatch):
    generated = Codecs(Served(PROGRAM).app.codecs.types)
    monkeypatch.setattr("somart.core.validation.codecs.install_form_test", lambda _record: None)
    general = Codecs(generated.types)
    for direction in (WITHIN, RESULT, OUT, STORED):
        assert generated.of("Order").convert(ORDER, direction) is ORDER
        assert general.of("Order").convert(ORDER, direction) is not ORDER
        for order in orders():
            assert outcome(generated, order, direction) == outcome(general, order, direction)


@pytest.mark.slow
@pytest.mark.parametrize("most", [0, 1000])
def test_rows_have_one_encoding(monkeypatch, most):
    monkeypatch.setattr(value_codec, "_row_encoders", encoders := {})
    monkeypatch.setattr(value_codec, "_MOST_ROW_ENCODERS", most)
    encoded = list(map(value_codec.encode, orders()))
    assert bool(encoders) == bool(most)
    monkeypatch.setattr(value_codec, "_for_fast_encoder", lambda *_: None)
    assert encoded == list(map(value_codec.encode, orders()))

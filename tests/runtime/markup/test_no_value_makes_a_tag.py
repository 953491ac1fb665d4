"""No interpolated value can add a tag or an attribute to a page."""

import random
from urllib.parse import unquote

import pytest

from tests.runtime.markup.marked_programs import page
from tests.runtime.markup.markup_samples import PIECES, SEED, TEMPLATE, Shape

ROUNDS = 3000


@pytest.mark.slow
def test_no_value_can_inject_a_tag_or_an_attribute() -> None:
    rng = random.Random(SEED)
    show = page(TEMPLATE)
    plain = Shape(str(show.call("A", "show", ["x"]))).tags
    assert ("a", "href") in plain
    assert ("input", "value") in plain
    for _ in range(ROUNDS):
        value = "".join(rng.choices(PIECES, k=rng.randint(1, 8)))
        shape = Shape(str(show.call("A", "show", [value])))
        assert shape.tags == plain, repr(value)
        assert shape.values["input value"] == value, "a value comes back as it was"
        step = (shape.values["img src"] or "").removeprefix("/p/")
        assert "/" not in step
        assert unquote(step) == value or value == ".."

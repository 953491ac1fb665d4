"""A browser reads the pages as `markup` does: the same tags and attributes, whatever the values."""

import random

import pytest

from tests.runtime.markup.marked_programs import page
from tests.runtime.markup.markup_samples import PIECES, SEED, TEMPLATE
from tests.support.browser import needs_browser, opened_browser

pytestmark = [pytest.mark.slow, needs_browser]
ROUNDS = 400
SHAPES = """pages => pages.map(text => {
    const page = new DOMParser().parseFromString(text, 'text/html');
    const elements = [...page.querySelectorAll('*')];
    const links = [...page.querySelectorAll('a')].map(link => link.protocol);
    return {
        tags: elements.map(one => [one.tagName, ...one.getAttributeNames()].join(' ')),
        code: links.filter(name => ['javascript:', 'vbscript:', 'data:'].includes(name)),
        value: page.querySelector('input').value,
    };
})"""


def test_a_browser_sees_what_was_written() -> None:
    rng = random.Random(SEED)
    show = page(TEMPLATE)
    schemes = ["java\tscript:alert(1)", "\x01javascript:x", "JaVaScRiPt:x", "data:text/html,<p>"]
    given = ["".join(rng.choices(PIECES, k=rng.randint(1, 8))) for _ in range(ROUNDS)]
    values = ["x", *schemes, *given]
    with opened_browser() as browser:
        texts = [str(show.call("A", "show", [value])) for value in values]
        shapes = browser.new_page().evaluate(SHAPES, texts)
    for value, shape in zip(values, shapes, strict=True):
        assert shape["tags"] == shapes[0]["tags"], repr(value)
        assert shape["code"] == [], repr(value)
        if value.isprintable():  # browsers normalize newlines and U+0000
            assert shape["value"] == value

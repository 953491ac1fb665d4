"""The editor offers the annotations of handlers and cells."""

from types import SimpleNamespace

import pytest

from somac.lsp.completion import complete_at


@pytest.mark.parametrize(
    ("text", "offered", "absent"),
    [
        ('cell A {\n  on f(id: Int) -> Int [GET "/f/{id}", ', "effects", "header"),
        ('cell A {\n  on f(id: Int) [GET "/f", status(201), ra', "rate_limit", "header"),
        ("cell A [user, ", "header", "effects"),
        ("cell A {\n  on f(id: Int [", "ge", "effects"),
    ],
)
def test_annotations_are_offered_where_they_apply(text, offered, absent):
    document = SimpleNamespace(text=text, understood=None)
    words = [candidate.word for candidate in complete_at(document, len(text))]
    assert offered in words
    assert absent not in words

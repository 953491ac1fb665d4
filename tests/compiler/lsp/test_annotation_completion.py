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
        ("cell A {\n  on f(id: Int [ge(0)], text: String [", "body", "omit_null"),
        ("cell A {\n  on f(\n    id: Int,\n  ) [\n    user,\n    ", "bounded", "ge"),
        ("cell A {\n  memory { s: Map<Int, Int> [ttl(1h), ", "persistent", "ge"),
        ("cell A {\n  memory { s: Map<Int, Int [", "ge", "persistent"),
        ("cell A {\n  on f() { later g(1) [row s[1], ", "tries", "user"),
        ("cell A {\n  workflow w(id: String) [", "keep", "user"),
        ('cell A {\n  policy "own" [', "delete", "enforced"),
        ("cell type T [", "camel_case", "user"),
        ("cell type T { photo: File [", "max_size", "body"),
        ("setting KEY: String [", "secret", "body"),
        ("cell A {\n  on f(id: Int) { let xs = [", "id", "user"),
        ("cell A {\n  on f() [", "user", "deterministic"),
        ("cell A {\n  on f() { let xs = [", "http_request", "str_len"),
        ("cell A {\n  on f() { let xs = [", "filter", "str_at"),
    ],
)
def test_annotations_are_offered_where_they_apply(text, offered, absent):
    document = SimpleNamespace(text=text, understood=None)
    words = [candidate.word for candidate in complete_at(document, len(text))]
    assert offered in words
    assert absent not in words

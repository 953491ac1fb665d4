"""Each warning about a scan names a change that removes it, and `explain` shows a search."""

import pytest

from somac.check import check
from somac.load import load_text
from somac.manifest import Manifest
from somac.reports.query_plans import plans_text

PROGRAM = """
cell type Ticket { id: Int, org: Int, title: String, size: Int, open: Bool, price: Float }
cell A {
    memory { tickets: Map<Int, Ticket> [persistent]  names: Map<Int, String> [persistent] }
    on list(q: String, n: Int, status: Bool?) [GET "/tickets"] { tickets.values |> QUERY }
}
"""
PAGE = " |> take(20)"
FOLLOWED = [
    (
        "filter(t => contains(lowercase(t.title), q))" + PAGE,
        "`text_search(",
        'text_search(q, "title")' + PAGE,
    ),
    (
        "text_search(q, t => names[t.id])" + PAGE,
        "only declared fields of the row",
        'text_search(q, "title")' + PAGE,
    ),
    (
        "filter(t => t.size + n > 9)" + PAGE,
        "only the row on one side",
        'filter(t => t.size > 9 - n) |> sort_by("size")' + PAGE,
    ),
    (
        "filter(t => names[t.id] != q)" + PAGE,
        "copy the value from the other slot",
        "filter(t => t.title == q)" + PAGE,
    ),
    (
        "count(t => names.has(t.id))",
        "only if many keys match",
        "count(t => t.org == n && names.has(t.id))",
    ),
    ("sort_by(t => abs(t.size - n))" + PAGE, "uses only the row", 'sort_by("size")' + PAGE),
    ("filter(t => t.open)", "`take(n)`", "filter(t => t.open)" + PAGE),
    ("map(t => t.id)", "`take(n)`", "map(t => t.id)" + PAGE),
    (
        'sum_by("price")',
        "filter by a key",
        'filter(t => t.org == n) |> sum_by("price")',
    ),
    (
        "drop(1) |> filter(t => t.org == n)" + PAGE,
        "each `filter` before",
        "filter(t => t.org == n) |> drop(1)" + PAGE,
    ),
]


def loaded(query):
    return load_text(PROGRAM.replace("QUERY", query), "app.cell").program


def diagnostics(query, *codes):
    reported = check(loaded(query), Manifest())
    return [diagnostic for diagnostic in reported if not codes or diagnostic.code in codes]


@pytest.mark.parametrize(("query", "advice", "changed"), FOLLOWED)
def test_following_the_advice_removes_the_warning(query, advice, changed):
    (warning,) = diagnostics(query, "A470")
    assert advice in warning.fix
    assert not diagnostics(changed, "A470")


def test_explain_shows_a_search_and_its_one_index_of_words():
    filtered = "filter(t => t.org == n && (status == () || t.open == status))"
    text = plans_text(loaded(f'{filtered} |> text_search(q, "title", "id")' + PAGE))
    assert text.count("has an index on org and the words of (title, id)") == 1
    assert "open and org and the words" not in text
    assert "A.list grows with the rows of tickets with org == n and the words of" in text


@pytest.mark.parametrize(
    ("field", "problem"),
    [
        ('"titel"', "titel"),
        ('"title.x"', "not the name of a field"),
        ('"price"', "cannot search"),
        ("t => t.open", "cannot search"),
    ],
)
def test_a_field_without_text_is_reported(field, problem):
    assert any(problem in x.message for x in diagnostics(f"text_search(q, {field})" + PAGE))

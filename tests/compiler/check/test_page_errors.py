"""Each mistake in a page is reported once, at the author's own text."""

import pytest

from somac.formatter import format_text
from tests.runtime.validation.wire_programs import diagnostics

PROGRAM = """
cell type Part { id: Int, name: String, kind: Int? }
cell type Pair { left: Int, right: Int }
cell Shop [public] {
    memory { parts: Map<Int, Part>  pairs: Map<(Int, Int), Pair> }
    on helper(id: Int) { parts.delete(id) }
    on list() [GET "/api/parts"] { parts.values |> take(5) }
    on rename(id: Int, name: String) [PUT "/api/parts/{id}"] {
        parts.set(id, { id, name, kind: () })
    }
    on both(part: Part, name: String) [POST "/api/both"] { parts.set(part.id, part) }
    on mail(to: String) [POST "/api/mail", rate_limit(1, "1h", to)] { print(to) }
    on keyed(key: String [header("X-Key")]) [POST "/api/keyed"] { print(key) }
    on tag(tags: List<List<List<List<List<List<Int>>>>>>, n: Int) [POST "/api/tags"] { print(n) }
    on count_it() [POST "/api/count", commit_on_error] {
        parts.delete(1)
        response(401, "no")
    }
    page home(n: Int) [GET "/{n}"] {
        BODY
    }
}
"""
MISTAKES = [
    ('button "A" renam(1)', "E630", "renam(1)", "write `rename`"),
    ('button "A" helper(1)', "E630", "helper(1)", "give it a route"),
    ('button "A" list()', "E630", "list()", "Ui.link"),
    ('button "A" rename(1, "a", 2)', "E630", "2", "the parameters are"),
    ('button "A" rename(nam: "a")', "E630", 'nam: "a"', "the parameters are"),
    ('button "A" both()', "E630", "both()", "pass one of them"),
    ('button "A" keyed()', "E630", "keyed()", "pass it"),
    ('button "A" count_it()', "E630", "count_it()", "by hand"),
    ('button "A" mail("{n}@example.com")', "E630", 'mail("{n}@example.com")', "a parameter"),
    ('button "A" rename(1) [confirm(x)]', "E630", "confirm(x)", "write it like"),
    ('button "A" rename(1) [fragment(token)]', "E630", "token", "the fields are name"),
    ('button "A" rename(1, "a") from parts[1]', "E630", "parts[1]", "remove `from`"),
    ('button "A" rename(next_id())', "E631", "next_id()", "into the route"),
    ('button "A" rename(1)  require n > 1 else 404 "No"', "E630", "require", "before the first"),
    ("table [sort(nme)] for p in parts { name }", "E630", "nme", "write `name`"),
    ("table [paged] for p in parts { name }", "E630", "paged", "the options are"),
    ("table for p in parts { if n > 1 { name } }", "E630", "name", "in the column's value"),
    ('table for p in pairs { button "A" rename(p.left) }', "E630", "for p in pairs", "key("),
    ('button "A" rename(1) from pairs[(1, 2)]', "E630", "pairs[", "the stored row"),
    ('button "A" rename(1) from {}', "E630", "{}", "the stored row"),
    ('button "A" tag() from { n: 1 }', "E630", "tag()", "give it a default"),
    ('button "A" tag()', "E630", "tag()", "give it a default"),
    ('for p in [1] { markup("{p}") }', "E630", "for p", "map("),
    ("table for p in parts { nme }", "E630", "nme", "name"),
    ('table for p in parts { button "A" rename(p.name) }', "A370", "p.name", ""),
]


@pytest.mark.parametrize(("body", "code", "location", "advice"), MISTAKES)
def test_a_mistake_is_reported_at_its_place(body, code, location, advice):
    (error,) = diagnostics(PROGRAM.replace("BODY", body))
    assert error.code == code
    assert error.span.text.startswith(location)
    assert advice in (error.fix or "")


def test_a_misspelt_column_names_its_row():
    (error,) = diagnostics(PROGRAM.replace("BODY", "table for p in parts { nme }"))
    assert "'nme' has no" not in error.message


def test_a_lookup_that_nothing_uses_is_reported():
    lookup = "lookup knd for p in parts { p.name }\n    page home"
    source = PROGRAM.replace("BODY", "table for p in parts { kind }").replace("page home", lookup)
    assert [error.span.text for error in diagnostics(source)] == ["lookup"]


def test_the_words_of_pages_stay_names():
    source = """cell type Trip { id: Int, from: String, to: String, title: String, form: Int }
    cell A [public] {
        memory { trips: Map<Int, Trip> }
        on page(table: Int, lookup: Int) -> Int { table + lookup }
        page home(show: Int = 1) [GET "/"] {
            let button = page(show, 2)
            button
            table for t in trips { from, to, title, form }
        }
    }"""
    assert diagnostics(source) == []


def test_the_formatter_keeps_plain_columns_on_one_line():
    source = """cell A { page p() [GET "/"] { title "A" table [sort(id  desc , a)] for r in rows
    where r.kind == Open { a,b  c: 1, button "E" f(r.id)[confirm] from r to "/" } } }"""
    assert format_text(source).text.splitlines()[3:8] == [
        "        table [sort(id desc, a)] for r in rows where r.kind == Open {",
        "            a, b",
        "            c: 1",
        '            button "E" f(r.id) [confirm] from r to "/"',
        "        }",
    ]

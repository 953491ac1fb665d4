"""Markup values can be stored, passed, nested in other markup and returned as a page."""

from pathlib import Path
from xml.etree import ElementTree

import pytest

from somart.core.errors import SomaError
from somart.core.http.routes.response_builder import error_reply
from somart.core.values.debug_format import debug
from somart.core.values.from_python import to_python
from somart.core.values.json_codec import json_or_text
from tests.runtime.markup.marked_programs import app_of, codes, served

GUESTS = """
cell Guests {
    memory {
        names: Map<String, Any> [persistent]
        parts: Map<String, Any> [persistent]
    }
    on add(id: String, name: Any) { names.set(id, name) }
    on row(name: String) { markup("<li>{name}</li>") }
    on keep() { parts.set("rows", names.values |> map(n => row(n))) }
    on kept() { parts.get("rows") }
    on home() {
        let rows = parts.get("rows")
        markup("<ul>{rows}</ul>")
    }
    on name(id: String) {
        let name = names.get(id)
        require name != () else 404 markup("<p>no {id}</p>")
        markup("<p>{name}</p>")
    }
    on gone(id: String) { html(410, markup("<p>{id}</p>")) }
    on told(id: String) { response(418, markup("<p>{id}</p>"), "X-Id", id) }
    on json() { to_json({ part: parts.get("rows") }) }
}
"""
ROWS = "<li>&lt;script&gt;alert(1)&lt;/script&gt;</li><li>Ann &amp; Bob</li>"


def test_stored_markup_stays_markup(tmp_path: Path) -> None:
    app = app_of(GUESTS, str(tmp_path))
    app.call("Guests", "add", ["a", "<script>alert(1)</script>"])
    app.call("Guests", "add", ["b", "Ann & Bob"])
    app.call("Guests", "keep", [])
    assert served(app.call("Guests", "home", [])) == (
        200,
        "text/html; charset=utf-8",
        f"<ul>{ROWS}</ul>",
    )
    app.engine.close()
    again = app_of(GUESTS, str(tmp_path))
    assert str(again.call("Guests", "home", [])) == f"<ul>{ROWS}</ul>"
    assert again.call("Guests", "json", []) == (
        '{"part": ["<li>&lt;script&gt;alert(1)&lt;/script&gt;</li>", "<li>Ann &amp; Bob</li>"]}'
    )
    again.engine.close()


def test_data_is_never_treated_as_markup() -> None:
    """This includes data shaped like stored markup or like the result of `html`."""
    app = app_of(GUESTS)
    fields = {"__kind__": "tuple", "__name__": "markup", "__fields__": ["<script>"]}
    for forged in (
        {"__variant__": "text/html", **fields},
        {"".join(["_sta", "tus"]): 200, "_body": "<script>", "_content_type": "text/html"},
    ):
        app.call("Guests", "add", ["x", forged])
        assert "<script>" not in str(app.call("Guests", "name", ["x"]))


def test_pages_with_a_status() -> None:
    app = app_of(GUESTS)
    html = "text/html; charset=utf-8"
    assert served(app.call("Guests", "gone", ["<b>"])) == (410, html, "<p>&lt;b&gt;</p>")
    assert served(app.call("Guests", "told", ["<b>"])) == (418, html, "<p>&lt;b&gt;</p>")
    with pytest.raises(SomaError) as refused:
        app.call("Guests", "name", ["<b>"])
    answer = error_reply(refused.value)
    assert (answer.status, answer.content_type) == (404, html)
    assert answer.body == b"<p>no &lt;b&gt;</p>"


@pytest.mark.parametrize(
    ("value", "written"),
    [
        ("()", ""),
        ("[]", ""),
        ('["<", 1, ["a"]]', "&lt;1a"),
        ('{ a: "<" }', "{&quot;a&quot;: &quot;&lt;&quot;}"),
        ('html("<b>")', "<b>"),
        ('markup("<b>")', "<b>"),
        ('markup("<b>") |> to_string', "&lt;b&gt;"),
        ('markup("<b>") + "<" + markup("<i>")', "<b>&lt;<i>"),
        ('"<" + markup("<b>")', "&lt;<b>"),
        ('[markup("<b>"), "<", 1] |> join("&")', "<b>&amp;&lt;&amp;1"),
        ('["<b>", "<i>"] |> join("")', "&lt;b&gt;&lt;i&gt;"),
        ("2.50", "2.5"),
        ("true", "true"),
    ],
)
def test_rendering_of_values_between_tags(value: str, written: str) -> None:
    program = f'cell A {{ on f() {{ let v = {value} markup("<p>{{v}}</p>") }} }}'
    assert str(app_of(program).call("A", "f", [])) == f"<p>{written}</p>"


def test_adding_markup_and_a_number_is_an_error() -> None:
    with pytest.raises(SomaError, match="cannot add Variant and Int"):
        app_of('cell A { on f() { markup("<b>") + 1 } }').call("A", "f", [])


def test_tests_can_inspect_markup() -> None:
    program = """cell A { on page(name: String) { markup("<p>{name}</p>") } on f() { [
        page("<") == "<p>&lt;</p>", "<p>" == page("<"), page("a") == page("a"), page("a") != "",
        contains(page("a"), "<p>a"), contains(["<p>a</p>"], page("a"))
    ] } }"""
    assert app_of(program).call("A", "f", []) == [True, False, True, True, True, True]


def test_other_builtins_receive_markup_as_a_string() -> None:
    app = app_of('cell A { on f() { markup("<p>") } }')
    page = app.call("A", "f", [])
    assert json_or_text(page) == "<p>"  # event streams can carry HTML fragments
    assert to_python([page, {"page": page}]) == ["<p>", {"page": "<p>"}]
    assert type(to_python(page)) is str
    assert debug(page) == 'Markup("<p>")'


def test_markup_can_be_built_in_a_loop() -> None:
    program = """cell A { on f(names: List) {
        let rows = ""
        for name in names { rows += markup("<li>{name}</li>") }
        markup("<ul>{rows}</ul>")
    } }"""
    page = app_of(program).call("A", "f", [["<b>", "Ann"]])
    assert str(page) == "<ul><li>&lt;b&gt;</li><li>Ann</li></ul>"


def test_in_an_attribute_markup_is_text() -> None:
    program = """cell A { on f() {
        let b = markup("<b title='x'>")
        markup("<p title='{b}'>")
    } }"""
    assert str(app_of(program).call("A", "f", [])) == "<p title='&lt;b title=&#39;x&#39;&gt;'>"


def test_markup_with_htmx_includes_the_script() -> None:
    program = 'cell A { on f() { markup("<html><body hx-boost=true></body></html>") } }'
    page = served(app_of(program).call("A", "f", []))[2]
    assert page.startswith('<html><script src="https://unpkg.com/htmx.org@2.0.4"></script><body')


ADVISED = [
    'on f(name: String) { html("<p>{name}</p>") }',
    'on f(name: String) { html(404, "<p>" + name) }',
    'on f(name: String) { "<p>{name}</p>" |> html }',
    'on f() { let all = s.values |> map(n => "<p>{n}</p>") |> join("") html(all) }',
    'on f() { let page = "" for n in s.values { page = page + n } html(page) }',
    "on f(page: String) { html(page) }",
    'on f() { html(s.get("page")) }',
]
FINE = [
    'on f(n: Int) { html("<p>{n} of {s.len}</p>") }',
    'on f(name: String) { let safe = escape_html(name) html("<p>{safe}</p>") }',
    'on f(name: String) { let part = markup("<p>{name}</p>") html(404, part) }',
    'on f(name: String) { let word = if name == "x" { "a" } else { "b" } html("<p>{word}</p>") }',
    'on f() { html(trusted_html(s["page"] ?? "")) }',
    'on f(html: String) { html("<p>fixed</p>") }',
    'on f(id: String) { let to = valid_transitions(id) |> join(" ") html("<p>{to}</p>") }',
    'on f() { let all = s.values |> map(n => markup("<p>{n}</p>")) |> join("") html(all) }',
]


@pytest.mark.parametrize("handler", ADVISED)
def test_data_in_html_get_a_warning(handler: str) -> None:
    assert codes(f"cell A {{ memory {{ s: Map<String, String> [ephemeral] }} {handler} }}") == [
        "A320"
    ]


@pytest.mark.parametrize("handler", FINE)
def test_html_without_interpolation_gets_no_warning(handler: str) -> None:
    assert codes(f"cell A {{ memory {{ s: Map<String, String> [ephemeral] }} {handler} }}") == []


def test_handlers_and_variables_shadow_the_markup_builtin() -> None:
    program = "cell A { on markup(v: Int) { v + 1 } on f() { [markup(1), 1 |> markup] } }"
    assert codes(program) == []
    assert app_of(program).call("A", "f", []) == [2, 2]
    variable = "cell A { on f() { let markup = x => x + 1 markup(1) } }"
    assert app_of(variable).call("A", "f", []) == 2


@pytest.mark.parametrize("content_type", ["text/xml; charset=utf-8", "application/rss+xml"])
def test_markup_sent_as_xml_is_well_formed_for_any_value(content_type: str) -> None:
    document = "markup(\"<item name='{v}'>{v}</item>\")"
    body = f'response(200, {document}, "Content-Type", "{content_type}")'
    app = app_of(f"cell A {{ on show(v: String) {{ {body} }} }}")
    for character in map(chr, (*range(0xA1), 0xFFFE, 0xFFFF, 0x1F600)):
        item = ElementTree.fromstring(served(app.call("A", "show", [character]))[2])
        if character.isprintable() or character in "\t\n":
            assert item.text == item.get("name") == character

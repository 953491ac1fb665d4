"""Each interpolation in `markup("…")` is assigned an HTML context or rejected."""

import html
from collections.abc import Callable
from itertools import product
from urllib.parse import urlsplit

import pytest

from somart.core.errors import SomaError
from tests.runtime.markup.marked_programs import app_of, codes, page

VALUE = """<b a="1">&'/?"""
TEXT = "&lt;b a=&quot;1&quot;&gt;&amp;&#39;/?"
PART = "%3Cb%20a%3D%221%22%3E%26%27%2F%3F"

WRITTEN = [
    ("<p>{v}</p>", f"<p>{TEXT}</p>"),
    ("a < b <!doctype html><!-- <p --><!--> {v}", f"a < b <!doctype html><!-- <p --><!--> {TEXT}"),
    ("<!----!>{v}", f"<!----!>{TEXT}"),
    ("<title>{v}</title>", f"<title>{TEXT}</title>"),
    ("<TextArea rows=2>{v}</textarea >{v}", f"<TextArea rows=2>{TEXT}</textarea >{TEXT}"),
    ("<p title='{v}' hidden class = \"{v}\"/>", f"<p title='{TEXT}' hidden class = \"{TEXT}\"/>"),
    ("<a href='/item/{v}'>", f"<a href='/item/{PART}'>"),
    ("<a href='?q={v}#{v}'>", f"<a href='?q={PART}#{PART}'>"),
    ("<a href='https://{v}/{v}'>", f"<a href='https://{PART}/{PART}'>"),
    ("<a href='{v}'>", f"<a href='{TEXT}'>"),
    ("<script>if (a < b) f('</p>')</script>{v}", f"<script>if (a < b) f('</p>')</script>{TEXT}"),
    ("<style>b { color: red; }</style>{v}", f"<style>b {{ color: red; }}</style>{TEXT}"),
    ("<p style='width: {v}'>", "<p style='width: '>"),
    ("<img src='data:image/png;base64,{v}'>", f"<img src='data:image/png;base64,{PART}'>"),
    ("<script src='/static/{v}'></script>", f"<script src='/static/{PART}'></script>"),
    ("{unknown} {v}", f"{{unknown}} {TEXT}"),
]


@pytest.mark.parametrize(("template", "expected"), WRITTEN)
def test_a_value_is_escaped_for_its_html_context(template: str, expected: str) -> None:
    assert str(page(template).call("A", "show", [VALUE])) == expected


REFUSED = [
    ("E241", "<{v}>"),
    ("E241", "</{v}>"),
    ("E241", "<p {v}>"),
    ("E241", "<p {v}='1'>"),
    ("E241", "<p data-{v}='1'>"),
    ("E241", "<p class='a'{v}>"),
    ("E241", "<p class={v}>"),
    ("E241", "<p class=a{v}>"),
    ("E241", "<!-- {v} -->"),
    ("E241", "<!doctype {v}>"),
    ("E241", "<?{v}>"),
    ("E242", "<script>f('{v}')</script>"),
    ("E242", "<script><!-- </scripts> {v}</script>"),
    ("E242", "<style>{v}</style>"),
    ("E242", "<b onclick='f({v})'>"),
    ("E242", "<b hx-on:click='{v}'>"),
    ("E242", "<b hx-vals='{v}'>"),
    ("E242", "<iframe srcdoc='{v}'></iframe>"),
    ("E242", "<svg><a><set attributeName='href' to='{v}'/></a></svg>"),
    ("E242", "<a href='javascript:f({v})'>"),
    ("E242", "<a href=' java&#10;Script:{v}'>"),
    ("E242", "<a href='data:text/html,{v}'>"),
    ("E242", "<a href='{v}:{v}'>"),
    ("E242", "<a href='java{v}:{v}'>"),
    ("E242", "<script src='{v}'></script>"),
    ("E242", "<b hx-get='{v}'>"),
    ("E243", "{v}<p"),
    ("E243", "{v}<p class='"),
    ("E243", "{v}<!-- "),
    ("E243", "{v}<script>"),
    ("E243", "{v}<"),
]


@pytest.mark.parametrize(("code", "template"), REFUSED)
def test_a_context_without_safe_escaping_is_rejected(code: str, template: str) -> None:
    program = f'cell A {{ on show(v: String) {{ markup("""{template}""") }} }}'
    assert set(codes(program)) == {code}
    with pytest.raises(SomaError):  # an unchecked program fails at run time
        app_of(program).call("A", "show", ["x"])


def test_parsing_recovers_after_a_rejected_interpolation() -> None:
    program = "cell A { on show(v: String) { markup(\"<p class={v} title='{v}'>\") } }"
    assert codes(program) == ["E241"]


def test_a_computed_string_is_not_markup() -> None:
    program = "cell A { on show(v: String) { markup(v) } }"
    assert codes(program) == ["E240"]
    with pytest.raises(SomaError, match="requires a string literal"):
        app_of(program).call("A", "show", ["x"])


@pytest.mark.parametrize(
    ("address", "written"),
    [
        ("/a?b=1&c=2", "/a?b=1&amp;c=2"),
        ("https://example.org/ü", "https://example.org/ü"),
        ("mailto:ann@example.org", "mailto:ann@example.org"),
        ("data:image/png;base64,AA==", "data:image/png;base64,AA=="),
        ("data:image/svg+xml,<svg>", "about:invalid"),
        ("javascript:alert(1)", "about:invalid"),
        (" \x01JAVA\nscript:alert(1)", "about:invalid"),
        ("vbscript:x", "about:invalid"),
    ],
)
def test_an_interpolated_url_cannot_run_scripts(address: str, written: str) -> None:
    assert str(page("<a href='{v}'>").call("A", "show", [address])) == f"<a href='{written}'>"


def link_maker(address: str) -> Callable[..., str]:
    """Return a function from `base`, `a` and `b` to the URL that `address` gives."""
    app = app_of(f"""cell A {{ on show(base: String, a: String?, b: Any) {{
        let encoded = split(a ?? "", "/") |> map(x => url_encode(x)) |> join("/")
        markup("<a href='{address}' title='t'>")
    }} }}""")
    return lambda *values: html.unescape(str(app.call("A", "show", [*values])).split("'")[1])


@pytest.mark.parametrize(
    "address",
    [
        *("/{a}/{b}", "/{a}{b}", "/{encoded}", "{base}{a}{b}", "{base}/{a}/{b}", "{base}{encoded}"),
        *("{base}{a}/{b}", "{base}{a}.tar.gz", "{base}&q={a}", "https://shop.example{a}{b}"),
        "https://shop.example:{a}/{b}",
    ],
)
def test_no_value_changes_the_host_of_a_link(address: str) -> None:
    link = link_maker(address)
    values = ["", "evil.test", ".evil.test", "@evil.test", "/evil.test", "//evil.test", "\\e", "80"]
    for base, a, b in product(["", "/", "https://shop.example"], [None, *values], values):
        url = link(base, a, b)
        assert not url.replace("\\", "/").startswith("//"), url
        # The template's own text may follow a host directly.
        hosts = (None, "shop.example", "shop.example.tar.gz", "shop.example&q=")
        assert urlsplit(url).hostname in hosts, url


@pytest.mark.parametrize(
    ("address", "base", "a", "expected"),
    [
        ("/{a}/{b}", "", None, "/b"),
        ("/{a}/{b}", "", "x/y", "/x%2Fy/b"),
        (
            "{base}{a}",
            "https://shop.example",
            "/x y/../z",
            "https://shop.example/x%20y/%252E%252E/z",
        ),
        ("{base}{a}", "https://shop.example", "x", "about:invalid"),
        ("{base}{a}", "/files/", "x/y", "/files/x%2Fy"),
        ("{base}/{a}", "//cdn.example", "x", "//cdn.example/x"),
        ("https://{a}/{b}", "", "", "about:invalid"),
        ("https://cdn{a}.shop.example/{b}", "", "2", "https://cdn2.shop.example/b"),
        ("http://localhost:{a}/{len(base)}", "", "80", "http://localhost:80/0"),
        ("{base}&q={a}", "/s?n=1", "a+b@c", "/s?n=1&q=a%2Bb%40c"),
        ("{base}&amp;{url_encode({ a })}", "/s?n=1", "a+b", "/s?n=1&a=a%2Bb"),
    ],
)
def test_a_link_continues_its_base(address: str, base: str, a: str | None, expected: str) -> None:
    assert link_maker(address)(base, a, "b") == expected


def test_a_dynamic_map_gives_parameters_but_no_path() -> None:
    assert link_maker("{base}&{b}")("/s?n=1", "", {"q": "a b"}) == "/s?n=1&q=a%20b"
    with pytest.raises(SomaError, match="a Map cannot be part of a URL's path"):
        link_maker("{base}{b}")("/s?", "", {"q": "a b"})


def test_a_constant_has_the_same_link_as_a_handler() -> None:
    text = """const LINK = markup("<a href='/{lowercase("")}/x'>")\ncell A { on show() { LINK } }"""
    assert str(app_of(text).call("A", "show")) == "<a href='/x'>"


def test_a_url_segment_cannot_traverse_upwards() -> None:
    show = page("<a href='/order/{v}/cancel?from={v}'>")
    assert str(show.call("A", "show", [".."])) == "<a href='/order/%252E%252E/cancel?from=..'>"


def test_numbers_need_no_escaping() -> None:
    text = "cell A { on show() { let n = 3 markup(\"<p style='width: {n}%'>{n}</p>\") } }"
    assert str(app_of(text).call("A", "show")) == "<p style='width: 3%'>3</p>"

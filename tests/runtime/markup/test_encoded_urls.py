"""`markup` never encodes a result of `url_encode` again, and never takes text for one."""

import html
import re

import pytest

from tests.compiler.flow.flow_ways import WAYS, codes_through
from tests.runtime.markup.marked_programs import app_of, codes

PROGRAM = """cell type Link { query: String }
cell type Filter [camel_case] { part_name: String, page: Int? }
const FIXED = markup("<a href='?{url_encode({ q: "a b" })}'>")
cell A {
    memory { links: Map<Int, Link> }
    on _query(q: String) -> String { url_encode({ q }) }
    on _same(text: String) -> String { text }
    HELPERS
    on show(v: String) { BODY }
}"""
TEXT, ENCODED = "a/%2F&b:", "a%2F%252F%26b%3A"
TWICE = ENCODED.replace("%", "%25")
ANCHOR = """on _anchor(q: String) { markup("<a href='?{q}'>") }"""


def source(address, before="", helpers=""):
    body = f'{before}\nmarkup("""<a href="{address}">""")' if address else before
    return PROGRAM.replace("HELPERS", helpers).replace("BODY", body)


LINKS = [
    ("/p?{url_encode({ q: v, n: 2 })}", "", "/p?q=@&n=2"),
    ("/p?a=1&amp;{q}", "let q = url_encode({ v })", "/p?a=1&v=@"),
    ("/p?{link.query}", "let link = Link { query: _query(v) }", "/p?q=@"),
    ("/p?{query}", "let { query } = { query: _query(v), other: v }", "/p?q=@"),
    ("/p?{_same(_query(v))}&raw={_same(v)}", "", "/p?q=@&raw=@"),
    ("/p?{f(v)}", "let f = q => url_encode({ q })", "/p?q=@"),
    ("/p?{all[0]}", "let all = [_query(v)]", "/p?q=@"),
    ("/p?{q}", 'let q = [v, v] |> map(x => "t=" + url_encode(x)) |> join("&")', "/p?t=@&t=@"),
    ("/p?{q}", 'let q = "n={len([v])}"\nfor x in [v] { q += "&" + _query(x) }', "/p?n=1&q=@"),
    ("/p{q}", 'let q = if v == "" { "" } else { "?" + _query(v) }', "/p?q=@"),
    ("/p?q={url_encode(v)}#{url_encode({ v })}", "", "/p?q=@#v=@"),
    ("/p/{url_encode(v)}/{v}", "", "/p/@/@"),
    (
        "/p/{path}",
        'let path = [v, ".."] |> map(x => url_encode(x)) |> join("/")',
        "/p/@/%252E%252E",
    ),
    ("mailto:{url_encode(v)}?{url_encode({ subject: v })}", "", "mailto:@?subject=@"),
    ("/p?{q}", "let q = { q: v, none: (), tag: [1, 2] }", "/p?q=@&tag=1&tag=2"),
    ("/p?a=1&{q}#{q}", "let q = Filter { part_name: v }", "/p?a=1&partName=@#partName=@"),
    ("{base}&{q}", 'let base = "/p?a=1"\nlet q = { v }', "/p?a=1&v=@"),
    ("/p?{v}#{v}", "", "/p?@#@"),
    ("/p?{q}", "let q = _query(v)\nprint(q)\nq = v", "/p?@"),
    ("/p?{q}", 'let q = ""\nfor e in { "{v}": _query(v) } { q = e.key }', "/p?@"),
    ("/p?{q}", 'let q = join([_query(v)], "&")', "/p?q=@"),
    ("/p?q={url_decode(url_encode(v))}", "", "/p?q=@"),
    ("/in?next={back}", 'let back = "/p?" + _query(v)', f"/in?next=%2Fp%3Fq%3D{TWICE}"),
    ("/in?state={url_encode(_query(v))}", "", f"/in?state=q%3D{TWICE}"),
    ("/p?q={url_encode(q)}", "let q: Any = { a: 1, b: 2 }", "/p?q=a%3D1%26b%3D2"),
    ("", "_anchor(_query(v))", "?q=@"),
    ("", "FIXED", "?q=a%20b"),
]


@pytest.mark.parametrize(("address", "before", "expected"), LINKS)
def test_each_value_is_encoded_once(address, before, expected):
    text = source(address, before, ANCHOR if "_anchor" in before else "")
    assert "E593" not in codes(text)
    link = re.search(r"href=.(.*).>", str(app_of(text).call("A", "show", [TEXT])))[1]
    assert html.unescape(link) == expected.replace("@", ENCODED)


@pytest.mark.parametrize(
    ("address", "before", "helpers"),
    [
        ("/p?{q}", "let q = _query(v) + v", ""),
        ("/p?{q}", 'let q = "{_query(v)}&raw={v}"', ""),
        ("/p?{q}", 'let q = if v == "" { v } else { _query(v) }', ""),
        ("/p?{q}", 'let q = join([_query(v), v], "&")', ""),
        ("/p?{q}", 'let q = _query(v)\nif v == "" { q = from_json(v) }', ""),
        ("/p?{links[1]?.query}", "links.set(1, { query: _query(v) })", ""),
        ("/p?state={_query(v)}", "", ""),
        ("/p?{q}", 'let q = regex_replace(_query(v), "&p=.*", "")', ""),
        ("/p?q={q}", "let q = from_json(to_json({ s: url_encode(v) })).s", ""),
        ("/p/{q}", "let q = { v }", ""),
        ("{v}{q}", "let q = { v }", ""),
        ("", "[_anchor(_query(v)), _anchor(v)]", ANCHOR),
        ("", "anchor(_query(v))", ANCHOR.replace("_anchor", "anchor")),
        ("", "_anchor(_query(v))\nlater _anchor(v)", ANCHOR),
    ],
)
def test_a_value_that_may_be_either_is_an_error(address, before, helpers):
    assert "E593" in codes(source(address, before, helpers))


@pytest.mark.parametrize("way", WAYS)
def test_a_mixed_value_is_followed_in_every_way_and_its_neighbour_is_not(way):
    mixed, use = "url_encode(given) + given", """print(markup("<a href='/p?{y}'>"))"""
    assert "E593" in codes_through(way, mixed, "given", use)
    assert "E593" not in codes_through(way, "given", mixed, use)


def test_the_number_of_optional_parts_does_not_hide_text():
    names = [f"p{at}" for at in range(20)]
    params = ", ".join(f"{name}: String" for name in names)
    parts = " + ".join(f'(if {name} == "" {{ "" }} else {{ "&" + {name} }})' for name in names)
    helper = f"on _all({params}) -> String {{ {parts} }}"
    for last, is_mixed in (("_query(v)", False), ("v", True)):
        call = f"let q = _all({'_query(v), ' * 19}{last})"
        assert ("E593" in codes(source("/p?{q}", call, helper))) == is_mixed

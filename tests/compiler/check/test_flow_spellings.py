"""A law: how a value gets to its use changes no diagnostic and no verdict."""

from typing import NamedTuple
from unittest.mock import patch

import pytest

from somac.check import check
from somac.flow.term_evaluator import TermEvaluator
from somac.flow.texts import TextFinder
from somac.load import load_text
from somac.manifest import Manifest
from tests.compiler.check.flow_ways import DISTANT_WAYS, HELPERS, WAYS
from tests.compiler.prove.shop_rules import finding_on


class Flow(NamedTuple):
    """A use that has the diagnostic `code` if it gets the value `source`."""

    code: str
    use: str
    source: str = "given"


REQUEST = 'print(http_request("GET", "https://a.example/{y}").status)'
FLOWS = {
    "redirect": Flow("A496", "print(redirect(y))"),
    "host": Flow("A520", 'print(http_request("GET", y).status)'),
    "HTML": Flow("A320", 'print(html("<p>{y}</p>"))'),
    "SVG": Flow("A320", 'print(response(200, "<svg>{y}</svg>", "Content-Type", "image/svg+xml"))'),
    "path": Flow("E570", "print(read_file(y))"),
    "stored input": Flow("A485", "rows.set(n, { name: y })"),
    "password hash": Flow("E651", 'publish("seen", y)', "hash_password(given)"),
    "stored token": Flow("E651", 'publish("seen", y)', 'keys[n]?.api_token ?? ""'),
    "dollar": Flow("E652", REQUEST, '"t/${n}"'),
    "wire name": Flow("E653", REQUEST, '"t/{Open}"'),
}
USES = {flow.code for flow in FLOWS.values()}
PROGRAM = """cell type Row { name: String [max_length(9)] }
cell type Pair { a: String, b: String }
cell type Key { api_token: String }
cell type Status { variants { Open = "open" } }
cell type Box { variants { Boxed(String) } }
cell A {
    memory { rows: Map<Int, Row>  hits: Map<String, Int>  keys: Map<Int, Key>  %s }
"""


def codes_by_way(flow, is_tainted):
    """Check one program that has a route for each way, and return the codes of each.

    A harmless value has the source beside it, as `other`.
    """
    ways = WAYS if flow.code == "A485" else WAYS | DISTANT_WAYS
    text = PROGRAM % f"kept{len(ways) - 1}: Map<Int, Pair>" + HELPERS
    value, other = (flow.source, "second") if is_tainted else ('"docs/a"', flow.source)
    lines = {}
    for at, (way, statements) in enumerate(ways.items()):
        head = f'on h{at}(given: String, second: String, n: Int) [POST "/{at}", effects]'
        body = statements.replace("USE", flow.use).replace("@", str(at))
        start = f"let x = {value}; let other = {other}; print(len(other))"
        first = text.count("\n") + 1
        text += f"{head} {{; {start}; {body} }}\n".replace("; ", "\n")
        lines[way] = range(first, text.count("\n") + 1)
    diagnostics = check(load_text(text + "}", "app.cell").program, Manifest())
    return {way: [d.code for d in diagnostics if d.span.line in own] for way, own in lines.items()}


@pytest.mark.parametrize("flow", FLOWS)
@pytest.mark.parametrize("is_tainted", [True, False], ids=["tainted", "harmless"])
def test_no_spelling_changes_a_diagnostic(is_tainted, flow):
    codes = codes_by_way(FLOWS[flow], is_tainted)
    assert codes == dict.fromkeys(codes, [FLOWS[flow].code] if is_tainted else [])


SETTINGS = {  # how a constant gets to the argument that makes a call a sink
    "literal": "VALUE",
    "variable": "kept",
    "field": "{ a: VALUE }.a",
    "if": 'if u == "" { VALUE } else { kept }',
    "lambda": "same(VALUE)",
}


def codes_of(statements):
    """Return the codes of a route whose client provides `u`, `w` and `parts`."""
    text = f"""const BASE = "https://api.example"
    cell A {{ on h(u: String, w: String, parts: List<String>) [POST "/", effects] {{
        {statements}
    }} }}"""
    program = load_text(text.replace("; ", "\n"), "app.cell").program
    return [d.code for d in check(program, Manifest()) if d.code in USES]


@pytest.mark.parametrize("way", SETTINGS)
@pytest.mark.parametrize(
    ("use", "value", "codes"),
    [
        ('response(@, "", "Location", u)', "302", ["A496"]),
        ('response(302, "", @, u)', '"location"', ["A496"]),
        ('response(302, "", @, u)', '"X-Location"', []),
        ('response(200, u, "Content-Type", @)', '"text/html"', ["A320"]),
        ('response(200, u, "Content-Type", @)', '"text/plain"', []),
        ('response(200, { u }, "Content-Type", @)', '"text/html"', ["A320"]),
        ('response(200, u, @, "text/html")', '"Content-Type"', ["A320"]),
        ('response(200, u, "Content-Type", @)', '"application/xhtml+xml"', ["A320"]),
        ('response(200, u, "Content-Type", @)', '"Text/XML;charset=utf-8"', ["A320"]),
        ('response(200, u, "Content-Type", @)', '"application/atom+xml"', ["A320"]),
        ('response(200, u, "Content-Type", @)', '"application/vnd.openxmlformats"', []),
        ('response(200, escape_html(u), "Content-Type", @)', '"image/svg+xml"', []),
        ('response(200, u, "Content-Type", @)', "w", ["A320"]),
        ('response(200, u, "Content-Type", w, "Content-Disposition", @)', '"attachment"', []),
        ('response(200, u, "Content-Type", w, "Content-Disposition", @)', '"inline"', ["A320"]),
        ('response(200, u, "Content-Type", @)', '"image/{w}"', ["A320"]),
        ('response(200, u, "Content-Type", @)', '"text/csv;charset={w}"', []),
        ('require w == "image/png" else 415 "no"; response(200, u, "Content-Type", @)', "w", []),
        ('response(200, replace(u, "<", "&lt;"), "Content-Type", @)', '"application/xml"', []),
        ('response(200, replace(u, "<", "&lt;"), "Content-Type", @)', '"text/html"', ["A320"]),
        ('response(200, u, "Content-Type", w, "Content-Security-Policy", @)', '"sandbox"', []),
        (
            'response(200, u, "Content-Type", w, "Content-Security-Policy", @)',
            '"sandbox allow-scripts"',
            ["A320"],
        ),
    ],
)
def test_no_spelling_hides_a_sink(use, value, codes, way):
    statements = f"let kept = VALUE; let same = v => v; {use.replace('@', SETTINGS[way])}"
    assert codes_of(statements.replace("VALUE", value)) == codes


@pytest.mark.parametrize(("body", "codes"), [("{ u }", []), ("u", ["A320"])])
def test_a_record_goes_with_the_json_of_a_negotiated_type(body, codes):
    kind = 'let kind = if w == "" { "text/html" } else { "application/json" }'
    assert codes_of(f'{kind}; response(200, {body}, "Content-Type", kind)') == codes


@pytest.mark.parametrize(
    ("statements", "code"),
    [
        ("redirect(u, w)", "A496"),
        ("redirect(u, w, 303)", "A496"),
        ('redirect(u, "/notes/{w}")', None),
        ('redirect("/{url_encode(u)}/{w}")', "A496"),
        ('redirect("/{url_encode(u)}/{url_encode(w)}")', "A496"),
        ('redirect("{BASE}{url_encode(u)}")', "A496"),
        ('let f = x => url_encode(x); redirect("https://{f(u)}/")', "A496"),
        ('let f = x => url_encode(x); redirect("/{f("a")}/{w}")', None),
        ('redirect("/{url_encode(u)}")', None),
        ('redirect("/{url_encode(u)}?q={w}")', None),
        ('redirect("/notes/{url_encode(u)}/{w}")', None),
        ('redirect("mailto:{url_encode(u)}")', None),
        ("redirect(url_decode(url_encode(u)))", "A496"),
        ("html(url_decode(url_encode(u)))", "A320"),
        ('redirect(replace("/go/{u}", "/go/", ""))', "A496"),
        ('redirect(replace("/go/{u}", "go", "to"))', None),
        ('redirect(trim(" /{u}"))', "A496"),
        ('read_file(trim(" {u}"))', "E570"),
        ('read_file(join(["data", ...parts], "/"))', None),
        ('read_file(join([...parts, "data"], "/"))', "E570"),
        ('http_request("GET", join([BASE] + parts + [u], "/"))', None),
        ('let p = [BASE]; for x in parts { p = push(p, x) }; redirect(join(p, "/"))', None),
        ('let p = []; for x in parts { p = push(p, x) }; redirect(join(p, "/"))', "A496"),
        ('let p = [BASE] |> filter(x => x == w); redirect(join(p + p + [u], "/"))', "A496"),
    ],
)
def test_the_beginning_of_an_address_decides(statements, code):
    assert codes_of(statements) == ([code] if code else [])


@pytest.mark.parametrize(
    ("url", "codes"),
    [
        ('"https://a.example/t/${name}"', ["E652"]),
        ('"https://a.example/t/%24{name}"', []),
        ('"https://a.example/t?$top={name}"', []),
        ('"https://a.example/t?status={status}"', ["E653"]),
        ('"https://a.example/t?status={url_encode(status)}"', []),
        ('"https://a.example/t?status={to_string(status)}"', []),
        ('"https://a.example/t?text={url_encode("is {status}")}"', []),
    ],
)
def test_the_url_of_a_request_has_an_error_in_place_of_advice(url, codes):
    text = f"""cell type Status {{ variants {{ Open = "open" }} }}
    cell A {{ on h(name: String, status: Status) [POST "/"] {{
        http_request("GET", {url}).status
    }} }}"""
    assert [d.code for d in check(load_text(text, "app.cell").program, Manifest())] == codes


def work_for(depth):
    """Count the questions about helpers of which each calls the next twice."""
    helpers = "\n".join(
        f"on _h{at}(s: String) -> String {{ _h{at + 1}(s) + _h{at + 1}(s + s) }}"
        for at in range(depth)
    )
    text = f"""cell A {{
        on go(s: String) [GET "/"] {{ redirect(_h0(s)) }}
        {helpers}
        on _h{depth}(s: String) -> String {{ s }}
    }}"""
    program = load_text(text, "app.cell").program
    with patch.object(TextFinder, "_find", autospec=True, side_effect=TextFinder._find) as find:
        assert [d.code for d in check(program, Manifest())] == ["A496"]
    return find.call_count


def test_the_work_grows_with_the_program_and_not_with_its_paths():
    assert work_for(30) < 2.2 * work_for(15)


def test_only_the_bodies_that_can_reach_a_use_are_evaluated():
    text = """cell A {
        on go(s: String) [GET "/"] { redirect("/a/" + _other(s)) }
        on _other(s: String) -> String { s }
        on unrelated(s: String) [GET "/b"] { s }
    }"""
    program = load_text(text, "app.cell").program
    spy = patch.object(TermEvaluator, "evaluate", autospec=True, side_effect=TermEvaluator.evaluate)
    with spy as evaluate:
        assert check(program, Manifest()) == ()
    assert evaluate.call_count == 1


COUNTER = """cell type Pair { a: Int, b: Int }
cell C {
    memory { counts: Map<String, Int>  kept: Map<String, Pair> }
    rule "r" for count in counts { count >= 0 }
    on _same(value: Int) -> Int { value }
    on put(given: Int [ge(0)], other: Int) { let x = %s; %s }
}"""
WAYS_TO_A_RULE = {
    "variable": "let y = x; USE",
    "record": "let r = { x }; let y = r.x; USE",
    "lambda": "let f = v => v; let y = f(x); USE",
    "helper": "let y = _same(x); USE",
    "job": "later _use(x) }; on _use(y: Int) { USE",
    "slot": 'kept.set("a", { a: x, b: other }) }; on use() { let y = kept["a"]?.a ?? 0; USE',
}


@pytest.mark.slow
@pytest.mark.parametrize("way", WAYS_TO_A_RULE)
@pytest.mark.parametrize(("value", "verdict"), [("given", "proved"), ("given - 1", "violated")])
def test_no_spelling_changes_a_verdict(way, value, verdict):
    statements = WAYS_TO_A_RULE[way].replace("USE", 'counts.set("a", y)')
    assert finding_on((COUNTER % (value, statements)).replace("; ", "\n")).verdict == verdict

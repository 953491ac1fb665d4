"""Commas between slots, a named record with one shorthand field, and the names of rare builtins."""

import pytest

from somac.check import check
from somac.formatter import format_text
from somac.manifest import Manifest
from tests.compiler.typecheck.typed_programs import running
from tests.support.programs import load_program

PAYMENT = """cell type Pay { variants { Cash, Card { last4: String } } }
const MAX = 3
cell A { on run(last4: String) { %s } on _same(pay: Pay) { pay } }"""


def codes(text):
    return [diagnostic.code for diagnostic in check(load_program(text), Manifest())]


def test_commas_may_separate_slots_and_the_formatter_removes_them():
    plain = "cell A { memory { a: Map<String, Int> b: List [persistent] invariant a.len < 9 } }"
    commas = plain.replace("> b", ">, b").replace("] i", "], i").replace("9", "9,")
    assert load_program(commas).cells == load_program(plain).cells
    assert format_text(commas).text == format_text(plain).text


@pytest.mark.parametrize(
    "body",
    [
        "match Cash { Card { last4 } -> Cash\nCash -> Card { last4 } }",
        "match Cash { Cash -> Card { last4 }\n_ -> Cash }",
        "match Cash { Cash -> Pay.Card { last4 }, _ -> Cash }",
        "let pay = Card { last4 }\nif len(last4) > MAX { pay } else { Cash }",
        "let pay = Cash\npay = Card { last4 }\npay",
        "return Card { last4 }",
        "Card { last4 }",
        "_same(Card { last4 })",
        "_same(pay: Card { last4 })",
        "({ pay: Card { last4 } }).pay",
        "first([last4] |> map(last4 => Card { last4 }))",
    ],
)
def test_a_named_record_may_have_a_single_shorthand_field(body):
    expected = running(PAYMENT % "Card { last4: last4 }").call("A", "run", ["1234"])
    for text in (PAYMENT % body, format_text(PAYMENT % body).text):
        assert running(text).call("A", "run", ["1234"]) == expected


@pytest.mark.parametrize(
    "body",
    [
        "if len(last4) > MAX { last4 } else { 0 }",
        "match ({ last4 }) { 1 -> MAX { last4 } -> last4 }",
        'match ({ last4 }) { 1 -> MAX { last4 } if last4 != "" -> last4 }',
    ],
)
def test_a_block_or_a_pattern_after_a_name_is_no_record(body):
    assert running(PAYMENT % body).call("A", "run", ["1234"]) == "1234"


@pytest.mark.parametrize("name", ["load_template", "render", "subscribe"])
@pytest.mark.parametrize("call", ['%s("a")', '"a" |> %s()', '%s(id: "a")'])
def test_a_handler_may_have_the_name_of_a_rare_builtin(name, call):
    text = f'cell A {{ on {name}(id: String) {{ "row {{id}}" }} on run() {{ {call % name} }} }}'
    assert (codes(text), running(text).call("A", "run", [])) == ([], "row a")


def test_a_test_may_call_a_handler_named_subscribe():
    text = 'cell A { on subscribe(mail: String) { 1 } }\ntest "t" { subscribe("a@b.cd") }'
    assert codes(text) == []


@pytest.mark.parametrize(
    "text",
    [
        "cell A { on load_template(id: String) { id }"
        ' on run(path: String) { load_template(path, "key", 1) } }',
        "cell A { on load_template(path: String) { load_template(path) }"
        " on run(path: String) { A.load_template(path) } }",
        "cell B { on load_template(id: String) { id } }"
        " cell A { on run(path: String) { load_template(path) } }",
    ],
)
def test_a_program_that_uses_the_builtin_keeps_it(text, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "page").write_text("the file")
    assert codes(text).count("A304") == 1
    assert running(text).call("A", "run", ["page"]) == "the file"


def test_a_constant_keeps_the_builtin():
    text = """const WORDS = render("a a")
    cell B { on render(text: String) { 0 } }
    cell A { on run() { WORDS } }"""
    assert running(text).call("A", "run", []) == "a a"

"""Each spelling of a record, an update or a failure becomes the same node."""

import re

import pytest

from somac.frontend import nodes as n
from somac.frontend.ast_walk import walk
from somac.resolve import resolve
from somac.resolve.code.effects import effects_of
from tests.support.paths import ROOT
from tests.support.programs import load_program


def loaded(code):
    program = load_program(f"cell A {{ on f(a: Int, m: Map, xs: List) {{ {code} }} }}")
    return program, next(resolve(program).bodies())


@pytest.mark.parametrize(
    ("kind", "code"),
    [
        *((n.MapLit, code) for code in ("{ a }", "{}", "{ a: a }", '{ "{a}": 1 }')),
        *((n.Update, code) for code in ("{ ...m, a }", "{ ...m, a: a }")),
        *((n.Merge, code) for code in ("{ a, ...m }", "{ ...m, ...m }")),
        *((n.Fail, code) for code in ('fail(400, "no")', 'require false else 400 "no"')),
    ],
)
def test_a_spelling_has_its_node_and_location(kind, code):
    _, body = loaded(f"return {code}" if kind is not n.Fail else code)
    assert next(node for node in walk(body.root) if type(node) is kind).span.text == code


@pytest.mark.parametrize("value", ["a", "m.x", "len(xs)", "xs[0]"])
def test_the_last_field_of_a_record_is_not_called(value):
    program, body = loaded(f"return {{ a, b: {value} }}")
    assert effects_of(program).own(body) == []
    assert not resolve(program).runs_code(body, body.root.statements[0].value)


def test_no_pass_recognizes_a_record_by_a_name():
    by_name = re.compile(r'Call\("with"|Call\("map", (?!\(_, n\.Lambda)|\.name == "with"')
    files = [path for path in (ROOT / "somac").rglob("*.py") if by_name.search(path.read_text())]
    assert files == []

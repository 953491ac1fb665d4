"""A value decides whether its attribute is present, and changes nothing else in the tag."""

import random
from typing import Any

import pytest

from somac.analyses.checked_constant import _escaped
from somac.frontend import nodes as n
from somac.resolve.web.html_contexts import read_template
from tests.runtime.markup.marked_programs import app_of, codes
from tests.runtime.markup.markup_samples import PIECES, Shape


def rendered(template: str, value: Any, declared: str = "Any") -> str:
    app = app_of(f'cell A {{ on show(v: {declared}) {{ markup("""{template}""") }} }}')
    return str(app.call("A", "show", [value]))


@pytest.mark.parametrize(
    ("template", "declared", "value", "expected"),
    [
        ("<input checked='{v}'>", "Bool", False, "<input>"),
        ("<input checked='{v}'>", "Bool", True, "<input checked=''>"),
        ('<OPTION a SELECTED = "{v}" b>', "Bool?", None, "<OPTION a b>"),
        ("<input a=b disabled='{v}'/>", "Any", "False", "<input a=b />"),
        ("<details open='{v}'>", "Int", 0, "<details>"),
        ("<my-box open='{v}'>", "Bool", False, "<my-box>"),
        ("<my-tabs selected='{v}'>", "Int", 0, "<my-tabs selected='0'>"),
        ("<my-tabs selected='{v}'>", "String", "no", "<my-tabs selected='no'>"),
        ("<a download='{v}'><input value='{v}'>", "Any", None, "<a download=''><input value=''>"),
        ("<p hidden='{v}'>", "String", "until-found'", "<p hidden='until-found&#39;'>"),
        ("<item default='{v}'/>", "Bool", False, "<item default='false'/>"),
        ("<p aria-hidden='{v}'>", "Bool", False, "<p aria-hidden='false'>"),
        ("<a title='{v}' href='{v}' class='x {v}'>", "String?", None, "<a class='x '>"),
        ("<a href='{v}'>", "String?", "javascript:x", "<a href='about:invalid'>"),
        ("<a title='{v}'>", "String", "", "<a title=''>"),
        ("<iframe sandbox='{v}'></iframe>", "String?", None, "<iframe sandbox=''></iframe>"),
        ("<a onclick title='{v}' =' b='{v}'>", "String?", None, "<a onclick title='' ='>"),
    ],
)
def test_an_attribute_is_left_out(template: str, declared: str, value: Any, expected: str) -> None:
    assert rendered(template, value, declared) == expected


def test_a_value_removes_only_its_own_attribute() -> None:
    rng = random.Random(76)
    for _ in range(2000):
        parts: list[str | n.Hole] = ["<input "]
        values, expected = [], ["input"]
        for name in rng.sample(["checked", "DISABLED", "title", "src", "style", "id"], 4):
            quote, equals = rng.choice("'\""), rng.choice(["=", " = "])
            if rng.random() < 0.3:
                parts.append(rng.choice([f"{name} ", f"{name}=x ", f"{name}='x'"]))
            else:
                after = quote + rng.choice(["", " ", "\n", "/"])
                parts += [name + equals + quote, n.Hole("v", n.Name("v")), after]
                values.append(rng.choice([None, "x" + "".join(rng.choices(PIECES, k=3))]))
                if values[-1] is None:
                    continue
            expected.append(name.lower())
        template, given = read_template([*parts, ">"]), iter(values)
        texts = (x if isinstance(x, str) else _escaped(x, next(given), ()) for x in template.parts)
        assert Shape("".join(texts)).tags[0] == tuple(expected), parts


def test_check_reports_a_boolean_attribute_that_is_always_on() -> None:
    program = 'cell A {{ on show(v: Bool) {{ markup("<input checked={}>") }} }}'
    assert codes(program.format("' {v}'")) == ["A321"]
    assert codes(program.format("'{v}'")) == []

"""Soma's PEG notation parser builds the same expressions as parsimonious."""

import pytest
from parsimonious.expressions import Regex
from parsimonious.grammar import Grammar

from somac.frontend.parser.grammar import fast_text, grammar_text
from somac.frontend.parser.packrat import expressions
from somac.frontend.parser.peg_notation import read_grammar


def shape(expression: object, below_rule: bool = True) -> object:
    """Convert an expression to plain data, with nested rules replaced by their names."""
    name = getattr(expression, "name", "")
    if name and not below_rule:
        return name
    members = [shape(m, False) for m in getattr(expression, "members", ())]
    more: tuple[object, ...] = ()
    if isinstance(expression, Regex):
        more = (expression.re.pattern,)
        return ("Regex", name, more)
    for attribute in ("literal", "min", "max", "negativity"):
        more += (getattr(expression, attribute, None),)
    kind = next(c for c in type(expression).__mro__ if c.__module__ == Regex.__module__)
    return (kind.__name__, name, more, members)


@pytest.mark.slow
@pytest.mark.parametrize("text", [grammar_text(), fast_text()], ids=["whole", "fast"])
def test_rules_match_parsimonious(text: str) -> None:
    wanted, got = Grammar(text), expressions(read_grammar(text))
    assert list(got) == list(wanted)
    for name, expression in got.items():
        assert shape(expression) == shape(wanted[name]), name


@pytest.mark.parametrize("text", ["a = b", "a = (b", "a = ", "= b", "a = 'x'", 'a = "x" / )'])
def test_other_notations_are_rejected(text: str) -> None:
    with pytest.raises(ValueError, match=r"invalid grammar|only an alias"):
        read_grammar(text)

"""The grammar file stands on its own: plain parsimonious reads programs with it."""

import re
from pathlib import Path

import pytest
from parsimonious.exceptions import ParseError
from parsimonious.grammar import Grammar

from somac.frontend.parser.grammar import grammar_text
from somac.frontend.syntax.lexer import RESERVED, SECTION_WORDS

CORPUS = Path(__file__).parent / "corpus"


@pytest.mark.slow
def test_the_grammar_parses_programs_with_their_comments() -> None:
    grammar = Grammar(grammar_text())
    text = (CORPUS / "everything.cell").read_text(encoding="utf-8")
    assert grammar["program"].parse(text).end == len(text)
    with pytest.raises(ParseError):
        grammar["program"].parse(text.replace("cell Main {", "cell Main"))


def test_grammar_and_lexer_have_the_same_keywords() -> None:
    lines = {line.split(" ")[0]: line for line in grammar_text().split("\n")}
    for rule in ("name", "variable", "plain_lower", "lambda_param", "any_name", "field_name"):
        listed = [set(part.split("|")) for part in re.findall(r"\(\?:([a-z_|]+)\)", lines[rule])]
        assert RESERVED in listed, rule
        words = SECTION_WORDS - {"cell"} if rule == "any_name" else SECTION_WORDS
        assert words in listed, rule

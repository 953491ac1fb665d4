"""Suggestions for test functions and for assertions with a message."""

from __future__ import annotations

import re

from ..text_edits import Edit
from .block_delimiters import BlockScanner, make_suggestion
from .expression_parser import ForeignParser
from .expression_translator import ForeignTranslator
from .tokens import Suggestion

_BEGINS = re.compile(
    r"""def (test\w*)\([^()]*\)(?=:)|(?:test|it)\(\s*["'`]([^\n]*?)["'`],[^{\n]*(?=\{)"""
)


def suggest_test(lines: BlockScanner, head: int) -> Suggestion | None:
    """Rewrite `def test_add(): assert …` or `test("adds", () => { … })` as a test block."""
    found = _BEGINS.match(lines.text, lines.start(head))
    if found is None or lines.opener(head) >= 0:
        return None
    block = lines.block(lines.at(found.end()), head)
    place, rows = lines.at(block.start), []
    while lines.start(place) < block.end:
        reader = ForeignParser(lines.text, place + (lines.word(place) == "assert"))
        made = ForeignTranslator(lines.text).free(reader.expression()).removeprefix("assert ")
        if reader.word == "=" or made in ("let", "const"):
            return None
        rows.append(f"    assert {made}")
        place = lines.line_stop(reader.place - 1)
    name = " ".join(re.findall("[A-Za-z0-9]+", found[2] or found[1].removeprefix("test")))
    text = "\n".join([f'test "{name}" {{', *rows, "}"])
    end = lines.tokens[lines.line_stop(block.place - 1) - 1].end
    reason = 'a test is written `test "name" { assert … }`'
    return make_suggestion(lines, head, reason, Edit(found.start(), end, text))


def suggest_assert_message(lines: BlockScanner, head: int) -> Suggestion | None:
    """Remove the message from `assert total() == 3, "why"` in a test."""
    if lines.word(head) != "assert" or lines.around(head) not in ("rules", "cell"):
        return None
    reader = ForeignParser(lines.text, head + 1)
    end = reader.expression().end
    reader.take(",")
    why = reader.expression()
    reason = "an assertion has no text: one that fails shows its line and both sides"
    return Suggestion(end, why.end, reason, (Edit(end, why.end),))

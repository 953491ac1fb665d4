"""The diagnostics reference is well formed and states the actual limits."""

import re

import pytest

from somac.check.codes import CODES, PAGE
from somac.frontend.base import limits
from somac.frontend.diagnostics import ADVICE
from somac.load import load_text

LIMITS = {
    "E020": "BRACKET_DEPTH BLOCK_DEPTH COMMENT_DEPTH NESTING PREFIX_OPERATORS LOOP_DEPTH"
    " CHAINED_OPERATIONS NESTED_BRANCHES",
    "E021": "FILE_CHARACTERS",
    "E022": "OPERATORS POSTFIXES ELSE_IFS SPREADS",
    "E023": "INTEGER_DIGITS",
}
LONG_EXAMPLES = {
    "E022": "b" + ".c" * (limits.POSTFIXES + 1),
    "E023": "9" * (limits.INTEGER_DIGITS + 1),
}


def test_codes_are_unique() -> None:
    assert re.findall(r"^## ([EWNA]\d{3}): ", PAGE, re.MULTILINE) == list(CODES)


def test_every_code_has_a_title_and_an_explanation() -> None:
    for info in CODES.values():
        assert info.title
        assert info.explanation.endswith(".")
        assert "```" not in info.explanation, f"{info.code} has a malformed example"


def test_the_page_says_why_each_piece_of_advice_is_no_error() -> None:
    explained = {code for code, info in CODES.items() if "This is advice: " in info.explanation}
    assert explained == ADVICE


@pytest.mark.parametrize("code", LIMITS)
def test_explanations_state_the_actual_limits(code: str) -> None:
    stated = [int(number) for number in re.findall(r"\d+", CODES[code].explanation)]
    assert stated == [getattr(limits, name) for name in LIMITS[code].split()]


@pytest.mark.parametrize("code", LONG_EXAMPLES)
def test_examples_too_long_for_the_page_trigger_their_code(code: str) -> None:
    source = f"cell Main {{ on run() {{ let a = {LONG_EXAMPLES[code]} }} }}"
    assert load_text(source).diagnostics[0].code == code


@pytest.mark.parametrize("code", [code for code in CODES if code.startswith("E0")])
def test_syntax_examples_trigger_their_code(code: str) -> None:
    info = CODES[code]
    if info.wrong:
        assert load_text(info.wrong).diagnostics[0].code == code
    assert load_text(info.right).diagnostics == ()

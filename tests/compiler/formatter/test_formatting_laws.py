"""Formatting preserves the program and its comments, and is idempotent."""

import random

import pytest

from somac.frontend.syntax.lexer import scan
from tests.compiler.formatter.formatting_laws import assert_formats
from tests.compiler.formatter.grammar_programs import program
from tests.support.paths import ROOT

FILES = sorted(
    path
    for folder in ("examples", "tests", "docs", "bench")
    for path in (ROOT / folder).rglob("*.cell")
)
CORPUS = ROOT / "tests/compiler/frontend/corpus/everything.cell"


@pytest.mark.slow
def test_all_programs_of_the_repository_satisfy_the_invariants() -> None:
    texts = {path.read_text(encoding="utf-8", errors="replace") for path in FILES}
    formatted = [assert_formats(text) for text in sorted(texts)]
    assert len([text for text in formatted if text is not None]) > 500


def test_comments_survive_joined_lines() -> None:
    """A comment after the bracket and one before the number are adjacent in the second run."""
    assert assert_formats("cell A { on f() { match 0 % (/* a */\n/* b\n */-2) { _ -> { } } } }")


def test_a_long_signature_breaks_between_parameters_and_not_in_constraints() -> None:
    last = "new_password: String [min_length(8), max_length(128)]"
    text = f"cell A {{ on change_password(r: Request, current_password: String, {last}) {{ 1 }} }}"
    assert f"\n        {last},\n" in (assert_formats(text) or "")


def test_a_signature_does_not_break_between_type_arguments() -> None:
    first = "headers: Map<String, Map<Int, Int>> = {}"
    text = f"cell A {{ on f({first}, n: Int = 1,) {{ 1 }} }}"
    assert f"\n        {first},\n        n: Int = 1,\n" in (assert_formats(text) or "")


def test_a_trailing_comma_in_the_annotations_of_a_policy_does_not_break_its_line() -> None:
    text = 'cell A { policy "own" [read, write,] for row in rows { true } }'
    assert '"own" [read, write] for row in rows { true }' in (assert_formats(text) or "")


def test_pipe_in_a_lambda_after_a_prefix_operator_keeps_its_line() -> None:
    assert assert_formats("cell A { on f() { g(1 * !row => 2\n|> h) } }")


@pytest.mark.slow
@pytest.mark.parametrize("comments", [0.0, 0.05, 0.5])
def test_programs_derived_from_the_grammar_satisfy_the_invariants(comments: float) -> None:
    texts = [program(random.Random(f"{comments} {seed}"), comments) for seed in range(500)]
    assert sum(assert_formats(text) is not None for text in texts) > 300


@pytest.mark.slow
@pytest.mark.parametrize(
    "comment", ["// here\n", "\n// above\n", "/* here */", "\n/*\n above */\n"]
)
def test_comment_is_allowed_after_every_token(comment: str) -> None:
    """All comments at once, then each alone in a file that has every production."""
    text = CORPUS.read_text(encoding="utf-8")
    ends = [token.end for token in scan(text).tokens]
    for first in range(7):  # every seventh token, so that neighbors keep their lines
        parts, start = [], 0
        for end in ends[first::7]:
            parts += [text[start:end], f" {comment} "]
            start = end
        assert_formats("".join([*parts, text[start:]]))

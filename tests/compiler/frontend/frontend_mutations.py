"""Mutations of programs, and the oracle of the frontend's fuzzers: only diagnostics come out."""

import random
from pathlib import Path

from somac.frontend.base import limits
from somac.frontend.diagnostic_renderer import render, to_json
from somac.frontend.syntax.lexer import scan
from somac.load import LoadResult, load_text
from tests.support.paths import ROOT, TESTS

ALPHABET = '{}()[]<>"\\/*+-=!|&.,:;%?_ \n\t\0\ufeff09azAZé漢\u2028'
WORDS = [
    "cell",
    "on",
    "let",
    "if",
    "else",
    "match",
    "try",
    "memory",
    "state",
    "face",
    "rule",
    "every",
    "scale",
    "=>",
    "->",
    "|>",
    "??",
    "//",
    "/*",
    "*/",
    '"""',
    "1.5s",
    "50%",
    "1e",
    "99999999999999999999",
    "emit",
    "return",
    "use",
    "test",
    "{",
    "}",
    "(",
    ")",
]


def seeds() -> list[str]:
    """Return the seed programs: the examples and the corpus."""
    folders = (ROOT / "examples", TESTS / "programs", Path(__file__).parent / "corpus")
    return [p.read_text(encoding="utf-8") for f in folders for p in sorted(f.rglob("*.cell"))]


def mutate(text: str, rng: random.Random) -> str:
    """One mutation: characters or tokens are deleted, repeated, swapped, replaced or inserted."""
    if not text:
        return rng.choice(WORDS)
    start = rng.randrange(len(text))
    end = min(len(text), start + rng.choice((1, 1, 2, 10, 100)))
    match rng.randrange(8):
        case 0:
            return text[:start] + text[end:]
        case 1:
            return text[:end] + text[start:end] + text[end:]
        case 2:
            return text[:start] + rng.choice(ALPHABET) + text[start:]
        case 3:
            return text[:start] + f" {rng.choice(WORDS)} " + text[start:]
        case 4:
            return text[:start] + rng.choice(ALPHABET) * rng.choice((1, 300)) + text[end:]
        case 5:
            return text[:start]
        case _:
            return _mutate_tokens(text, rng)


def _mutate_tokens(text: str, rng: random.Random) -> str:
    tokens = scan(text).tokens
    if len(tokens) < 2:
        return text
    a, b = sorted(rng.sample(tokens, 2))
    a, b = (a, b) if a.start < b.start else (b, a)
    first, second = text[a.start : a.end], text[b.start : b.end]
    if rng.random() < 0.5:
        return text[: a.start] + text[a.end :]
    return text[: a.start] + second + text[a.end : b.start] + first + text[b.end :]


def assert_only_diagnostics(text: str) -> LoadResult:
    """Assert that loading yields a program, or renderable errors located inside their files."""
    loaded = load_text(text, "fuzz.cell")
    assert (loaded.program is None) == bool(loaded.diagnostics)
    assert len(loaded.diagnostics) <= limits.DIAGNOSTICS
    for diagnostic in loaded.diagnostics:
        span = diagnostic.span
        assert span is not None
        assert 0 <= span.start <= span.end <= len(span.source.text)
        assert render(diagnostic)
        assert to_json(diagnostic)["code"] == diagnostic.code
    return loaded

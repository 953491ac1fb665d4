"""The search for foreign syntax ends quickly and yields only diagnostics, on any input."""

import random

import pytest

from somac.frontend.parser import parse
from somac.frontend.source import Source
from tests.support.paths import ROOT

FOREIGN = (
    "def class function fn struct enum if elif else for while do end then case switch match try "
    "catch except throw raise return await async const var let import from select insert delete "
    "into where None null true x y a b 1 2.5 on cell memory and or not in is lambda print len "
    '( ) [ ] { } : ; , . => -> = == === ++ += f" "s" # //'
)
WORDS = FOREIGN.split()
LAYOUT = ["\n", "\n", "\n", "\n    ", "\n  ", "}", "{", "(", ")"] * 3
PROGRAMS = sorted((ROOT / "examples").rglob("*.cell"))


def words(rng: random.Random, most: int) -> str:
    return " ".join(rng.choice(WORDS + LAYOUT) for _ in range(rng.randrange(3, most)))


def damaged(rng: random.Random) -> str:
    """Return a program with some lines deleted, reordered or taken from elsewhere."""
    lines = rng.choice(PROGRAMS).read_text("utf-8").split("\n")[:60]
    for _ in range(rng.randrange(1, 5)):
        place = rng.randrange(len(lines))
        how = rng.random()
        if how < 0.5:
            lines[place] = words(rng, 8)
        elif how < 0.8:
            del lines[place]
        else:
            rng.shuffle(lines)
    return "\n".join(lines)


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(3))
def test_any_input_terminates_with_diagnostics(seed: int) -> None:
    rng = random.Random(seed)
    texts = [words(rng, 80) for _ in range(100)] + [damaged(rng) for _ in range(10)]
    answers = [parse(Source("app.cell", text)) for text in texts]
    assert all(answer.diagnostics or answer.module is not None for answer in answers)
    assert sum(bool(answer.diagnostics) for answer in answers) > len(answers) / 2


@pytest.mark.parametrize(
    "text",
    [
        "print(\n1\n)\n}\n",  # a lone closing bracket outside any cell
        'let x = {\n"a": 1\n}\n)\n',
        "select x into y",
        "insert from y",
        "cell A { on f() { SELECT COUNT(*'FROM users; } }",
        "cell A { on f() { x" + ".c" * 2000,
    ],
)
def test_regression_inputs(text: str) -> None:
    assert parse(Source("app.cell", text)).diagnostics

"""Seeded defects in scale sections, termination and composition: each gets a report line.

A mutant is caught if the verifier reports a warning or failure that the original lacks. State
machines and transition targets are covered by test_mutants.py.
"""

import re
from collections.abc import Callable, Iterator
from functools import cache

import pytest

from somac.frontend.program import Program
from somac.load import load_text
from somac.verify.model_checker.checks.composition import composition_blocks
from somac.verify.model_checker.checks.distribution import distribution_block
from somac.verify.model_checker.checks.termination import TerminationChecker
from somac.verify.model_checker.results.report import CheckResult
from tests.support.paths import TESTS

EXAMPLES = TESTS / "programs"
NAMES = ["pricing", "pricing-paper", "jobqueue", "chat", "inventory", "kv"]
Judge = Callable[[Program], Iterator[CheckResult]]


@cache
def text_of(name: str) -> str:
    return (EXAMPLES / name / "app.cell").read_text("utf-8").partition("cell test")[0]


@cache
def doubts(judge: Judge, text: str) -> frozenset[str]:
    loaded = load_text(text)
    assert loaded.program is not None, (text, loaded.diagnostics)
    return frozenset(c.message for c in judge(loaded.program) if c.status != "pass")


def is_caught(judge: Judge, original: str, mutant: str) -> bool:
    assert mutant != original
    return bool(doubts(judge, mutant) - doubts(judge, original))


# --- termination ----------------------------------------------------------------------------------

HANDLER = re.compile(r"^    on (\w+)\(([^)]*)\) \{", re.MULTILINE)


def endings(program: Program) -> Iterator[CheckResult]:
    judge = TerminationChecker(program)
    for cell in program.live:
        yield from judge.checks(cell)


def endless(text: str) -> Iterator[str]:
    """Yield mutants in which a handler loops forever, recurses, or recurses on a larger value."""
    for found in HANDLER.finditer(text):
        params = [param.split(":")[0].strip() for param in found[2].split(",") if param.strip()]
        grown = [*(f"{param} + 1" for param in params[:1]), *params[1:]]
        for defect in (
            "while true { print(1) }",
            f"if idiv(now_ms(), 1000) > 0 {{ {found[1]}({', '.join(params)}) }}",
            f"if idiv(now_ms(), 1000) > 0 {{ {found[1]}({', '.join(grown)}) }}",
        ):
            yield f"{text[: found.end()]} {defect}\n{text[found.end() :]}"


@pytest.mark.slow
def test_nonterminating_handlers_are_caught() -> None:
    count = 0
    for name in NAMES:
        for mutant in endless(text_of(name)):
            assert is_caught(endings, text_of(name), mutant), mutant
            count += 1
    assert count >= 100


# --- scale ---------------------------------------------------------------------------------------


def distribution(program: Program) -> Iterator[CheckResult]:
    """Yield the checks for a runtime with every guarantee, so only the source can be at fault."""
    for cell in program.live:
        block = distribution_block(cell, lambda _: True)
        if block is not None:
            yield from block.checks


SCALES = [
    (r"replicas: \d+", "replicas: 0"),
    (r"replicas: \d+", "replicas: 1"),
    (r"tolerance: \d+", "tolerance: 50"),
    (r"tolerance: \d+", "tolerance: 999"),
    (r"shard: \w+", "shard: nothing"),
    (r"shard: \w+", "shard: trade_lifecycle"),
]


@pytest.mark.parametrize("name", ["pricing", "pricing-paper", "jobqueue", "chat"])
def test_invalid_scale_sections_are_caught(name: str) -> None:
    text = text_of(name)
    for pattern, defect in SCALES:
        assert is_caught(distribution, text, re.sub(pattern, defect, text)), defect


@pytest.mark.parametrize("name", ["pricing", "pricing-paper", "jobqueue", "chat"])
def test_an_ephemeral_shard_is_caught(name: str) -> None:
    text = text_of(name)
    shard = re.search(r"shard: (\w+)", text)
    assert shard is not None
    mutant = re.sub(rf"({shard[1]}: .*)\[persistent", r"\1[ephemeral", text, count=1)
    assert is_caught(distribution, text, mutant)


@pytest.mark.parametrize("name", ["pricing", "pricing-paper"])
def test_weaker_consistency_and_too_small_a_majority_are_caught(name: str) -> None:
    text = text_of(name)
    assert is_caught(distribution, text, text.replace("strong", "eventual"))
    for tolerance in (25, 30, 49):  # below the replica count, but too many for a quorum
        defect = re.sub(r"tolerance: \d+", f"tolerance: {tolerance}", text)
        assert is_caught(distribution, text, defect), tolerance


# --- composition ---------------------------------------------------------------------------------

SHOP = """\
cell Shop { face { signal buy(item: String) }
    on buy(item: String) { delegate("Buyer", "buy", item) }
    interior {
        cell Buyer { on buy(item: String) { emit pay(item, 1) } on got(item: String) { item } }
        cell Till { on pay(item: String, price: Int) { emit take(item) } }
        cell Stock { on take(item: String) { emit got(item) } } } }
"""
INSIDE = SHOP.index("interior")


def composition(program: Program) -> Iterator[CheckResult]:
    for cell in program.live:
        for block in composition_blocks(cell):
            yield from block.checks


def strayed(text: str) -> Iterator[str]:
    """Yield mutants with a misspelled signal or handler."""
    for found in re.finditer(r"emit (\w+)|(?<=on )(\w+)\(", text):
        if found[2] == "buy" and found.start() < INSIDE:
            continue  # the parent's own handler takes part in nothing
        at = found.end() - (found[0][-1] == "(")
        yield f"{text[:at]}x{text[at:]}"


def test_mismatched_cells_are_caught() -> None:
    assert doubts(composition, SHOP) == frozenset()
    found = list(strayed(SHOP))
    assert len(found) == 7
    for mutant in found:
        assert is_caught(composition, SHOP, mutant), mutant

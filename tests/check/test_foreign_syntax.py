"""Each foreign construct gets one diagnostic, with a fix that compiles and is correct."""

from __future__ import annotations

import os
import random
from pathlib import Path

import pytest
from foreign_programs import SERVICE, SHOP, USERS, Case, fault, messages, read_cases

from somac.autofix import repair_foreign_syntax
from somac.frontend.load import load_text
from somac.frontend.parser import repair_syntax

HABITS = Path(__file__).parent / "habits.txt"
GOLDEN = HABITS.with_name("habits_messages.txt")
CASES = read_cases(HABITS)
IN_A_SERVICE = read_cases(HABITS.with_name("habits_in_a_service.txt"), SERVICE)
IN_A_SHOP = read_cases(HABITS.with_name("habits_in_a_shop.txt"), SHOP)
WITH_USERS = read_cases(HABITS.with_name("habits_with_users.txt"), USERS)


@pytest.mark.parametrize(
    "case",
    CASES + IN_A_SERVICE + IN_A_SHOP + WITH_USERS,
    ids=lambda case: case.written.splitlines()[0][:40],
)
def test_foreign_syntax_is_reported_once_and_its_fix_is_correct(case: Case) -> None:
    assert fault(case) == ""


def test_expected_messages() -> None:
    assert len(CASES) >= 80
    shown = "\n".join(f"{case.written}\n{_told(case)}" for case in CASES)
    if os.environ.get("UPDATE_GOLDEN"):
        GOLDEN.write_text(shown, "utf-8")
    assert shown == GOLDEN.read_text("utf-8")


def _told(case: Case) -> str:
    lines = []
    for found in messages(case.text):
        assert found.span is not None
        lines.append(f"    {found.span.line}:{found.span.column} {found.code} {found.message}\n")
        lines += [f"        hint: {found.hint}\n"] if found.hint else []
        lines += [f"        fix: {found.fix}\n"] if found.fix else []
    return "".join(lines)


@pytest.mark.slow
def test_several_foreign_constructs_in_one_file() -> None:
    text = """class Shop:
    def price(self, item, count=1):
        if item is None or not count > 0:
            raise ValueError("what?")
        elif count > 10 and item != 'gold':
            return 5 * count
        return [x * 2 for x in [count]][0]
"""
    found = messages(text)
    assert len({d.message for d in found}) == len(found)
    assert load_text(repair_syntax(text).text).program is not None


@pytest.mark.slow
def test_no_text_is_too_broken_for_a_message() -> None:
    rng = random.Random(7)
    words = [word for case in CASES for word in case.written.split()]
    for _ in range(40):
        text = rng.choice(CASES).text
        for _ in range(3):
            start = rng.randrange(len(text))
            put = rng.choice(["", "(", "}", "[", ":", "\n", f" {rng.choice(words)} "])
            text = text[:start] + put + text[start + rng.randrange(8) :]
        assert all(d.message for d in messages(text))
        repair_foreign_syntax(text, "app.cell")

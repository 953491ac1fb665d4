"""Every example that is followed by an `output` block prints that output."""

from pathlib import Path

import pytest

from tests.project.docs.example_programs import EXAMPLE, check_example
from tests.support.paths import ROOT

DOCS = ROOT / "docs"
LANGUAGE_PAGES = (
    "reference/language.md",
    "reference/cells.md",
    "reference/types.md",
    "reference/query-planner.md",
    "handbook/coming-from-other-languages.md",
)
REFERENCE = {f"reference/{page.name}" for page in DOCS.glob("reference/*.md")}
PAGES = sorted({*LANGUAGE_PAGES, *REFERENCE} - {"reference/cheat-sheet.md"})  # it has its own tests


def examples(page: str) -> list[tuple[str, str]]:
    return EXAMPLE.findall((DOCS / page).read_text(encoding="utf-8"))


EXAMPLES = [
    pytest.param(*example, id=f"{page}-{number}")
    for page in PAGES
    for number, example in enumerate(examples(page), 1)
]


@pytest.mark.parametrize("page", LANGUAGE_PAGES)
def test_every_soma_block_has_an_output(page: str) -> None:
    """Named blocks are exempt: they are files for the page's commands."""
    text = (DOCS / page).read_text(encoding="utf-8")
    assert len(examples(page)) == text.count("```soma\n") > 0


@pytest.mark.slow
@pytest.mark.parametrize(("text", "expected"), EXAMPLES)
def test_example(text: str, expected: str, tmp_path: Path) -> None:
    check_example(text, expected, tmp_path)

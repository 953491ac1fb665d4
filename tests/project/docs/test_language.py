"""Every example that is followed by an `output` block prints that output."""

from __future__ import annotations

import re
import sys
from pathlib import Path

import pytest

from tests.project.docs.test_docs import MANIFEST
from tests.support import forked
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
EXAMPLE = re.compile(r"```soma\n((?:(?!```).)*)```\n```output\n(.*?)```", re.S)


def program(text: str) -> str:
    """Return a block as a complete program, wrapping it in a handler `run` if necessary."""
    if re.search(r"^cell ", text, re.M):
        return text
    return f"cell Page {{ on run() {{\n{text}\n}} }}\n"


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
    (tmp_path / "soma.toml").write_text(MANIFEST, encoding="utf-8")
    (tmp_path / "page.cell").write_text(program(text), encoding="utf-8")
    done = forked.run(
        [sys.executable, "-m", "somac", "run", "page.cell"],
        cwd=tmp_path,
        capture_output=True,
        text=True,
        timeout=60,
        check=False,
    )
    printed = done.stdout
    if not text.startswith("cell") and printed.endswith("null\n") and "null\n" not in expected[-5:]:
        printed = printed[: -len("null\n")]  # a body that ends in print yields ()
    assert (done.stderr, printed) == ("", expected)

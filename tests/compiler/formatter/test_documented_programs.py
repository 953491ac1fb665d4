"""The programs that the project publishes are formatted."""

import re
from pathlib import Path

import pytest

from somac.formatter import format_text
from tests.support.paths import ROOT

PROGRAMS = sorted(
    path
    for folder in ("examples", "somac/starters", "bench")
    for path in (ROOT / folder).rglob("*.cell")
)
GENERATED = ("diagnostics.md", "builtins.md")
PAGES = [ROOT / "README.md", *sorted((ROOT / "docs").rglob("*.md"))]


@pytest.mark.parametrize("path", PROGRAMS, ids=lambda path: str(path.relative_to(ROOT)))
def test_a_program_is_formatted(path: Path) -> None:
    text = path.read_text("utf-8")
    assert format_text(text).text == text


def test_programs_in_the_documentation_are_formatted() -> None:
    for page in (page for page in PAGES if page.name not in GENERATED):
        for text in re.findall(r"^```soma[^\n]*\n(.*?)^```", page.read_text("utf-8"), re.S | re.M):
            formatted = format_text(text).text
            assert formatted in (None, text), page

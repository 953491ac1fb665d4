"""Runs the commands in the documentation and checks their output.

In Markdown, a block ```soma NAME```, ```python NAME``` or ```toml NAME``` is saved as a file. A
```console``` block contains commands after `$ ` and their full output, in which `…` matches
anything. A command that ends in ` &` is a server; it runs until the end of the page, or until `kill
[-9] %1` stops it by job number. `cd` and `export` apply to later commands. A ```terminal``` block
works the same way on an 80-column terminal, where some commands print less. The ports in
`SHOWN_PORTS`, and the two after each, are replaced with free ones, also in files. The pages of the
manual start with the `soma.toml` of `MANIFEST`. A block ```cell NAME``` quotes the product starter.
"""

import os
import re
import subprocess
from pathlib import Path

import pytest

from tests.project.docs.pages import LINK, MANIFEST, SHELLS, fences, type_pages
from tests.support.paths import ROOT, TESTS
from tests.support.waiting import WAIT_SECONDS

PAGES = [
    *sorted(ROOT.glob("*.md")),
    *sorted((ROOT / "docs").rglob("*.md")),
    *sorted((ROOT / "examples").glob("*/README.md")),
    TESTS / "programs" / "jobs" / "README.md",
]


TUTORIAL = ROOT / "docs" / "handbook" / "getting-started.md"
INSTALLING = (ROOT / "README.md", TUTORIAL)  # test_installing.py runs them in a new environment
CONSOLE_PAGES = [
    p for p in PAGES if p not in INSTALLING and any(f.kind in SHELLS for f in fences(p))
]


@pytest.mark.slow
@pytest.mark.parametrize("page", CONSOLE_PAGES, ids=lambda page: page.relative_to(ROOT).as_posix())
def test_commands_print_the_documented_output(page: Path, tmp_path: Path) -> None:
    if page.parent.name in ("handbook", "recipes", "reference"):
        (tmp_path / "soma.toml").write_text(MANIFEST, "utf-8")
    type_pages([page], tmp_path)


@pytest.mark.slow
def test_readers_start_a_chapter_as_these_tests_do(tmp_path: Path) -> None:
    [setup] = (block.body for block in fences(TUTORIAL) if block.title == "chapter")
    script = f"sleep 90 &\n{setup}\njobs -r; printenv SOMA_DATABASE_URL; cat *"
    environment = os.environ | {"TMPDIR": str(tmp_path), "SOMA_DATABASE_URL": "postgresql:///shop"}
    printed = subprocess.check_output(
        ["bash", "-c", script], cwd=tmp_path, env=environment, text=True, timeout=WAIT_SECONDS
    )
    assert printed == MANIFEST


@pytest.mark.slow
@pytest.mark.usefixtures("without_unix")
def test_the_tutorial_needs_nothing_that_windows_lacks(tmp_path: Path) -> None:
    """Except for the step with worker processes."""
    text = re.sub(r"(?s)## Move to PostgreSQL.*?(?=\n## )", "", TUTORIAL.read_text("utf-8"))
    (page := tmp_path / TUTORIAL.name).write_text(text, "utf-8")
    type_pages([page], tmp_path)


@pytest.mark.parametrize("page", PAGES, ids=lambda page: page.relative_to(ROOT).as_posix())
def test_links_resolve(page: Path) -> None:
    missing = [
        target
        for target in LINK.findall(page.read_text("utf-8"))
        if not (page.parent / target).exists()
    ]
    assert not missing

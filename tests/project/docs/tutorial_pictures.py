"""Runs chapters of the handbook and regenerates their screenshots.

    python -m tests.project.docs.tutorial_pictures [OUT]

In these `CHAPTERS`, each screenshot links to the page that it shows. It is taken
at that point of the chapter, once the words quoted in its alt text have appeared. `OUT` is the
output directory, by default the one that holds the screenshots.
"""

import re
import sys
import tempfile
from pathlib import Path

from playwright.sync_api import Browser

from somart.core.base.dashboard_token import dashboard_token
from tests.project.docs.pages import SHELLS, Shell, fences, pattern, steps
from tests.support.browser import opened_browser
from tests.support.paths import ROOT

HANDBOOK = ROOT / "docs" / "handbook"
CHAPTERS = ("getting-started.md", "pages-and-forms.md")
PICTURE = re.compile(r"^\[!\[([^\]]*)\]\((pictures/[\w.-]+)\)\]\((http[^)]+)\)$", re.MULTILINE)
SIZE = {"width": 1100, "height": 520}
LARGEST = 60_000  # bytes


def picture(browser: Browser, shell: Shell, about: str, address: str, file: Path) -> None:
    """Take a screenshot of a page, showing the tutorial's port numbers."""
    page = browser.new_page(viewport=SIZE)  # type: ignore[arg-type]
    token = f"?token={dashboard_token()}" if "?" not in address else ""
    page.goto(shell.ported(address) + token, wait_until="load")
    page.get_by_role("heading").first.wait_for()
    for words in re.findall(r'"([^"]+)"', about):
        page.get_by_text(words).first.wait_for()
    for shown, real in shell.ports.items():  # show the ports that the reader sees
        page.evaluate(
            "([real, shown]) => { const walk = document.createTreeWalker(document.body, 4);"
            " while (walk.nextNode()) walk.currentNode.data ="
            " walk.currentNode.data.replaceAll(real, shown) }",
            [str(real)[:-1], str(shown)[:-1]],
        )
    page.screenshot(path=file)
    page.close()
    size = file.stat().st_size
    print(f"{file.name}: {size:,} bytes")
    assert size <= LARGEST, f"{file.name} is too large for a page of the manual"


def main(chapter: Path, out: Path) -> None:
    text = chapter.read_text("utf-8")
    pictures = [(text.count("\n", 0, m.start()) + 1, *m.groups()) for m in PICTURE.finditer(text)]
    with tempfile.TemporaryDirectory() as folder, opened_browser() as browser:
        shell = Shell(Path(folder))
        try:
            for block in fences(chapter):
                while pictures and pictures[0][0] < block.line:
                    _, about, name, address = pictures.pop(0)
                    picture(browser, shell, about, address, out / Path(name).name)
                if not pictures:
                    break
                if block.kind in ("soma", "toml") and block.title:
                    (Path(folder) / block.title).write_text(shell.ported(block.body), "utf-8")
                if block.kind not in SHELLS:
                    continue
                for command, expected in steps(block.body):
                    printed = shell.run(command, block.kind == "terminal")
                    matches = pattern(shell.ported(expected)).fullmatch(printed.rstrip("\n"))
                    assert matches, f"{chapter.name}:{block.line}: $ {command}\n{printed}"
            for _, about, name, address in pictures:
                picture(browser, shell, about, address, out / Path(name).name)
        finally:
            shell.stop()


if __name__ == "__main__":
    for name in CHAPTERS:
        main(HANDBOOK / name, Path(sys.argv[1]) if len(sys.argv) > 1 else HANDBOOK / "pictures")

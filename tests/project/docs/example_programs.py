"""Turns the examples of the language and of the builtins into programs, and runs them."""

import re
from pathlib import Path

from somac.reference.entries import BuiltinDoc
from somac.reference.page import ROWS, SETTING
from tests.project.docs.pages import MANIFEST
from tests.support.commands import run_soma

EXAMPLE = re.compile(r"```soma\n((?:(?!```).)*)```\n```output\n(.*?)```", re.S)


def complete_program(text: str) -> str:
    """Return a block as a complete program, wrapping it in a handler `run` if necessary."""
    if re.search(r"^cell ", text, re.M):
        return text
    return f"cell Page {{ on run() {{\n{text}\n}} }}\n"


def check_example(text: str, expected: str, tmp_path: Path) -> None:
    """Run an example of the manual, and compare what it prints."""
    (tmp_path / "soma.toml").write_text(MANIFEST, encoding="utf-8")
    (tmp_path / "page.cell").write_text(complete_program(text), encoding="utf-8")
    done = run_soma("run", "page.cell", cwd=tmp_path)
    printed = done.out
    if not text.startswith("cell") and printed.endswith("null\n") and "null\n" not in expected[-5:]:
        printed = printed[: -len("null\n")]  # a body that ends in print yields ()
    assert (done.err, printed) == ("", expected)


MARK = "--- "
USES_ROWS = re.compile(r'(?<![".])\brows\b(?!:)')


def builtins_program(examples: list[BuiltinDoc]) -> str:
    """Return a program with a handler for each example, and one that prints all the results."""
    handlers, shows = [], []
    for number, entry in enumerate(examples):
        rows = ROWS if USES_ROWS.search(entry.example) else ""
        handlers.append(f"on example{number}() {{ {rows} {entry.example} }}")
        passes_error = "?" if ")? " in entry.example else ""
        shows.append(f'_show(example{number}(){passes_error}) print("{MARK}{entry.name}")')
    handlers.append("on _show(value: Any) { if value != () { print(to_json(value)) } }")
    return "\n".join([SETTING, *handlers, "on run() [effects] {", *shows, "}", "}"])

"""The compiler's work per line does not grow with the length of a program."""

from collections.abc import Callable
from pathlib import Path

import pytest

from somac.check import check
from somac.codegen import generate
from somac.codegen.package import format_module
from somac.load import load
from somac.manifest import load_manifest
from tests.support.work import executed_lines

SHORT, LONG = 500, 2000  # lines
FACTOR = 1.1

HANDLER = """\
    on handler_{n}(name: String, amount: Int) {{
        let total = (book.get(name) ?? 0) + amount
        if total > {n} {{
            require total < 1000000 else "too_much"
            book.set(name, total)
        }} else {{
            total += handler_{before}("{n}", 1)
        }}
        {{ name: name, total: total, text: "number {{total}} of {{name}}" }}
    }}
"""


def program(lines: int) -> str:
    """Return a program of about `lines` lines, in cells of 20 handlers that call each other."""
    count = lines // 10
    cells = []
    for first in range(0, count, 20):
        handlers = [
            HANDLER.format(n=n, before=max(n - 1, first))
            for n in range(first, min(first + 20, count))
        ]
        slots = "    memory { book: Map<String, Int> [persistent, consistent] }\n"
        cells.append(f"cell Part{first} {{\n{slots}{''.join(handlers)}}}\n")
    return "\n".join(cells)


def work_per_line(work: Callable[[str], None], path: Path, lines: int) -> float:
    """Return the lines of Python that `work` executes for each line of a program."""
    path.write_text(program(lines), "utf-8")
    return executed_lines(lambda: work(str(path))) / lines


def checked(path: str) -> None:
    loaded = load(path)
    assert loaded.program is not None
    check(loaded.program, load_manifest(path)[0])


def built(path: str) -> None:
    loaded = load(path)
    assert loaded.program is not None
    for module in generate(loaded.program, load_manifest(path)[0], runtime="somart").modules:
        format_module(module.text)


@pytest.mark.slow
@pytest.mark.parametrize("work", [checked, built])
def test_work_per_line_is_constant(work: Callable[[str], None], tmp_path: Path) -> None:
    path = tmp_path / "long.cell"
    work_per_line(work, path, 20)  # imports modules and fills caches
    short = work_per_line(work, path, SHORT)
    long = work_per_line(work, path, LONG)
    assert long < short * FACTOR

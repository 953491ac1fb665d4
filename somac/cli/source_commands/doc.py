"""`soma doc` and `soma language`: the documentation of a program, and of the language."""

from __future__ import annotations

from importlib.resources import files
from pathlib import Path

from ..base.terminal import print_error, print_stdout
from ..pipeline.compile_pipeline import read


def print_language() -> int:
    """Run `soma language`: print the one-page reference, which the manual includes too."""
    print_stdout(files("somac.reference").joinpath("cheat-sheet.md").read_text("utf-8").rstrip())
    return 0


def document_program(path: str, out: Path) -> int:
    """Run `soma doc FILE -o DIR`: write a page that a browser can open without a server."""
    from ...docgen.program_page import program_page
    from ...docgen.static_site import write_site

    unit = read(path)
    if unit is None:
        return 1
    about = unit.manifest.package
    try:
        write_site([program_page(unit.program, about.name)], out)
    except OSError as error:
        print_error(f"cannot write '{error.filename}': {error.strerror}")
        return 1
    print_stdout(f"{out / 'index.html'}")
    return 0

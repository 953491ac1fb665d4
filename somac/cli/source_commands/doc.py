"""`soma doc` and `soma language`: the documentation of a program, and of the language."""

from functools import partial
from importlib.resources import files
from pathlib import Path

from ..base.process_setup import with_deep_stack
from ..base.terminal import print_error, print_stderr, print_stdout
from ..pipeline.compile_pipeline import read
lazy from ...docgen.program_page import program_page
lazy from ...docgen.static_site import write_site
lazy from ...resolve.access.policies import policies_of
lazy from ..pipeline.access_decision import access_table_of, passes_check


def print_language() -> int:
    """Run `soma language`: print the one-page reference, which the manual includes too."""
    print_stdout(files("somac.reference").joinpath("cheat-sheet.md").read_text("utf-8").rstrip())
    return 0


def document_program(path: str, out: Path) -> int:
    """Run `soma doc FILE -o DIR`: write a page that a browser can open without a server."""
    return with_deep_stack(partial(_document, path, out))


def _document(path: str, out: Path) -> int:
    unit = read(path)
    if unit is None:
        return 1
    about = unit.manifest.package
    table = None
    if policies_of(unit.program):
        if passes_check(unit):
            table = access_table_of(unit)
        else:
            print_stderr("warning: the page has no access table")
    try:
        write_site(program_page(unit.program, about.name, table), out)
    except OSError as error:
        print_error(f"cannot write '{error.filename}': {error.strerror}")
        return 1
    print_stdout(f"{out / 'index.html'}")
    return 0

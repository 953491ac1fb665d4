"""Makes the access table for the commands that show it."""

from ...check import check
from ...frontend.diagnostics import Severity
from ...verify.access_table.recording import table_of
from ...verify.access_table.table import Table
from ..base.terminal import progress, report_diagnostics
from .compile_pipeline import CompilationUnit


def passes_check(unit: CompilationUnit) -> bool:
    """Return whether a program has no errors, and otherwise print them."""
    with progress("checking"):
        diagnostics = check(unit.program, unit.manifest, warns=False)
    return not report_diagnostics([x for x in diagnostics if x.severity is Severity.ERROR])


def access_table_of(unit: CompilationUnit) -> Table:
    """Return the table of a program that passes `check`. It needs a deep stack."""
    status = [""]
    with progress(lambda: status[-1]):
        return table_of(
            unit.program,
            unit.manifest,
            lambda done, total: status.append(f"route {done} of {total}"),
        )

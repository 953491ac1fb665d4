"""Decides the access table for the commands that show it."""

from __future__ import annotations

from ...check import check
from ...frontend.base.gc_pause import gc_paused
from ...frontend.diagnostics import Severity
from ...prove.smt.solver import SolverError
from ...reports.access_verdict import decided_table
from ...verify.access_table import AccessTable
from ...verify.data_rules import as_verified
from ..base.terminal import print_error, progress, report_diagnostics
from .compile_pipeline import CompilationUnit
from .result_cache import model_cache


@gc_paused()
def access_table_of(unit: CompilationUnit) -> AccessTable | None:
    """Return a program's table, or print its errors and return None. It needs a deep stack."""
    diagnostics = check(unit.program, unit.manifest)
    if report_diagnostics([x for x in diagnostics if x.severity is Severity.ERROR]):
        return None
    program = as_verified(unit.program, unit.manifest)[0]
    try:
        with progress("deciding who can do what"), model_cache(str(unit.path)) as cache:
            return decided_table(program, unit.manifest, cache)
    except SolverError as error:
        print_error(f"cannot decide the access table: {error}")
        return None

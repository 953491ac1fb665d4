"""Compiles a program through the caches and without them, and counts the cells that are lowered."""

import io
from contextlib import contextmanager, redirect_stderr
from typing import NamedTuple
from unittest.mock import patch

from somac.cli.base.terminal import report_diagnostics
from somac.cli.pipeline.compile_cache import load_compiled
from somac.cli.pipeline.compile_pipeline import CompilationUnit, runnable
from somac.codegen import generate, modules_of
from somac.codegen.cells.cell_classes import CellLowering
from somac.frontend.base.gc_pause import gc_paused
from somac.load import load
from somac.manifest import load_manifest
from somac.plan.program_plans import plans_of
from somac.resolve.code.project_tests import with_test_files


class Outcome(NamedTuple):
    """What a command prints about a program, and its modules if it can run."""

    printed: str
    modules: object


def warm(main):
    with redirect_stderr(io.StringIO()) as printed:
        program = load_compiled(*with_test_files(str(main)))
    return Outcome(printed.getvalue(), program and program.modules)


def cold(main):
    with redirect_stderr(io.StringIO()) as printed:
        modules = _compile_whole(*with_test_files(str(main)))
    return Outcome(printed.getvalue(), modules)


@gc_paused()
def _compile_whole(main, also):
    loaded = load(main, also)
    if report_diagnostics(loaded.diagnostics):
        return None
    manifest, diagnostics = load_manifest(main)
    if report_diagnostics(diagnostics):
        return None
    if runnable(CompilationUnit(main, loaded.program, manifest)) is None:
        return None
    plans_of(loaded.program)  # as for `soma build`, so that no cell is planned alone
    return modules_of(generate(loaded.program, manifest, runtime="somart"))


def assert_equal(from_cache, expected, context=""):
    """Compare file by file, so that a failure shows a short difference."""
    assert from_cache.printed == expected.printed, context
    if expected.modules is None:
        assert from_cache.modules is None, context
        return
    for field in ("texts", "lines", "stages", "sources"):
        actual, wanted = getattr(from_cache.modules, field), getattr(expected.modules, field)
        assert list(actual) == list(wanted), context
        for name in wanted:
            assert actual[name] == wanted[name], f"{field} of {name} {context}"


@contextmanager
def lowered_cells():
    """Yield a list that gets the `CellClass` of each cell that is lowered."""
    classes, lower = [], CellLowering.lower

    def recording(self):
        classes.append(lower(self))
        return classes[-1]

    with patch.object(CellLowering, "lower", recording):
        yield classes

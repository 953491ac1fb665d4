"""`soma test --coverage`: measures a run with coverage.py, under the project's settings for it."""

import os
import re
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import cast

from coverage import Coverage, CoverageException
from coverage.results import should_fail_under

from ... import coverage_plugin
from ...frontend.program import Program
from ...resolve.code.python_modules import own_files
from ..base.terminal import print_error, print_stdout


def with_coverage(
    run: Callable[[], int], program: Program, test_files: Sequence[Path], formats: Sequence[str]
) -> int:
    """Call `run`, print the coverage, write a report in each format, and return the exit code."""
    try:
        paths = {os.path.realpath(source.path) for source in program.sources}
        paths.difference_update(map(os.path.realpath, test_files))
        cell_files = [path for path in paths if coverage_plugin.CellFile(path).lines()]
        python_files = [str(path.resolve()) for path in own_files(program) if path.suffix == ".py"]
        coverage = _configured([*cell_files, *python_files])
        with coverage.collect():
            code = run()
        _add_unexecuted(coverage, cell_files, coverage_plugin.PLUGIN)
        _add_unexecuted(coverage, python_files, "")
        coverage.save()
        return max(code, _report(coverage, formats))
    except (CoverageException, OSError) as error:
        print_error(f"cannot report the coverage: {error}")
        return 1


def _configured(files: Sequence[str]) -> Coverage:
    coverage = Coverage(messages=True)
    plugins = cast("list[str]", coverage.get_option("run:plugins"))
    coverage.set_option("run:plugins", sorted({*plugins, coverage_plugin.__name__}))
    coverage.set_option("run:core", "ctrace")  # the default of Python 3.14 supports no plugins
    coverage.set_option("run:source", None)  # it would override `include`
    # Its patterns have no escapes, so any character stands for a bracket in a path.
    coverage.set_option("run:include", [re.sub(r"[][*]", "?", file) for file in files])
    return coverage


def _add_unexecuted(coverage: Coverage, files: Sequence[str], plugin: str) -> None:
    """Make the reports list the files that no test has reached."""
    if coverage.get_option("run:relative_files"):
        files = [os.path.relpath(file) for file in files]
    data = coverage.get_data()
    if coverage.get_option("run:branch"):
        data.add_arcs(dict.fromkeys(files, ()))
    else:
        data.add_lines(dict.fromkeys(files, ()))
    data.touch_files(files, plugin)


def _report(coverage: Coverage, formats: Sequence[str]) -> int:
    print_stdout("")
    percent = coverage.report(show_missing=True)
    for name in formats:
        getattr(coverage, f"{name}_report")()
    required = cast("float", coverage.get_option("report:fail_under"))
    if should_fail_under(percent, required, cast("int", coverage.get_option("report:precision"))):
        print_error(f"the coverage is {percent:.1f}%, and `fail_under` requires {required:g}%")
        return 1
    return 0

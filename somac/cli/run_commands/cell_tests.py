"""`soma test`: runs the test cells in a thread with a deep stack, once or after each edit."""

import signal
import sys
from collections.abc import Callable
from functools import partial
from importlib import import_module
from pathlib import Path
lazy import subprocess

from somart.core.base.lazy_dataclass import Frozen
from somart.core.base.system import IS_UNIX
from somart.operator_commands.terminal import INTERRUPTED
lazy from somart.cell_tests.entry import TestResult, run_tests
lazy from somart.core.errors import SomaError
lazy from somart.core.txn.program import ProgramSpec

from ...compiled_program import CompiledModules, Purpose
from ...frontend.base.gc_pause import gc_paused
from ...resolve.code.project_tests import with_test_files
from ..base.process_setup import with_deep_stack
from ..base.terminal import print_error, print_stderr, report_failure
from ..pipeline.compile_cache import load_compiled
from ..pipeline.program_store import ProgramStore
lazy from ...load import LoadResult
lazy from ..base.file_watcher import FileWatcher
lazy from ..base.forked_process import ForkedProcess
lazy from ..pipeline.compile_pipeline import (
    CompilationUnit,
    compile_modules,
    read_runnable,
    runnable,
)
lazy from ..pipeline.watched_program import WatchedProgram
lazy from .coverage_report import with_coverage
lazy from .junit import write_junit


class CellTestOptions(Frozen):
    """The options of `soma test`.

    `seed` reproduces the samples of property tests, `only` selects the tests whose names contain
    it, and `junit` is the path for a JUnit report.
    """

    path: str
    seed: int | None = None
    only: str = ""
    junit: Path | None = None
    has_coverage: bool = False
    coverage_reports: tuple[str, ...] = ()

    def arguments(self) -> list[str]:
        """Return the arguments with which `soma test` has these options."""
        arguments = [f"--coverage-report={name}" for name in self.coverage_reports]
        if self.has_coverage:
            arguments.append("--coverage")
        if self.seed is not None:
            arguments.append(f"--seed={self.seed}")
        if self.junit is not None:
            arguments.append(f"--junit={self.junit}")
        return [*arguments, f"--filter={self.only}", "--", self.path]


def test_program(tests: CellTestOptions) -> int:
    """Run the test cells with in-memory slots (`soma test FILE`)."""
    return with_deep_stack(partial(_test, tests))


@gc_paused()
def watch_tests(tests: CellTestOptions) -> int:
    """Run the tests, and rerun them whenever the program changes, until Ctrl-C."""
    for name in ("api", "cell_tests.entry", "embedded"):  # or each run would import them again
        import_module(f"somart.{name}")
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # so that it stops its child
    watched = None
    while True:
        main, also = with_test_files(tests.path)
        if watched is None or (watched.store.path, watched.store.also) != (main, also):
            watched = WatchedProgram(ProgramStore(main, also, Purpose.WITHOUT_DATABASE))
        loaded = watched.load()
        files = FileWatcher(loaded)
        try:
            code = _test_in_child(tests, loaded, watched)
        except KeyboardInterrupt:
            return INTERRUPTED
        del loaded
        try:
            while code != INTERRUPTED:
                watched.before_poll()
                if changed := files.changed():
                    break
                if added := set(with_test_files(tests.path)[1]) - set(also):
                    changed = str(min(added))
                    break
        except KeyboardInterrupt:
            return code
        if code == INTERRUPTED:
            return code
        print_stderr(f"\n{changed} changed")


def _test_in_child(tests: CellTestOptions, loaded: LoadResult, watched: WatchedProgram) -> int:
    """Run the tests with freshly imported Python modules. Many cannot be imported twice."""
    if not IS_UNIX:
        sys.stdout.flush()
        return subprocess.call([sys.executable, "-P", "-m", "somac", "test", *tests.arguments()])
    runs: list[Callable[[], int]] = []

    def prepare() -> int:
        if (unit := runnable(watched.unit(loaded))) is None:
            return 1
        modules = compile_modules(unit)
        runs.append(partial(_test_compiled, tests, watched.store.path, modules, unit))
        return 0

    with gc_paused():
        if code := with_deep_stack(prepare):
            return code
        child = ForkedProcess(partial(with_deep_stack, runs[0]))
    try:
        return child.wait()
    finally:  # a signal may have reached only the watcher
        child.terminate()


def _test(tests: CellTestOptions) -> int:
    main, also = with_test_files(tests.path)
    if not tests.has_coverage:
        with gc_paused():
            program = load_compiled(main, also, Purpose.WITHOUT_DATABASE)
        return 1 if program is None else _test_compiled(tests, main, program.modules)
    unit = read_runnable(main, also)
    return 1 if unit is None else _test_compiled(tests, main, compile_modules(unit), unit)


def _test_compiled(
    tests: CellTestOptions, main: str, modules: CompiledModules, unit: CompilationUnit | None = None
) -> int:
    """Run the tests of a compiled program. Only coverage needs its `unit`."""
    with gc_paused():
        spec = modules.load(is_traced=tests.has_coverage)
    run = partial(_run_tests, spec, tests, None if main == tests.path else Path(tests.path))
    if unit is None or not tests.has_coverage:
        return run()
    return with_coverage(run, unit.program, with_test_files(main)[1], tests.coverage_reports)


def _run_tests(spec: ProgramSpec, tests: CellTestOptions, file: Path | None) -> int:
    try:
        result = run_tests(spec, sys.stdout, sys.stderr, tests.seed, tests.only, file)
    except SomaError as error:
        return report_failure(error, spec)
    if result is None:
        return 1
    return max(result.exit_code, _write_junit_report(result, tests.junit))


def _write_junit_report(result: TestResult, junit: Path | None) -> int:
    if junit is None:
        return 0
    try:
        write_junit(result, junit)
    except OSError as error:
        print_error(f"cannot write '{junit}': {error.strerror}")
        return 1
    return 0

"""The `soma run` and `soma test` commands.

Programs are compiled in memory and run in a thread with a deep stack.
"""

from __future__ import annotations

import gc
import os
import sys
from collections.abc import Sequence
from contextlib import AbstractContextManager, nullcontext
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple

from somart.operator_commands.terminal import INTERRUPTED

from ...load import LoadResult
from ...resolve.code.project_tests import with_test_files
from ...resolve.code.python_modules import python_calls
from ..base.process_setup import with_deep_stack
from ..base.source_discovery import log_path_of
from ..base.terminal import print_error, print_hint, print_stderr, progress
from ..pipeline.compile_pipeline import (
    compile_in_memory,
    compile_modules,
    read_runnable,
    runnable,
    unit_of,
)
from ..pipeline.module_cache import load_incrementally
from ..source_commands.check import foreign_syntax_warnings

if TYPE_CHECKING:
    from somart.cell_tests.entry import TestResult
    from somart.core.executor.app import App
    from somart.core.executor.command_line_arguments import EntryCall
    from somart.core.model.error_location import Location
    from somart.core.txn.program import ProgramSpec
    from somart.core.values import Value
    from somart.operator_commands.parameters import StatedUser

    from ...frontend.program import Program
    from .handler_selection import Call, InteriorRun

DATA_DIR = ".soma_data"


class Database(NamedTuple):
    """The options `--database` and `--key-file`."""

    urls: list[str]
    key_file: Path | None


def run_program(
    path: str,
    args: Sequence[str],
    signal: str | None = None,
    record: bool = False,
    fresh: bool = False,
    user: StatedUser | None = None,
    database: Database | None = None,
) -> int:
    """Call a handler and print its result (`soma run FILE [ARGS…] [--signal H]`)."""
    return with_deep_stack(partial(_run, path, list(args), signal, record, fresh, user, database))


@dataclass(frozen=True)
class CellTestOptions:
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


def watch_tests(tests: CellTestOptions) -> int:
    """Run the tests, and rerun them whenever the program changes, until Ctrl-C."""
    from ..base.file_watcher import FileWatcher

    while True:
        main, also = with_test_files(tests.path)
        loaded = load_incrementally(main, also)
        files = FileWatcher(loaded)
        if loaded.program is not None and any(python_calls(loaded.program)):
            code = _test_in_new_process(tests)
        else:
            code = with_deep_stack(partial(_test, tests, loaded))
        gc.collect()  # frees the previous version while nobody is waiting
        try:
            while code != INTERRUPTED and not (changed := files.changed()):
                if added := set(with_test_files(tests.path)[1]) - set(also):
                    changed = str(min(added))
                    break
        except KeyboardInterrupt:
            return code
        if code == INTERRUPTED:
            return code
        print_stderr(f"\n{changed} changed")


def _test_in_new_process(tests: CellTestOptions) -> int:
    """Run the tests with freshly imported Python modules. Many cannot be imported twice."""
    import subprocess

    sys.stdout.flush()
    try:
        return subprocess.call([sys.executable, "-P", "-m", "somac", "test", *tests.arguments()])
    except KeyboardInterrupt:
        return INTERRUPTED


def _run(
    path: str,
    args: list[str],
    signal: str | None,
    record: bool,
    fresh: bool,
    user: StatedUser | None,
    database: Database | None,
) -> int:
    unit = read_runnable(path)
    if unit is None:
        return 1
    spec = compile_in_memory(unit)
    from somart.core.errors import SomaError
    from somart.core.executor.app import configured

    from .handler_selection import CallRejection, InteriorRun, ambiguity, choose_call, is_recorded

    call = choose_call(unit.program, spec, args, signal)
    if user is not None and not isinstance(call, CallRejection):
        call = _as_user(spec, call, user)
    if database is not None and isinstance(call, InteriorRun):
        call = CallRejection("--database needs the name of a handler")
    if isinstance(call, CallRejection):
        print_error(call.message)
        for hint in call.hints:
            print_stderr(f"  = hint: {hint}")
        return call.code
    try:
        spec = configured(spec)
    except SomaError as error:
        for line in str(error).splitlines():
            print_error(line)
        return 1
    if fresh and not _archive_data():
        return 1
    if isinstance(call, InteriorRun):
        return _run_interior(spec, call)
    if warning := ambiguity(unit.program, call, args, signal):
        print_stderr(f"warning: {warning}")
    recorded = record or is_recorded(unit.program, call)
    return _call(unit.program, spec, call, log_path_of(path) if recorded else None, database)


def _as_user(spec: ProgramSpec, call: EntryCall | InteriorRun, user: StatedUser) -> Call:
    """Return the call with the user's request, if the handler's access rules admit the user."""
    from somart.core.context.call_context import Identity
    from somart.core.errors import SomaError
    from somart.core.validation.claims import check_guards, stated_request
    from somart.core.validation.codecs import Codecs
    from somart.core.values.json_codec import InvalidJSON, parse_json

    from .handler_selection import FAILED, CallRejection, InteriorRun

    if isinstance(call, InteriorRun):
        return CallRejection("--user and --anonymous need the name of a handler")
    info = spec.cell_at(call.cell).soma_handlers[call.handler]
    try:
        claims = parse_json(user.claims)
        request = stated_request(spec, Codecs(spec.types), user.name, user.roles, claims)
        check_guards(info, request)
    except InvalidJSON as error:
        return CallRejection(f"--claims is not valid JSON: {error}")
    except SomaError as error:
        return CallRejection(error.message, code=FAILED)
    pairs = zip(info.params, call.args, strict=False)
    return replace(
        call,
        caller=Identity.of(request),
        args=tuple(request if name in info.requests else arg for name, arg in pairs),
    )


def _archive_data() -> bool:
    from somart.core.errors import SomaError
    from somart.core.node.fresh_start import archive_data

    try:
        print_stderr(archive_data(Path(DATA_DIR)))
    except SomaError as error:
        print_error(error.message)
        return False
    return True


def _run_interior(spec: ProgramSpec, tour: InteriorRun) -> int:
    """Run a program that has `interior` or `runtime` sections."""
    from somart.core.errors import SomaError
    from somart.core.executor.interior_runner import run_interior

    try:
        with _open_app(spec) as app:
            run_interior(app, tour.args, sys.stdout, sys.stderr)
    except SomaError as error:
        return fail(error, spec)
    return 0


def _test(tests: CellTestOptions, loaded: LoadResult | None = None) -> int:
    main, also = with_test_files(tests.path)
    unit = runnable(unit_of(main, loaded or load_incrementally(main, also)))
    if unit is None:
        return 1
    file = None if main == tests.path else Path(tests.path)
    spec = compile_modules(unit).load(is_traced=tests.has_coverage)
    run = partial(_run_tests, spec, tests, file)
    if not tests.has_coverage:
        return run()
    from .coverage_report import with_coverage

    return with_coverage(run, unit.program, also, tests.coverage_reports)


def _run_tests(spec: ProgramSpec, tests: CellTestOptions, file: Path | None) -> int:
    from somart.cell_tests.entry import run_tests
    from somart.core.errors import SomaError

    try:
        result = run_tests(spec, sys.stdout, sys.stderr, tests.seed, tests.only, file)
    except SomaError as error:
        return fail(error, spec)
    if result is None:
        return 1
    return max(result.exit_code, _write_junit_report(result, tests.junit))


def _write_junit_report(result: TestResult, junit: Path | None) -> int:
    if junit is None:
        return 0
    from .junit import write_junit

    try:
        write_junit(result, junit)
    except OSError as error:
        print_error(f"cannot write '{junit}': {error.strerror}")
        return 1
    return 0


def _call(
    program: Program,
    spec: ProgramSpec,
    entry: EntryCall,
    log: Path | None,
    database: Database | None,
) -> int:
    from somart.core.errors import SomaError
    from somart.core.model.error_location import locate
    from somart.core.txn.replay_recording import Recording
    from somart.core.values.file_references import described_text

    tape = Recording()
    try:
        recording = nullcontext() if log is None else tape.running()
        if database is None:
            result = _call_on_disk(spec, entry, recording)
        else:
            from somart.core.node.lifespan import storage_of

            from .run_on_database import call_on_database

            storage = storage_of(spec, DATA_DIR, database.urls, database.key_file)
            result = call_on_database(spec, entry, storage, recording)
        print(described_text(result), flush=True)
    except SomaError as error:
        code = fail(error, spec)
        _report_foreign_syntax(program, locate(error, spec.source_map))
        return code
    if log is None:
        return 0
    from .replay import append_entry

    return append_entry(log, entry, result, tape, spec.to_wire)


def _call_on_disk(
    spec: ProgramSpec, entry: EntryCall, recording: AbstractContextManager[object]
) -> Value:
    from somart.core.executor.interior_runner import call_at

    with _open_app(spec) as app, recording, progress(partial(_each_progress, app)):
        return call_at(app, entry.cell, entry.handler, entry.args, entry.caller)


def _each_progress(app: App) -> str:
    """Return the progress of a bulk import. At other times the terminal is the handler's own."""
    counts = app.each_progress
    return "" if counts is None else "each: {:,} of {:,} items stored".format(*counts)


def _report_foreign_syntax(program: Program, failure_location: Location | None) -> None:
    """Print the hints that `check` has for the failing line.

    Foreign words such as `None` and `and` parse as undefined names, so they fail only at run time.
    """
    if (
        failure_location is None
        or Path(failure_location.file).name != Path(program.source.path).name
    ):
        return
    for found in foreign_syntax_warnings(program):
        if found.span is not None and found.span.line == failure_location.line:
            print_hint(found)


def _open_app(spec: ProgramSpec) -> App:
    from somart.core.backends.sqlite.engine import StandaloneEngine
    from somart.core.executor.app import App
    from somart.core.node.database_url import VARIABLE
    from somart.core.schema.start import check_schema_blocking

    if os.environ.get(VARIABLE):
        fix = f'pass --database "${VARIABLE}"'
        sys.stderr.write(f"warning: `soma run` ignores {VARIABLE}, and uses {DATA_DIR}: {fix}\n")
    app: App = (spec.app_class or App)(spec, StandaloneEngine(DATA_DIR))
    try:
        check_schema_blocking(app, print_stderr)
    except BaseException:
        app.close()
        raise
    return app


def fail(error: BaseException, spec: ProgramSpec) -> int:
    """Print a runtime error with its location and return the exit code."""
    from somart.core.model.error_location import render_error

    if isinstance(error.__cause__, BrokenPipeError):
        raise error.__cause__
    sys.stdout.flush()
    sys.stderr.write(render_error(error, spec.source_map))
    return 1

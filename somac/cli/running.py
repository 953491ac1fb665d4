"""`run` and `test`: programs compiled in memory, in a thread with a deep stack."""

from __future__ import annotations

import io
import sys
from collections.abc import Sequence
from contextlib import nullcontext, redirect_stderr
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

from .checking import habits_of
from .pipeline import compile_in_memory, read_runnable
from .process import INTERRUPTED, with_deep_stack
from .terminal import remark, remark_way_out, report

if TYPE_CHECKING:
    from somart.program.spec import ProgramSpec
    from somart.running.app import App
    from somart.running.entry import Entry
    from somart.tests_runner import TestResult
    from somart.tracing import Location

    from ..frontend.program import Program
    from .choosing import Tour

DATA_DIR = ".soma_data"
LOG_SUFFIX = ".somalog"


def run_program(
    path: str, args: Sequence[str], signal: str | None = None, record: bool = False
) -> int:
    """`soma run FILE [ARGS…] [--signal H]` (core §4.1): calls a handler and prints its result."""
    return with_deep_stack(partial(_run, path, list(args), signal, record))


@dataclass(frozen=True)
class Selection:
    """What `soma test` runs, and how: `seed` repeats the samples of property tests, `only` stands
    in the names of the cells that count, `junit` gets the results, too."""

    path: str
    seed: int | None = None
    only: str = ""
    junit: Path | None = None


def test_program(tests: Selection) -> int:
    """`soma test FILE` (core §4.3): runs the test cells, on slots in memory."""
    return with_deep_stack(partial(_test, tests))


def keep_testing(tests: Selection) -> int:
    """The same again after each change of the program, until Ctrl-C."""
    from .watching import Watch

    while True:
        with redirect_stderr(io.StringIO()):  # `_test` tells what is wrong
            files = Watch(tests.path, read_runnable(tests.path))
        code = test_program(tests)
        try:
            while code != INTERRUPTED and not (changed := files.changed()):
                pass
        except KeyboardInterrupt:
            return code
        if code == INTERRUPTED:
            return code
        remark(f"\n{changed} changed")


def _run(path: str, args: list[str], signal: str | None, record: bool) -> int:
    unit = read_runnable(path)
    if unit is None:
        return 1
    spec = compile_in_memory(unit)
    from .choosing import Refusal, Tour, choose_call, is_recorded

    call = choose_call(unit.program, spec, args, signal)
    if isinstance(call, Refusal):
        report(call.message)
        for hint in call.hints:
            remark(f"  = hint: {hint}")
        return call.code
    if isinstance(call, Tour):
        return _tour(spec, call)
    recorded = record or is_recorded(unit.program, call)
    return _call(unit.program, spec, call, Path(path).with_suffix(LOG_SUFFIX) if recorded else None)


def _tour(spec: ProgramSpec, tour: Tour) -> int:
    """`run` of a program with `interior` or `runtime` sections (core §5.2)."""
    from somart.errors import SomaError
    from somart.running.interior import run_interior

    try:
        with _open_app(spec) as app:
            run_interior(app, tour.args, sys.stdout, sys.stderr)
    except SomaError as error:
        return fail(error, spec)
    return 0


def _test(tests: Selection) -> int:
    from somart.errors import SomaError
    from somart.tests_runner import run_tests

    unit = read_runnable(tests.path)
    if unit is None:
        return 1
    spec = compile_in_memory(unit)
    try:
        result = run_tests(spec, sys.stdout, sys.stderr, tests.seed, tests.only)
    except SomaError as error:
        return fail(error, spec)
    if result is None:
        return 1
    return max(result.exit_code, _written(result, tests.junit))


def _written(result: TestResult, junit: Path | None) -> int:
    if junit is None:
        return 0
    from .junit import write_junit

    try:
        write_junit(result, junit)
    except OSError as error:
        report(f"cannot write '{junit}': {error.strerror}")
        return 1
    return 0


def _call(program: Program, spec: ProgramSpec, entry: Entry, log: Path | None) -> int:
    from somart.errors import SomaError
    from somart.program.tape import Tape
    from somart.running.interior import call_at
    from somart.tracing import locate
    from somart.values import text

    tape = Tape()
    try:
        with _open_app(spec) as app, nullcontext() if log is None else tape.running():
            result = call_at(app, entry.cell, entry.handler, entry.args)
            print(text(result), flush=True)
    except SomaError as error:
        code = fail(error, spec)
        _tell_habit(program, locate(error, spec.source_map))
        return code
    if log is None:
        return 0
    from .replaying import append_entry

    return append_entry(log, entry, result, tape)


def _tell_habit(program: Program, place: Location | None) -> None:
    """`None` and `and` are names that mean nothing: who runs them first is told what `check` would
    have said of that line."""
    if place is None or Path(place.file).name != Path(program.source.path).name:
        return
    for found in habits_of(program):
        if found.span is not None and found.span.line == place.line:
            remark_way_out(found)


def _open_app(spec: ProgramSpec) -> App:
    from somart.engines.standalone import StandaloneEngine
    from somart.running.app import App

    return (spec.app_class or App)(spec, StandaloneEngine(DATA_DIR))


def fail(error: BaseException, spec: ProgramSpec) -> int:
    """Tells of a run-time error with its place; the exit code."""
    from somart.tracing import render_error

    if isinstance(error.__cause__, BrokenPipeError):
        raise error.__cause__
    sys.stdout.flush()
    sys.stderr.write(render_error(error, spec.source_map))
    return 1

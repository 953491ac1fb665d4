"""The runner for test cells: assertions, property tests and their report."""

import secrets
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, closing
from functools import cached_property
from hashlib import shake_256
from itertools import cycle, islice
from os.path import relpath
from pathlib import Path
from time import perf_counter
from typing import Any, TextIO

from ..core import ops
from ..core.backends.sqlite.engine import StandaloneEngine
from ..core.base import limits
from ..core.base.lazy_dataclass import Frozen
from ..core.context.call_context import SYSTEM, UNDER_TEST
from ..core.errors import FAILURES, SomaError, as_soma_error, type_error
from ..core.executor.app import App, configured
from ..core.executor.row_bounds import assert_row_bounds
from ..core.model.error_location import Location, call_stack, callers, locate, trace_lines
from ..core.model.program_spec import TestBlock, TestProperty
from ..core.node.doubles import Doubles
from ..core.std.numbers.randomness import generator
from ..core.txn.program import ProgramSpec, served_cell
from ..core.validation.handler_signature import start_hook
from ..core.values import Value
from .scenario import AssertionFailed, Scenario
lazy from ..core.txn.cell import Cell

FAILED = "FAILED"
SEEDS = 1_000_000_000  # short enough to retype by hand
DETAIL = " " * 9
NO_TESTS = "no test cells found (use `cell test MyTests { ... }`)"


class CheckOutcome(Frozen):
    """The result of one check in a test cell.

    `failure` is empty if it passed, and `details` are the lines printed below it. `text` is its
    source at `line` of `file`, without a block; `line` is 0 if the location is unknown.
    """

    cell: str
    text: str
    file: str
    line: int
    seconds: float
    failure: str = ""
    details: tuple[str, ...] = ()


class TestResult(Frozen):
    """The number of checks and of failures, and the outcome of each check."""

    __test__ = False

    total: int
    failed: int
    outcomes: tuple[CheckOutcome, ...] = ()

    @property
    def exit_code(self) -> int:
        return 1 if self.failed else 0


def run_tests(
    program: ProgramSpec,
    out: TextIO,
    err: TextIO,
    seed: int | None = None,
    only: str = "",
    file: Path | None = None,
) -> TestResult | None:
    """Run the files, test cells and test blocks whose names contain `only`, on fresh slots.

    With `file`, run only those in it. If there are none, write a message to `err` and return None.

    Each check is a transaction, and state persists between checks. `seed` determines the samples of
    property tests, on every Python version, and the results of `random`. By default each run picks
    its own seed, and prints it for results that depend on sampling.
    """
    program = program.with_tests()
    cells = [cell for cell in program.tests if file is None or _is_in(file, program, cell)]
    if not cells:
        err.write(NO_TESTS + "\n")
        return None
    wanted = [cell.soma_name for cell in cells if _selected(program, cell, only) is not None]
    if not wanted:
        names = ", ".join(_title(program, cell) for cell in cells if cell.soma_checks)
        err.write(f"no test, test cell or file has '{only}' in its name; available: {names}\n")
        return None
    try:
        program = configured(program, testing=True)
    except SomaError as error:
        err.write(f"error: {error}\n")
        return None
    if seed is None:
        seed = secrets.randbelow(SEEDS)
    generator.seed(seed)
    with App(program, StandaloneEngine(None)) as app, ExitStack() as stack:
        stack.callback(UNDER_TEST.reset, UNDER_TEST.set(True))
        assert_row_bounds(app)
        if program.has_external_calls:
            app.doubles = Doubles(app)
        runner = _TestRunner(app, out, err, seed)
        for cell in app.tests:
            has_only_helpers = _has_several_files(program) and not cell.soma_checks
            if cell.soma_name in wanted and not has_only_helpers:
                runner.run_cell(cell, _selected(program, type(cell), only) or ())
    outcomes = tuple(runner.outcomes)
    failed = sum(bool(outcome.failure) for outcome in outcomes)
    out.write(f"\n{len(outcomes)} tests: {len(outcomes) - failed} passed, {failed} failed\n")
    for outcome in outcomes:  # the report's lines omit the called expression
        if outcome.failure and outcome.line:
            err.write(f"{outcome.file}:{outcome.line}: {outcome.text}\n")
    return TestResult(len(outcomes), failed, outcomes)


def _location(program: ProgramSpec, cell: type[Cell], method: str) -> tuple[str, int]:
    code = getattr(cell, method).__code__
    found = program.source_map.find(code.co_filename, code.co_firstlineno)
    return ("", 0) if found is None else found[:2]


def _is_in(file: Path, program: ProgramSpec, cell: type[Cell]) -> bool:
    sources = (_location(program, cell, check.method)[0] for check in cell.soma_checks)
    return any(Path(source).resolve() == file.resolve() for source in sources)


def _has_several_files(program: ProgramSpec) -> bool:
    """Return whether the report is organized by file."""
    return len(program.source_map.sources) > 1


def _title(program: ProgramSpec, cell: type[Cell]) -> str:
    """Return the heading of a cell's tests. Top-level tests have their file's path as a name."""
    if not (_has_several_files(program) and cell.soma_name.isidentifier() and cell.soma_checks):
        return cell.soma_name
    file, _ = _location(program, cell, cell.soma_checks[0].method)
    in_project = Path(relpath(Path(file).resolve(), program.modules or "."))
    return f"{cell.soma_name} ({in_project.as_posix()})"


def _selected(
    program: ProgramSpec, cell: type[Cell], only: str
) -> Sequence[TestBlock | TestProperty] | None:
    """Return the checks of a cell that `only` selects, or None to skip the cell."""
    if only.lower() in _title(program, cell).lower():
        return cell.soma_checks
    if only.lower() == "tests" and not cell.soma_name.isidentifier():
        return cell.soma_checks  # scripts select top-level tests by this, their former heading
    blocks = (check for check in cell.soma_checks if isinstance(check, TestBlock))
    return [block for block in blocks if only.lower() in block.name.lower()] or None


class _TestRunner:
    def __init__(self, app: App, out: TextIO, err: TextIO, seed: int) -> None:
        self._app = app
        self._out = out
        self._err = err
        self._seed = seed
        self._failure = ""
        self._details: list[str] = []
        self.outcomes: list[CheckOutcome] = []

    def run_cell(self, cell: Cell, checks: Sequence[TestBlock | TestProperty]) -> None:
        self._out.write(f"test {_title(self._app.spec, type(cell))} ...\n")
        for check in checks:
            self._failure, self._details = "", []
            started = perf_counter()
            file, line = _location(self._app.spec, type(cell), check.method)
            if isinstance(check, TestBlock):
                label = f'test "{check.name}"'
                self._check_block(cell, check, label)
            else:
                label = f'property "{check.name}"'
                self._check_property(cell, check, label)
            seconds = perf_counter() - started
            source = self._app.spec.source_map.source_line(file, line).strip()
            text = label if isinstance(check, TestBlock) else source or label
            result = (seconds, self._failure, tuple(self._details))
            self.outcomes.append(CheckOutcome(cell.soma_name, text, file, line, *result))

    def _call(self, cell: Cell, method: str, *args: Value) -> Any:
        try:
            if self._start_failure:
                raise SomaError(self._start_failure)
            return self._app.run_sync(getattr(cell, method), args)
        finally:
            if (doubles := self._app.doubles) is not None and doubles.failure:
                failure, doubles.failure = doubles.failure, ""
                raise SomaError(failure.replace("\nin the test", '; in a `test "…" { … }` block'))

    @cached_property
    def _start_failure(self) -> str:
        """Run the start hook, if a node serves no call without it, and return its error."""
        cell = served_cell(self._app.spec)
        if cell and (name := start_hook(cell.soma_handlers)):
            try:
                self._app.call(cell.soma_name, name, caller=SYSTEM)
            except SomaError as error:
                return f"init: {name} failed: {error}"
        return ""

    def _report(self, line: str, failure: str = "") -> None:
        self._failure = failure
        self._out.write(f"  {'✗' if failure else '✓'} {line}{failure and f' — {failure}'}\n")
        self._out.flush()

    def _detail(self, line: str) -> None:
        self._details.append(line)
        self._err.write(f"{DETAIL}{line}\n")

    # --- test blocks -----------------------------------------------------------------------------

    def _check_block(self, cell: Cell, check: TestBlock, label: str) -> None:
        scenario = Scenario(self._app.spec, type(cell))
        with closing(scenario.portal):
            method = getattr(scenario.cell, check.method)
            policies = scenario.portal.value.policies
            denials = () if policies is None else policies.log.record()
            try:
                scenario.run_block(method)
            except AssertionFailed as failure:
                self._report(label, FAILED)
                self._detail_stack(failure, failure.args)
            except AssertionError as error:  # from a double, or from `init`
                reason, _, fix = str(error).partition("\n")
                self._report(label, f"ERROR: {reason}")
                self._detail_stack(error, [fix] if fix else [])
            except FAILURES as error:
                self._report(label, f"ERROR: {as_soma_error(error)}")
                if stack := call_stack(error, self._app.spec.source_map):
                    in_test, _ = stack[-1]
                    self._detail_line(in_test)
                self._detail_calls(error)
            else:
                self._report(label)
            for line in scenario.remarks(bool(self._failure)):
                self._detail(line)
            if self._failure:
                for line in dict.fromkeys(denials):
                    self._detail(line)

    def _detail_calls(self, error: BaseException) -> None:
        """Show where in the program `error` arose, and the calls between there and the test."""
        for line in trace_lines(error, self._app.spec.source_map)[:-1]:
            self._detail(line)

    def _detail_stack(self, error: BaseException, explanation: Sequence[str]) -> None:
        """Show the line of a test or helper that has failed, why, and the calls that led there."""
        source_map = self._app.spec.source_map
        if (location := locate(error, source_map)) is not None:
            self._detail_line(location)
        for line in (*explanation, *callers(error, source_map)):
            self._detail(line)

    def _detail_line(self, location: Location) -> None:
        self._detail(f"{location.file}:{location.line}: {location.text.strip()}")

    # --- property --------------------------------------------------------------------------------

    def _check_property(self, cell: Cell, check: TestProperty, label: str) -> None:
        """Test a small range exhaustively, and a large one with samples derived from the seed."""
        if (fault := _fault(check)) is not None:
            self._report(label, f"ERROR: {fault}")
            return
        samples = min(check.count, limits.PROPERTY_SAMPLES)
        size = check.high - check.low
        whole = size <= max(samples, limits.PROPERTY_CASES)
        if whole:  # repeat the range until the requested count is reached
            cases = islice(cycle(range(check.low, check.high)), max(size, samples))
        else:
            cases = islice(_samples(check, self._seed), samples)
        passed = self._run_cases(cell, check, label, cases)
        if passed and whole and size > check.count:
            self._detail(f"all {size} cases")
        elif not whole:
            tried = f"{samples} of {size} cases, " if passed else ""
            self._detail(f"{tried}again with: soma test --seed {self._seed}")

    def _run_cases(self, cell: Cell, check: TestProperty, label: str, cases: Iterator[int]) -> bool:
        """Report the first failing case, or success, and return whether all cases passed."""
        for value in cases:
            try:
                holds = ops.truthy(self._call(cell, check.method, value))
            except SomaError as error:
                self._report(label, f"ERROR: {error}")
                self._detail(f"{check.variable} = {value}")
                self._detail_calls(error)
                return False
            if not holds:
                self._report(label, f"FAILED with counter-example {check.variable} = {value}")
                return False
        span = f"{check.variable} in {check.low}..{check.high}, {check.count} samples"
        self._report(f"{label} (forall {span})")
        return True


def _fault(check: TestProperty) -> SomaError | None:
    """Return an error if the property's variable type or range is invalid."""
    if check.type_name != "Int":
        return type_error(f"forall needs a variable of type Int, got {check.type_name}")
    if check.low >= check.high:
        return type_error(f"range {check.low}..{check.high} is empty")
    return None


def _samples(check: TestProperty, seed: int) -> Iterator[int]:
    """Yield an endless sequence of values in the range, determined only by the seed and the name.

    Python guarantees stability across versions only for `random.random()`, which cannot reach every
    value of a large range.
    """
    size = check.high - check.low
    width = size.bit_length() // 8 + 9  # 64 extra bits make the modulo bias negligible
    number = 0
    while True:
        drawn = shake_256(f"{seed} {number} {check.name}".encode()).digest(width)
        yield check.low + int.from_bytes(drawn, "big") % size
        number += 1

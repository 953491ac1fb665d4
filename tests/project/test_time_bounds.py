"""No test asserts that something takes less than some real time, which a busy machine can exceed.

See "Durations" in docs/contributing/writing-tests.md.
"""

import ast
import re
from itertools import pairwise

import pytest

from tests.support.paths import TESTS

CLOCK = re.compile(
    r"\btime\.time(?:_ns)?\(|(?:\btime\.|(?<![\w.]))monotonic(?:_ns)?\(|\bdatetime\.now\("
    r"|\b(?:perf_counter|process_time|thread_time|clock_gettime)(?:_ns)?\("
    r"|\btrio\.current_time\(|\bos\.times\(|\btimeit\b|\.ru_[us]time\b|\.elapsed\b"
)
IN_VIRTUAL_TIME = {
    "backends/stores/test_remote_store.py",
    "runtime/auth/test_download_access.py",
    "runtime/http/test_http_driver.py",
    "runtime/http/test_websocket.py",
}
"""Files whose bounds are on `trio.current_time` under a `MockClock`."""
EXCEPTIONS = {
    # These two compare clocks, and allow a minute.
    "backends/cluster/test_strong_histories.py",
    "runtime/embedding/test_moved_clock.py",
    # These detect a timer that has stopped, and an input on which the compiler all but hangs.
    "soak/deploy_campaign.py",
    "soak/fuzz_compiler.py",
    "soak/fuzz_frontend.py",
}


def names_in(node):
    return {part.id for part in ast.walk(node) if isinstance(part, ast.Name)}


def flows(function):
    """Yield the names that each statement of a function gives a value, with that value."""
    for node in ast.walk(function):
        match node:
            case ast.Assign([target, *_], value) | ast.AugAssign(target, _, value):
                yield names_in(target), value
            case ast.AnnAssign(target, _, ast.expr() as value) | ast.NamedExpr(target, value):
                yield names_in(target), value
            case ast.Call(ast.Attribute(target, "append"), [value]):
                yield names_in(target), value
            case ast.FunctionDef() | ast.AsyncFunctionDef():
                results = (part for part in ast.walk(node) if isinstance(part, ast.Return))
                yield from (({node.name}, result.value) for result in results if result.value)


def durations_in(function, helpers):
    """Return the names that hold or return a time difference, and those that hold a clock's time.

    `helpers` are the earlier functions that return a difference.
    """
    pending = [(targets, names_in(value), ast.unparse(value)) for targets, value in flows(function)]
    readings = {x for targets, _, code in pending if CLOCK.match(code) for x in targets}
    durations, count = set(helpers), -1
    while count != len(durations):
        count = len(durations)
        for targets, sources, code in pending:
            is_measured = CLOCK.search(code) and re.search(r" - |timeit|\.elapsed", code)
            if is_measured or sources & durations or is_difference(code, readings):
                durations |= targets
    return durations, readings


def is_difference(code, readings):
    """Return whether code subtracts one stored reading of a clock from another."""
    return any({*pair} <= readings for pair in re.findall(r"(\w+) - (\w+)", code))


def bounded_sides(assertion):
    """Yield the smaller side of each comparison, unless the other is the `deadline` of a wait."""
    for node in ast.walk(assertion.test):
        if not isinstance(node, ast.Compare):
            continue
        for op, sides in zip(node.ops, pairwise([node.left, *node.comparators]), strict=True):
            smaller, larger = sides[::-1] if isinstance(op, ast.Gt | ast.GtE) else sides
            is_order = isinstance(op, ast.Lt | ast.LtE | ast.Gt | ast.GtE)
            if is_order and ast.unparse(larger) != "deadline":
                yield smaller


def time_bounds(source):
    """Return the lines of the assertions that put an upper bound on a clock or a duration."""
    if not CLOCK.search(source):
        return []
    helpers, lines = set(), []
    for definition in ast.parse(source).body:
        durations, readings = durations_in(definition, helpers)
        helpers |= durations & {getattr(definition, "name", "")}
        for node in ast.walk(definition):
            sides = bounded_sides(node) if isinstance(node, ast.Assert) else ()
            for side in sides:
                code = ast.unparse(side)
                is_timed = CLOCK.search(code) or is_difference(code, readings)
                if is_timed or names_in(side) & durations:
                    lines.append(node.lineno)
                    break
    return lines


@pytest.mark.parametrize(
    ("code", "is_rejected"),
    [
        ("assert time.process_time() - began < 0.25", True),
        ("assert 5 > trio.current_time() - began", True),
        ("assert monotonic() < began + 1", True),
        ("assert response.elapsed.total_seconds() <= 1", True),
        ("took = time.time() - began; each = took / 9; assert 0 < each < 1", True),
        ("times.append(perf_counter() - began); assert max(times) < 1", True),
        ("start = time.monotonic(); end = time.monotonic(); assert end - start < 1", True),
        ("assert measure(2000) < 2 * measure(1000)", True),
        ("assert time.monotonic() - began > 1", False),
        ("assert time.monotonic() < deadline", False),
        ("assert simulated.monotonic() - began < 1", False),
        ("began = time.time(); assert len(rows) < 3", False),
    ],
)
def test_the_search_finds_upper_bounds(code, is_rejected):
    source = f"def measure(size): return time.time() - began\ndef test(): {code}"
    assert time_bounds(source) == ([2] if is_rejected else [])


@pytest.mark.slow
def test_no_test_bounds_real_time():
    bounds = {
        path.relative_to(TESTS).as_posix(): lines
        for path in TESTS.rglob("*.py")
        if (lines := time_bounds(path.read_text("utf-8")))
    }
    allowed = IN_VIRTUAL_TIME | EXCEPTIONS
    assert {file: lines for file, lines in bounds.items() if file not in allowed} == {}
    assert allowed <= bounds.keys(), "an exception is no longer needed"

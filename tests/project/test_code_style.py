"""Style rules for all shipped code: size limits, forbidden words and shortcuts."""

import ast
import re
import statistics
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.project.source_nodes import nodes_of
from tests.support.paths import ROOT

FUNCTION_LINES_MAX = 70
FUNCTION_LINES_MEDIAN_MAX = 10

SHIPPED = sorted([*(ROOT / "somac").rglob("*.py"), *(ROOT / "somart").rglob("*.py")])
TRACKED = sorted(
    path
    for folder in ("somac", "somart", "tests", "bench", "examples", "templates", "docs")
    for path in (ROOT / folder).rglob("*")
    if path.is_file() and path.suffix in {".py", ".md", ".j2", ".cell", ".toml", ".peg", ".txt"}
)

Function = ast.FunctionDef | ast.AsyncFunctionDef


def functions(path: Path) -> Iterator[tuple[str, int]]:
    """Each function of a file with its length, decorators and nested functions not counted."""
    spans = [(n.name, n.lineno, n.end_lineno) for n in nodes_of(path) if isinstance(n, Function)]
    for name, first, last in spans:
        nested = sum(end - start + 1 for _, start, end in spans if first < start <= last)
        yield name, last - first + 1 - nested


def place(path: Path) -> str:
    return path.relative_to(ROOT).as_posix()


def test_test_file_names_are_unique() -> None:
    """Comments and the manual refer to a test file by its name alone."""
    names = [path.name for path in TRACKED if path.name.startswith("test_")]
    assert not {name for name in names if names.count(name) > 1}


@pytest.mark.slow
def test_functions_fit_on_a_screen() -> None:
    long = [
        f"{place(path)}: {name} has {lines} lines"
        for path in SHIPPED
        for name, lines in functions(path)
        if lines > FUNCTION_LINES_MAX
    ]
    assert not long, "\n".join(long)


@pytest.mark.slow
def test_most_functions_are_short() -> None:
    lengths = [lines for path in SHIPPED for _, lines in functions(path)]
    assert statistics.median(lengths) <= FUNCTION_LINES_MEDIAN_MAX


def test_no_file_is_called_utils() -> None:
    names = {"utils.py", "util.py", "helpers.py", "misc.py", "common.py"}
    assert not [place(path) for path in SHIPPED if path.name in names]


def calls(path: Path, names: set[str]) -> list[str]:
    return [
        f"{place(path)}:{node.lineno}: {node.func.id}()"
        for node in nodes_of(path)
        if isinstance(node, ast.Call) and isinstance(node.func, ast.Name) and node.func.id in names
    ]


@pytest.mark.slow
def test_only_the_command_line_prints() -> None:
    terminal = ("somart/operator_commands/terminal.py", "somart/operator_commands/status_line.py")
    library = [p for p in SHIPPED if not place(p).startswith(("somac/cli/", *terminal))]
    assert not [found for path in library for found in calls(path, {"print", "input"})]


@pytest.mark.slow
def test_data_is_never_executed() -> None:
    """Only the loader of generated modules may use `exec`."""
    found = [hit for path in SHIPPED for hit in calls(path, {"eval", "exec"})]
    assert all(
        h.startswith("somart/core/base/generated_modules.py:") and h.endswith("exec()")
        for h in found
    ), found
    assert len(found) <= 1, found


@pytest.mark.slow
def test_no_pickle_and_no_shell() -> None:
    text = {place(path): path.read_text("utf-8") for path in SHIPPED}
    words = re.compile(r"\bimport pickle\b|shell=True|yaml\.load\(|os\.system\(")
    assert not [name for name, source in text.items() if words.search(source)]
    # Only `marshal` stores bytecode. These entries of the user's own cache are run in any case.
    with_marshal = [name for name, source in text.items() if re.search(r"\bmarshal\b", source)]
    assert with_marshal == ["somac/cli/pipeline/program_store.py"]


@pytest.mark.slow
def test_no_error_is_swallowed() -> None:
    swallowed = [
        f"{place(path)}:{node.lineno}"
        for path in SHIPPED
        for node in nodes_of(path)
        if isinstance(node, ast.ExceptHandler)
        and (node.type is None or ast.unparse(node.type) in {"Exception", "BaseException"})
        and all(isinstance(s, ast.Pass) for s in node.body)
    ]
    assert not swallowed


UNFINISHED = re.compile(
    "|".join(["TO" + "DO", "FIX" + "ME", r"\bXX" + r"X\b", "NotImplemented" + "Error"])
)


@pytest.mark.slow
@pytest.mark.parametrize("folder", ["somac", "somart", "tests", "bench", "templates"])
def test_nothing_is_left_unfinished(folder: str) -> None:
    found = [
        f"{place(path)}:{number}"
        for path in TRACKED
        if place(path).startswith(f"{folder}/")
        for number, line in enumerate(path.read_text("utf-8").splitlines(), 1)
        if UNFINISHED.search(line)
    ]
    assert not found


@pytest.mark.slow
def test_no_file_contains_a_machine_specific_path() -> None:
    """No absolute path of a developer's machine in what is published."""
    path_of_machine = re.compile(r"(?<![\w.])/(?:work|farm|root|home|Users)/[a-z.]")
    found = [
        f"{place(path)}:{number}"
        for path in TRACKED
        for number, line in enumerate(path.read_text("utf-8", "replace").splitlines(), 1)
        if path_of_machine.search(line) and path != Path(__file__)
    ]
    assert not found


@pytest.mark.slow
def test_tests_never_sleep() -> None:
    sleeping = re.compile(r"\btime\.sleep\(")
    tests = [p for p in TRACKED if place(p).startswith("tests/") and p.suffix == ".py"]
    tests = [p for p in tests if place(p) != "tests/programs/jobs/worker.py"]  # an application
    found = [
        place(p) for p in tests if p != Path(__file__) and sleeping.search(p.read_text("utf-8"))
    ]
    assert not found

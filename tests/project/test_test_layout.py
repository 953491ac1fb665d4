"""Tests share code only through helper modules, which they import by their full names.

The rules search the text, so that they also cover the scripts that tests pass to subprocesses.
"""

import re
from functools import cache
from pathlib import Path

import pytest

from tests.support.paths import TESTS

_TEST_MODULE = r"\b(?:test_\w+|conftest)\b"
IMPORTS_A_TEST = re.compile(
    rf"(?:from|import) (?:tests[\w.]*|\.+){_TEST_MODULE}"
    rf"|from (?:tests[\w.]*|\.+) import (?:\([^)]*|.*){_TEST_MODULE}"
)
EXTENDS_THE_PATH = re.compile(
    r"sys\.path(?:\.(?:insert|append|extend)| \+?= |\[:0\])|syspath_prepend"
)
MAY_EXTEND_THE_PATH = {
    "support/programs.py",  # imports built packages
    "support/fork_server.py",  # adds the working directory, as `python -m` does
    # These simulate a library that the user has installed.
    "compiler/edits/test_unchanged_programs.py",
    "compiler/modules/test_file_scopes.py",
    "compiler/verify/test_rule_verification.py",
}


@cache
def sources():
    return {
        path.relative_to(TESTS).as_posix(): path.read_text("utf-8")
        for path in TESTS.rglob("*.py")
        if path != Path(__file__) and not path.is_relative_to(TESTS / "golden")
    }


def files_with(pattern):
    return {name for name, text in sources().items() if re.search(pattern, text)}


@pytest.mark.parametrize(
    ("line", "expected"),
    [
        ("from tests.runtime.test_app import PROGRAM", True),
        ("from tests.runtime import (\n    programs,\n    test_app,\n)", True),
        ("import tests.conftest", True),
        ("from .conftest import clock", True),
        ("from tests.runtime.latest_rows import ROWS", False),
        ("from somart import test_assert", False),
    ],
)
def test_an_import_of_a_test_file_is_recognized(line, expected):
    assert bool(IMPORTS_A_TEST.search(line)) == expected


@pytest.mark.slow
def test_nothing_imports_a_test_file_or_a_conftest():
    assert not files_with(IMPORTS_A_TEST), "move what is shared into a helper module"


def test_nothing_extends_the_import_path_to_reach_a_helper():
    assert files_with(EXTENDS_THE_PATH) == MAY_EXTEND_THE_PATH


def test_every_folder_with_tests_is_a_package():
    """Otherwise pytest itself would put the folder on the import path."""
    folders = {path.parent for path in TESTS.rglob("test_*.py")}
    assert not [folder for folder in folders if not (folder / "__init__.py").exists()]


def test_the_harness_imports_no_other_folder_of_tests():
    importers = files_with(r"from tests\.(?!support\b)")
    assert not [name for name in importers if name.startswith("support/")]


@pytest.mark.parametrize(
    ("definition", "home"),
    [
        (r"class Node\b", "support/nodes.py"),
        (r"def wait_until\b", "support/waiting.py"),
        (r"sync_playwright\(", "support/browser.py"),
    ],
)
def test_the_harness_has_no_copies(definition, home):
    assert files_with(definition) == {home}

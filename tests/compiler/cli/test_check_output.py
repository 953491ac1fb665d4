"""`check` prints each diagnostic on one stream, and its summary counts what it printed."""

import json
import subprocess

import pytest

from tests.support.commands import SOMA

pytestmark = pytest.mark.slow

WARNING = 'cell A { on run(name: String) { "Hello ${name}" } }'
UNUSED_RESULT = "cell A { on run() { let xs = [1]  push(xs, 2)  xs } }"
MANIFEST = '[package]\nname = "app"\nedition = "2027"\n'


def test_warnings_are_located_and_counted_on_stdout(soma, cell):
    cell(MANIFEST, "soma.toml")
    done = soma("check", cell(WARNING))
    assert (done.code, done.err) == (0, "")
    assert done.out.startswith("warning: ")
    assert "  --> app.cell:1:33\n" in done.out
    assert done.out.endswith("✓ 1 warning(s), no errors.\n")
    assert json.loads(soma("check", "--json", "app.cell").out)["warning_count"] == 1


def test_check_rejects_what_build_rejects(soma, cell):
    cell(MANIFEST, "soma.toml")
    done = soma("check", cell(UNUSED_RESULT))
    assert done.out.endswith("✗ 1 error(s), 0 warning(s).\n")
    assert done.code == soma("build", "app.cell").code == 1


def test_without_an_edition_only_a_separate_stdout_gets_the_short_report(soma, cell, tmp_path):
    done = soma("check", cell(UNUSED_RESULT, edition=None))
    assert done.out == "✓ All checks passed.\n"
    assert done.err.startswith("warning: unused result of `push`")
    command = [*SOMA, "check", "app.cell"]
    merged = subprocess.check_output(command, cwd=tmp_path, stderr=subprocess.STDOUT, text=True)
    assert merged == done.err + "✓ 1 warning(s), no errors.\n"

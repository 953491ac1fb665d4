"""`check` prints each diagnostic on one stream, and its summary counts what it printed."""

import json

import pytest

pytestmark = pytest.mark.slow

WARNING = 'cell A { on run(name: String) { "Hello ${name}" } }'
UNUSED_RESULT = "cell A { on run() { let xs = [1]  push(xs, 2)  xs } }"
MANIFEST = '[package]\nname = "app"\n'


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

"""Where all test dependencies are meant to be available, skipped tests count as failures."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.required import forbids_skips


@pytest.mark.parametrize(
    ("ci", "user", "expected"),
    [("true", 0, True), ("1", 0, True), ("", 0, False), ("false", 0, False), ("true", 1000, False)],
)
def test_only_root_under_ci_must_not_skip(ci, user, expected):
    assert forbids_skips({"CI": ci}, user) == expected


@pytest.mark.slow
@pytest.mark.parametrize("ci", ["", "true"])
def test_skipping_a_required_test_fails(tmp_path: Path, ci: str) -> None:
    (tmp_path / "test_it.py").write_text(
        "import pytest\n"
        "@pytest.fixture\ndef member(): pytest.skip('no `nginx` here')\n"
        "def test_a(member): pass\n"
        "@pytest.mark.skipif(True, reason='any words')\ndef test_b(): pass\n"
        "@pytest.mark.may_skip\ndef test_c(): pytest.skip('no IPv6')\n"
        "@pytest.mark.xfail\ndef test_d(): assert False\n"
    )
    (tmp_path / "test_module.py").write_text("import pytest\npytest.importorskip('absent')\n")
    environment = {**os.environ, "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1", "CI": ci}
    command = [sys.executable, "-m", "pytest", "-p", "tests.support.required", "-q"]
    command += ["-p", "no:cacheprovider", "--continue-on-collection-errors"]
    done = subprocess.run(
        command, cwd=tmp_path, env=environment, capture_output=True, text=True, timeout=60
    )
    strict = bool(ci) and os.geteuid() == 0
    assert done.returncode == strict, done.stdout
    assert "skipped 1: no IPv6\n  test_it.py::test_c\n" in done.stdout
    if strict:
        assert "root under CI has to run this test" in done.stdout
        assert "1 skipped, 1 xfailed, 3 errors" in done.stdout
    else:
        assert "skipped 1: no `nginx` here" in done.stdout
        assert "skipped 1: any words\n  test_it.py::test_b\n" in done.stdout
        assert "'absent'\n  test_module.py\n" in done.stdout

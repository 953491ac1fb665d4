"""`make quick` starts no server, and the shards of CI together run every test once."""

import os
import re
import sys
from pathlib import Path

import forked
import pytest

pytestmark = pytest.mark.slow


@pytest.fixture
def outcomes(tmp_path):
    """Return a function that runs pytest in the test's directory, and maps names to outcomes."""
    (tmp_path / "conftest.py").write_text((Path(__file__).parents[1] / "selection.py").read_text())

    def run(*options):
        environment = os.environ | {"PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
        command = [sys.executable, "-m", "pytest", "-v", *options]
        output = forked.run(
            command, cwd=tmp_path, env=environment, capture_output=True, text=True
        ).stdout
        return dict(re.findall(r"::test_(\S+) (PASSED|FAILED|ERROR)", output))

    return run


def test_quick_omits_slow_tests_and_fails_those_with_a_server(tmp_path, outcomes):
    (tmp_path / "test_it.py").write_text(
        "import pytest, socket, subprocess\n"
        "@pytest.fixture\ndef postgres_server(): pass\n"
        "def test_database(postgres_server): pass\n"
        "@pytest.mark.slow\ndef test_slow(): pass\n"
        "def test_plain(): pass\n"
        "def test_socket(): socket.create_server(('127.0.0.1', 0)).close()\n"
        "def test_process(): subprocess.run(['true'])\n"
    )
    assert outcomes("--quick") == {"plain": "PASSED", "socket": "FAILED", "process": "FAILED"}
    assert list(outcomes().values()) == ["PASSED"] * 5


def test_shards_partition_the_tests_and_a_sample_has_every_function(tmp_path, outcomes):
    for name in "abcdefgh":
        (tmp_path / f"test_{name}.py").write_text(
            f"import pytest\n@pytest.mark.parametrize('n', range(5))\ndef test_{name}(n): pass\n"
        )
    first, second = outcomes("--shard=1/2"), outcomes("--shard=2/2")
    assert 0 < len(first) < 40
    assert sorted([*first, *second]) == list(outcomes())
    assert [name[0] for name in outcomes("--cases=2")] == sorted("abcdefgh" * 2)

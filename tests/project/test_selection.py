"""`make quick` starts no server, and the parts and turns of CI together run every test once."""

import os
import re
import sys

import pytest

from tests.support import forked
from tests.support.durations import (
    BUDGET_SECONDS,
    TURNS,
    cost_of,
    listed_cases,
    read_durations,
    slow_cases,
    slow_turns,
    subjects_of,
)

pytestmark = pytest.mark.slow

CONFTEST = """
from pathlib import Path
from tests.support import durations

durations.FILE = Path(__file__).with_name("durations.txt")
pytest_plugins = ["tests.support.selection"]
"""


@pytest.fixture
def outcomes(tmp_path):
    """Return a function that runs pytest in the test's directory, and maps names to outcomes."""
    (tmp_path / "conftest.py").write_text(CONFTEST)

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


def test_a_sample_has_every_function(tmp_path, outcomes):
    for name in "abcdefgh":
        (tmp_path / f"test_{name}.py").write_text(
            f"import pytest\n@pytest.mark.parametrize('n', range(5))\ndef test_{name}(n): pass\n"
        )
    assert [name[0] for name in outcomes("--cases=2")] == sorted("abcdefgh" * 2)


def test_each_turn_has_the_main_part_and_its_own_slow_cases(tmp_path, outcomes):
    (tmp_path / "test_it.py").write_text(
        "import pytest\n"
        "@pytest.mark.parametrize('n', range(20))\ndef test_costly(n): pass\n"
        "def test_new(): pass\n"
    )
    lines = [f"{9000 + n} test_it.py::test_costly[{n}]\n" for n in range(20)]
    (tmp_path / "durations.txt").write_text("".join(lines))
    main, slow = outcomes("--part=main"), []
    assert list(main) == ["costly[0]", "new"]
    for turn in range(1, TURNS + 1):
        own = outcomes("--part=slow", f"--turn={turn}")
        assert own
        assert outcomes(f"--turn={turn}") == main | own
        slow += own
    assert sorted([*main, *slow]) == sorted(outcomes())


def test_the_parts_partition_the_tests_and_a_new_test_is_in_the_main_part(tmp_path, outcomes):
    names = ["cheap", "costly", "new", "on_postgres", "costlier_on_postgres"]
    (tmp_path / "test_it.py").write_text("".join(f"def test_{name}(): pass\n" for name in names))
    recorded = {"cheap": 1, "costly": 9000, "on_postgres": 8000, "costlier_on_postgres": 8001}
    lines = [f"{seconds} test_it.py::test_{name}\n" for name, seconds in recorded.items()]
    (tmp_path / "durations.txt").write_text("".join(lines))
    assert list(outcomes("--part=main")) == ["cheap", "new", "on_postgres"]
    assert list(outcomes("--part=slow")) == ["costly", "costlier_on_postgres"]


def test_the_budget_goes_to_other_files_and_functions_before_further_cases():
    durations = {f"t/a.py::f[{number}]": 1 for number in range(9)}
    durations |= {"t/a.py::g": 2, "t/b.py::f": 3, "t/c.py::f": 9}
    chosen = durations.keys() - slow_cases(durations, budget=8)
    assert chosen == {"t/a.py::g", "t/b.py::f", *(f"t/a.py::f[{n}]" for n in range(3))}


def test_a_files_setup_counts_once_and_keeps_its_cases_in_one_turn():
    served = {f"t/served.py::f[{number}]" for number in range(9)}
    durations = dict.fromkeys(served, 1) | {"t/served.py": 900, "t/plain.py::f": 2}
    assert slow_cases(durations, budget=902) == served
    assert slow_cases(durations, budget=911) == set()
    assert [turn for turn in slow_turns(durations).values() if turn] == [served]


def test_recording_charges_a_shared_fixture_to_its_file(tmp_path, outcomes):
    (tmp_path / "test_it.py").write_text(
        "import pytest, time\n"
        "@pytest.fixture(scope='module')\n"
        "def built():\n"
        "    end = time.process_time() + 1.1\n"
        "    while time.process_time() < end: pass\n"
        "def test_first(built): pass\n"
        "def test_second(built): pass\n"
        "def test_apart(): pass\n"
    )
    outcomes("--record-durations")
    lines = (tmp_path / "durations.txt").read_text().splitlines()[1:]
    recorded = {name: float(seconds) for seconds, name in map(str.split, lines)}
    assert recorded.pop("test_it.py") >= 1.1
    assert recorded == {"test_it.py::test_first": 0.1, "test_it.py::test_second": 0.1}


def test_recording_counts_child_processes_and_keeps_what_it_has_not_measured(tmp_path, outcomes):
    (tmp_path / "test_it.py").write_text(
        "import subprocess, sys\n"
        "BUSY = 'import time\\nwhile time.process_time() < 0.3: pass'\n"
        "def test_child(): subprocess.run([sys.executable, '-S', '-c', BUSY])\n"
        "def test_now_cheap(): pass\n"
        "def test_failing(): assert False\n"
        "def test_omitted(): pass\n"
    )
    old = ("now_cheap", "failing", "omitted", "deleted")
    file = tmp_path / "durations.txt"
    file.write_text("".join(f"7.0 test_it.py::test_{name}\n" for name in old))
    outcomes("--record-durations", "-k", "not omitted")
    lines = re.findall(r"(?m)^([\d.]+) test_it.py::test_(\w+)$", file.read_text())
    recorded = {name: float(seconds) for seconds, name in lines}
    assert recorded.pop("child") >= 0.3
    assert recorded == {"failing": 7.0, "omitted": 7.0}


def test_recording_all_cases_forgets_those_that_no_longer_run(tmp_path, outcomes):
    (tmp_path / "test_it.py").write_text(
        "import pytest\n"
        "@pytest.mark.soak\ndef test_moved(): pass\n"
        "@pytest.mark.parametrize('n', [1])\ndef test_failing(n): assert False\n"
    )
    file = tmp_path / "durations.txt"
    old = ("moved", "failing[1]", "failing[2]")
    file.write_text("".join(f"7.0 test_it.py::test_{name}\n" for name in old))
    outcomes("--record-durations", "-m", "not soak", "test_it.py")
    assert file.read_text().count("7.0") == 3
    outcomes("--record-durations", "-m", "not soak")
    assert file.read_text().splitlines()[1:] == ["7.0 test_it.py::test_failing[1]"]


def test_the_turns_partition_the_committed_slow_cases_and_cost_the_same():
    durations = read_durations()
    turns = slow_turns(durations).values()
    assert sorted(case for turn in turns for case in turn) == sorted(slow_cases(durations))
    costs = [cost_of(turn, durations) for turn in turns]
    assert len(costs) == TURNS
    assert max(costs) < 1.01 * min(costs)


def test_no_case_comes_near_its_timeout(pytestconfig):
    """Two workers share each core, and CI's machine may be slower than the one that recorded."""
    limit = float(pytestconfig.getini("timeout")) / 3
    assert [case for case, seconds in read_durations().items() if seconds > limit] == []


def test_the_committed_durations_give_the_main_part_every_subject_within_its_budget():
    durations = read_durations()
    chosen = listed_cases(durations) - slow_cases(durations)
    assert cost_of(chosen, durations) <= BUDGET_SECONDS + 0.1
    subjects = set().union(*map(subjects_of, chosen))
    assert subjects == set().union(*map(subjects_of, listed_cases(durations)))
    assert {
        ("tests/system/model", "postgres"),
        ("tests/system/model", "raft"),
    } <= subjects

"""A forked Python process behaves like one that was started normally."""

import os
import signal
import subprocess
import sys

import pytest

from tests.support import forked
from tests.support.script_command import INSTALLED

pytestmark = pytest.mark.slow


@pytest.mark.parametrize(
    "code",
    [
        "print(sys.argv, os.getcwd(), os.environ['GIVEN'], repr(sys.stdin.read()), __name__)",
        "print(sorted(os.listdir('/proc/self/fd')))",
        "import atexit, threading; atexit.register(print, 2); threading.Timer(0.1, print).start()",
        "sys.exit(3)",
        "sys.exit('a message')",
        "1 / 0",
    ],
)
def test_output_and_exit_code_are_the_same(code, tmp_path):
    def outcome(module):
        command = [sys.executable, "-c", f"import os, sys; {code}", tmp_path]
        environment = os.environ | {"GIVEN": "é"}
        done = module.run(
            command, cwd=tmp_path, env=environment, input=b"a\r\n", capture_output=True
        )
        return done.returncode, done.stdout, done.stderr.splitlines()[-1:]

    assert outcome(forked) == outcome(subprocess)


def test_a_signal_reaches_the_process_itself():
    with forked.Popen([sys.executable, "-c", "input()"], stdin=subprocess.PIPE) as process:
        assert process.is_forked == (os.environ.get("TEST_FORK") != "0")
        process.kill()
        assert process.wait() == -signal.SIGKILL


def test_processes_draw_different_random_numbers():
    command = [sys.executable, "-c", "from somart import std; print(std.random())"]
    assert len({forked.run(command, capture_output=True).stdout for _ in range(2)}) == 2


def test_a_setting_of_the_interpreter_gets_a_fresh_one():
    command = [sys.executable, "-c", "print(__debug__)"]
    done = forked.run(command, env=os.environ | {"PYTHONOPTIMIZE": "1"}, capture_output=True)
    assert done.stdout == b"False\n"


@pytest.mark.parametrize("arguments", ["fmt -", "check missing.cell", "nonsense", "serve --help"])
def test_the_command_for_scripts_behaves_like_the_installed_one(arguments, script_soma, tmp_path):
    def outcome(executable):
        command = [executable, *arguments.split()]
        done = subprocess.run(command, cwd=tmp_path, input=b"cell A{}", capture_output=True)
        return done.returncode, done.stdout, done.stderr

    assert outcome(script_soma) == outcome(INSTALLED)

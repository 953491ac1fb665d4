"""Runs `soma` and Python commands to their end.

The `run_` functions start a process, through `forked`. `call_soma` stays in the test's process,
which is cheaper and lets monkeypatches apply.
"""

import io
import sys
from contextlib import redirect_stderr, redirect_stdout
from typing import NamedTuple

import pytest

from somac.cli import run_command
from tests.support import forked
from tests.support.waiting import WAIT_SECONDS

SOMA = (sys.executable, "-m", "somac")


class Done(NamedTuple):
    """A command's exit code, standard output and standard error."""

    code: int
    out: str
    err: str

    @property
    def output(self):
        return self.out + self.err

    def check(self):
        """Fail unless the command has succeeded, and return this result."""
        assert self.code == 0, f"exit code {self.code}\n{self.output}"
        return self


def python_module(name, python=sys.executable):
    """Return the command line that runs a module."""
    return [python, "-m", name]


def run_python(*arguments, cwd=None, env=None, stdin="", timeout=WAIT_SECONDS):
    """Run `python ARGUMENTS…` in a new process."""
    command = [sys.executable, *map(str, arguments)]
    done = forked.run(
        command, cwd=cwd, env=env, input=stdin.encode(), capture_output=True, timeout=timeout
    )
    return Done(done.returncode, done.stdout.decode(), done.stderr.decode())


def run_soma(*arguments, **options):
    """Run `soma ARGUMENTS…` in a new process, with the options of `run_python`."""
    return run_python("-m", "somac", *arguments, **options)


def soma_exit_code(*arguments):
    """Run `soma ARGUMENTS…` in this process, and leave its output to pytest's capture."""
    return run_command(list(map(str, arguments)))


def call_soma(*arguments):
    """Run `soma ARGUMENTS…` in this process."""
    out, err = (io.TextIOWrapper(io.BytesIO(), "utf-8", write_through=True) for _ in range(2))
    with redirect_stdout(out), redirect_stderr(err):
        code = soma_exit_code(*arguments)
    return Done(code, out.buffer.getvalue().decode(), err.buffer.getvalue().decode())


def soma_output(*arguments):
    """Return the standard output of a command that must succeed in this process."""
    return call_soma(*arguments).check().out


@pytest.fixture
def soma_on(tmp_path, monkeypatch):
    """A function that writes a program into the test's directory, and calls a command on it."""
    monkeypatch.chdir(tmp_path)

    def call(source, command, *arguments, manifest=None, name="app.cell"):
        for file, text in ((name, source), ("soma.toml", manifest)):
            if text is not None:
                (tmp_path / file).write_text(text, "utf-8")
        return call_soma(command, name, *arguments)

    return call

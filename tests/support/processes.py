"""A command that runs in the background of a test, with its output in a log file."""

import atexit
import os
import re
import shutil
import signal
import subprocess
import tempfile
import time
from functools import cache
from pathlib import Path

from tests.support import forked
from tests.support.faces import add_faces
from tests.support.waiting import WAIT_SECONDS, wait_until


@cache
def _log_folder():
    folder = tempfile.mkdtemp(prefix="soma-test-logs-")
    atexit.register(shutil.rmtree, folder, ignore_errors=True)
    return folder


def _new_log_file():
    descriptor, path = tempfile.mkstemp(dir=_log_folder())
    os.close(descriptor)
    return Path(path)


class Process:
    """Starts a command through `forked`, with the options of `Popen`. A `with` block kills it."""

    def __init__(self, command, name="the process", log_file=None, **options):
        self.name = name
        self.log_file = log_file or _new_log_file()
        self.log_file.write_bytes(b"")
        self.launch(command, **options)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.kill()
        print(f"--- {self.name}\n{self.log}")  # pytest shows it if the test has failed

    def launch(self, command, **options):
        """Start the process. Both streams are appended to the log, unless `options` names one."""
        if "serve" in command:
            for program in (word for word in map(str, command) if word.endswith(".cell")):
                add_faces(Path(options.get("cwd") or ".", program))
        with self.log_file.open("ab") as log:
            self.process = forked.Popen(command, **{"stdout": log, "stderr": log, **options})

    @property
    def log(self):
        return self.log_file.read_text("utf-8", "replace")

    @property
    def lines(self):
        """The complete lines of the log."""
        return self.log.split("\n")[:-1]

    def wait_for_log(self, pattern):
        """Return the first match in the log. Fails if the process ends without one."""

        def search():
            was_running = self.is_running()
            match = re.search(pattern, self.log)
            assert match or was_running, f"{self.name} has ended\n{self.log}"
            return match

        return wait_until(search, lambda: f"{self.name} logs {pattern}\n{self.log}", pause=0.02)

    def line(self, part):
        """Wait for the first line that contains `part`, and return it from there on."""
        return self.wait_for_log(f"({re.escape(part)}.*)\n")[1]

    def is_running(self):
        return self.process is not None and self.process.poll() is None

    def cpu_seconds(self):
        """Read the process's CPU clock, which is more precise than the ticks in /proc."""
        return time.clock_gettime(~self.process.pid << 3 | 2)

    def stop(self, seconds=WAIT_SECONDS, *, by=signal.SIGTERM):
        """Ask the process to end, and return its exit code."""
        self.signal(by)
        try:
            return self.process.wait(seconds)
        except subprocess.TimeoutExpired:
            raise AssertionError(f"{self.name} did not end in {seconds} s\n{self.log}") from None

    def signal(self, number):
        self.process.send_signal(number)

    def kill(self):
        """End the process with SIGKILL, if it is running."""
        if self.is_running():
            self.process.kill()
            self.process.wait()

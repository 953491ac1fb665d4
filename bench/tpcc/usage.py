"""The CPU time, memory and disk space that a server uses, including its child processes."""

import os
import re
from contextlib import suppress
from pathlib import Path


def _process_tree(pid):
    members = [pid]
    for member in members:
        for file in Path(f"/proc/{member}/task").glob("*/children"):
            with suppress(OSError):  # the thread has exited
                members += map(int, file.read_text().split())
    return members


def _read_all(pid, file):
    for member in _process_tree(pid):
        with suppress(OSError):  # the process has exited
            yield Path(f"/proc/{member}/{file}").read_text()


def cpu_seconds(pid):
    """Return the CPU time of a process and its children, including those that have exited."""
    fields = (text.rpartition(")")[2].split()[11:15] for text in _read_all(pid, "stat"))
    return sum(int(ticks) for some in fields for ticks in some) / os.sysconf("SC_CLK_TCK")


def memory_mib(pid):
    found = (re.search(r"Pss:\s+(\d+)", text) for text in _read_all(pid, "smaps_rollup"))
    return sum(int(match[1]) for match in found if match) / 1024


def disk_mib(folder):
    return sum(file.stat().st_size for file in folder.rglob("*") if file.is_file()) / 2**20

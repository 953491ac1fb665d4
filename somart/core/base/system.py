"""All that differs between Linux, macOS and Windows.

Each facility is looked for by itself, so a test can hide it. Measurements are None where the system
offers none.
"""

import os
import select
import signal
import sys
import threading
import time
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from importlib import import_module
from typing import Any


def optional_module(name: str) -> Any:
    """Return a module of the standard library, or None if this system lacks it."""
    try:
        return import_module(name)
    except ImportError:
        return None


def _signals(*names: str) -> tuple[signal.Signals, ...]:
    return tuple(getattr(signal, name) for name in names if hasattr(signal, name))


IS_LINUX = sys.platform == "linux"
IS_UNIX = hasattr(os, "fork")
"""Whether sockets are file descriptors, which child processes can inherit."""
HAS_EPOLL = hasattr(select, "epoll")
NEEDS_UNIX = "this needs Linux or macOS; on Windows, use WSL"

STOP_SIGNALS = _signals("SIGTERM", "SIGINT", "SIGBREAK")
REOPEN_SIGNALS, HANGUP_SIGNALS = _signals("SIGUSR1"), _signals("SIGHUP")

LARGEST_STACK = (512 if IS_UNIX else 128) * 1024 * 1024
"""Unix only reserves a thread's stack. Windows commits it, and allows less than 256 MiB."""

_resource = optional_module("resource")


def soft_limit(name: str) -> int | None:
    """Return the `ulimit` with a name such as "NOFILE"."""
    soft = _resource and _resource.getrlimit(getattr(_resource, f"RLIMIT_{name}"))[0]
    return None if _resource is None or soft == _resource.RLIM_INFINITY else int(soft)


def allow_open_files(wanted: int) -> None:
    """Raise the soft limit of open files, as far as the system allows."""
    if (soft := soft_limit("NOFILE")) is not None and soft < wanted:
        hard = _resource.getrlimit(_resource.RLIMIT_NOFILE)[1]
        most = wanted if hard == _resource.RLIM_INFINITY else min(wanted, hard)
        with suppress(ValueError, OSError):  # macOS has a further limit in its kernel
            _resource.setrlimit(_resource.RLIMIT_NOFILE, (most, hard))


def interrupt_main_thread() -> None:
    """Send SIGINT to the main thread. On Windows, that does not end every blocking call."""
    if hasattr(signal, "pthread_kill"):
        signal.pthread_kill(threading.main_thread().ident or 0, signal.SIGINT)
    else:
        signal.raise_signal(signal.SIGINT)


def after_fork(in_child: Callable[[], object]) -> None:
    """Call a function in each process that is forked from now on."""
    if hasattr(os, "register_at_fork"):
        os.register_at_fork(after_in_child=in_child)


def kernel_value(path: str) -> str | None:
    """Return a file in Linux's `/proc` or `/sys`."""
    try:
        with open(path, encoding="ascii") as file:
            return file.read().strip()
    except OSError:
        return None


def resident_bytes(process: int | str = "self") -> int | None:
    """Return the size of a process in RAM."""
    sizes = kernel_value(f"/proc/{process}/statm") if hasattr(os, "sysconf") else None
    return None if sizes is None else int(sizes.split()[1]) * os.sysconf("SC_PAGE_SIZE")


def peak_bytes() -> int | None:
    """Return the largest size that this process has had in RAM."""
    peak = _resource and _resource.getrusage(_resource.RUSAGE_SELF).ru_maxrss
    return None if peak is None else int(peak) * (1024 if IS_LINUX else 1)


def memory_bytes() -> int | None:
    """Return the RAM of this machine or container."""
    if not hasattr(os, "sysconf"):
        return None
    most = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE")
    limit = kernel_value("/sys/fs/cgroup/memory.max") or ""
    return min(most, int(limit)) if limit.isdecimal() else most


def open_files() -> int | None:
    """Return the number of this process's descriptors."""
    return len(os.listdir("/dev/fd")) if os.path.isdir("/dev/fd") else None


def cpu_clock(thread: int) -> Callable[[], float]:
    """Return a clock of a thread's CPU time, or else of the process's."""
    if not hasattr(time, "pthread_getcpuclockid"):
        return time.process_time
    return partial(time.clock_gettime, time.pthread_getcpuclockid(thread))


def user_id() -> int | None:
    """Return the effective user. Without one, permission bits mean nothing either."""
    return os.geteuid() if hasattr(os, "geteuid") else None


def sync_file(descriptor: int) -> None:
    """Make a file outlast a power cut. On macOS, `fsync` leaves it in the drive's cache."""
    fcntl = optional_module("fcntl")
    if hasattr(fcntl, "F_FULLFSYNC"):
        with suppress(OSError):  # not every file system can; `fsync` reports a failing disk
            fcntl.fcntl(descriptor, fcntl.F_FULLFSYNC)
            return
    os.fsync(descriptor)

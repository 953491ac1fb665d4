"""A network without any other machine, for tests whose servers listen on all addresses."""

import ctypes
import shutil
import subprocess
import sys
from collections.abc import Iterator

import pytest

CLONE_NEWNET = 0x40000000
ADDRESS = "192.0.2.10"


@pytest.fixture
def own_network() -> Iterator[str]:
    """The test, and all that it starts, runs in a network namespace. Gives an address there that is
    not loopback."""
    if sys.platform != "linux" or shutil.which("ip") is None:
        pytest.skip("the command `ip` is missing (iproute2)")
    libc = ctypes.CDLL(None)
    with open("/proc/thread-self/ns/net") as before:
        if libc.unshare(CLONE_NEWNET):
            pytest.skip("only root can make a network namespace")
        try:
            for words in (("link", "set", "lo", "up"), ("address", "add", ADDRESS, "dev", "lo")):
                subprocess.run(["ip", *words], check=True)
            yield ADDRESS
        finally:
            assert libc.setns(before.fileno(), CLONE_NEWNET) == 0

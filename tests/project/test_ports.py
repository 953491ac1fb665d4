"""Tests that run side by side never get the same port."""

import socket
import subprocess
import sys

import pytest

from tests.support import ports


@pytest.mark.slow
def test_concurrent_processes_get_different_ports_before_any_listens():
    script = "from tests.support import ports; print(*(ports.free_port() for _ in range(40)))"
    command = [sys.executable, "-c", script]
    others = [subprocess.Popen(command, stdout=subprocess.PIPE) for _ in range(4)]
    firsts = [int(word) for other in others for word in other.communicate()[0].split()]
    used = {first + offset for first in firsts for offset in range(ports.BLOCK)}
    assert len(used) == 4 * 40 * ports.BLOCK


@pytest.mark.slow
def test_a_block_with_a_listener_is_skipped(monkeypatch):
    taken, free = ports.free_port(), ports.free_port()
    monkeypatch.setattr(ports, "_next_block", iter([taken, free]).__next__)
    with socket.create_server(("127.0.0.1", taken + ports.BLOCK - 1)):
        assert ports.free_port() == free
